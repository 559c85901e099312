# SPDX-License-Identifier: GPL-2.0-or-later
# The storage type csvfs of Proxmox VE (docs/PROXMOX.md): a directory storage that is shared, is used only while its
# volume is mounted, declares each VM's files, and announces a live migration before the VM's helpers start. Snapshots
# and copies of raw disks are clones.
package PVE::Storage::Custom::CsvfsPlugin;

use strict;
use warnings;

use File::Basename qw(basename dirname);
use File::Path qw(make_path remove_tree);
use IO::Select;
use JSON::PP qw(decode_json);
use List::Util qw(max);
use POSIX ();
use Storable qw(freeze thaw);
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime);

use PVE::ProcFSTools;
use PVE::Storage::Plugin;
use PVE::Tools qw(run_command);

use base qw(PVE::Storage::DirPlugin);

use constant NEWEST_API => 17;
use constant FILESYSTEM => 'fuse.csvfs';
use constant RECORDS => '/etc/pve/priv/storage';

# The VMs whose handoff this process has asked for, until it deactivates their disks.
my %fetched;

# Everything that differs between the versions of the API is inherited.
sub api {
    my $own = PVE::Storage->APIVER;
    return $own < NEWEST_API ? $own : NEWEST_API;
}

sub type {
    return 'csvfs';
}

# Proxmox gives a TPM's state the default format too, and only a raw one is never open on two nodes at once.
sub plugindata {
    my ($class) = @_;
    return { %{ $class->SUPER::plugindata() }, format => [{ raw => 1, qcow2 => 1 }, 'raw'] };
}

# The directory storage has registered them all.
sub properties {
    return {};
}

sub options {
    my ($class) = @_;
    my %options = %{ $class->SUPER::options() };
    delete $options{is_mountpoint};
    return \%options;
}

sub check_config {
    my ($class, $storeid, $config, $create, @rest) = @_;
    my $checked = $class->SUPER::check_config($storeid, $config, $create, @rest);
    die "a csvfs storage is always shared\n" if defined($checked->{shared}) && !$checked->{shared};
    $checked->{shared} = 1 if $create;
    return $checked;
}

# ---- the volume's state ----
#
# A process that touches a paused volume waits, and not even SIGKILL ends it. pvestatd polls all storages in one process,
# so outside a task only a probe touches the volume. The three limits add up to less than 2 s.

use constant { STATE_SECONDS => 1.3, ACTIVATE_SECONDS => 0.3, SPACE_SECONDS => 0.3 };

# A task waits this long for a pause to end, such as a restart of corosync. Proxmox's cluster locks last for 60 s.
use constant TASK_SECONDS => 30;

my %USABLE = map { $_ => 1 } qw(online redirected frozen recovering);
my %LOST = map { $_ => 1 } qw(fenced failed down);

my %late;        # by name: the pipe of a probe that has not answered in time
my %reported;    # by path: what csvlockd last said about the volume
my $in_probe;

sub now {
    return clock_gettime(CLOCK_MONOTONIC);
}

# The probe may outlive its caller, so it must keep none of the caller's locks and pipes.
sub run_probe {
    my ($pipe, $code) = @_;
    @SIG{qw(HUP INT TERM QUIT CHLD)} = ('DEFAULT') x 5;
    open(my $null, '+<', '/dev/null') or return;
    opendir(my $folder, '/proc/self/fd') or return;
    POSIX::dup2(fileno($null), $_) for grep { /^\d+\z/ && $_ != fileno($pipe) } readdir($folder);
    $in_probe = 1;
    my @warnings;
    local $SIG{__WARN__} = sub { push(@warnings, "$_[0]") };
    my $answer = eval { +{ result => [$code->()] } } // { error => "$@" };
    syswrite($pipe, freeze({ %$answer, warnings => \@warnings }));
    return;
}

# Runs the code in a process that nobody waits for, and returns its results or throws its error. Returns nothing if the
# code is late, or if the last probe of that name is still running. While $is_worth_waiting says so, the time begins anew.
sub probe {
    my ($name, $seconds, $code, $is_worth_waiting) = @_;
    return if $late{$name} && !IO::Select->new($late{$name})->can_read(0);
    delete $late{$name};
    my $deadline = now() + $seconds;
    pipe(my $reader, my $writer) or die "cannot create a pipe: $!\n";
    my $pid = fork() // die "cannot fork: $!\n";
    if (!$pid) {
        run_probe($writer, $code) if !(fork() // 1);
        POSIX::_exit(0);
    }
    close($writer);
    waitpid($pid, 0);
    my $bytes = '';
    while (now() < $deadline || $is_worth_waiting && $is_worth_waiting->() && ($deadline = now() + $seconds)) {
        next if !IO::Select->new($reader)->can_read(max(0, $deadline - now()));
        next if sysread($reader, $bytes, 65536, length($bytes)) // 1;
        my $answer = length($bytes) && thaw(($bytes =~ /(.*)/s)[0]) or return;
        warn $_ for @{ $answer->{warnings} };
        die $answer->{error} if $answer->{error};
        return @{ $answer->{result} };
    }
    $late{$name} = $reader;
    return;
}

# It reads only the mount table, which works while the volume is paused.
sub mount_point {
    my ($scfg) = @_;
    my @above = grep { $_->[2] eq FILESYSTEM && index("$scfg->{path}/", "$_->[1]/") == 0 }
        @{ PVE::ProcFSTools::parse_proc_mounts() };
    return @above ? $above[-1][1] : undef;
}

# If one volume does not answer, csvadm fails but still lists the others.
sub listed_volumes {
    my $json = '';
    eval { run_command([qw(csvadm --json --timeout 1 volume list)], outfunc => sub { $json .= shift }) };
    return eval { @{ decode_json($json)->{volumes} } };
}

# Returns why the storage cannot be used, and whether that may pass by itself. Returns nothing if it can be used.
sub why_offline {
    my ($scfg) = @_;
    my $path = $scfg->{path};
    delete $reported{$path};
    my $mount = mount_point($scfg) // return "$path is not on a mounted csvfs volume";
    my $deadline = now() + STATE_SECONDS;
    my ($volume) = grep { $_->{mount} eq $mount } probe('list', STATE_SECONDS, \&listed_volumes);
    $reported{$path} = $volume;
    if (!$volume) {    # With lock=local, a volume needs no csvlockd.
        return if probe("read $mount", $deadline - now(), sub { opendir(my $top, $mount) or return; readdir($top) });
        return ("the volume on $mount does not answer", 1);
    }
    return if $USABLE{ $volume->{state} };
    my $reason = $volume->{reason} ? " ($volume->{reason})" : '';
    return ("the state of the volume on $mount is '$volume->{state}'$reason", !$LOST{ $volume->{state} });
}

sub in_task {
    return PVE::RESTEnvironment->can('is_worker') && PVE::RESTEnvironment->is_worker();
}

sub require_online {
    my ($scfg) = @_;
    my $deadline = now() + (in_task() ? TASK_SECONDS : 0);
    while (my ($why, $may_pass) = why_offline($scfg)) {
        die "$why; see csvadm status\n" if !$may_pass || now() >= $deadline;
        sleep(1);
    }
    return 1;
}

# The file that has the UUID of the storage's volume. It is no option, because an older plugin would drop that.
sub record_of {
    my ($storeid) = @_;
    return RECORDS . "/$storeid.volume";
}

sub on_add_hook {
    my ($class, $storeid, $scfg, @rest) = @_;
    my $path = record_of($storeid);
    unlink($path);
    why_offline($scfg);
    if (my $volume = $reported{ $scfg->{path} }) {
        make_path(RECORDS);
        my $record;
        open($record, '>', $path) && print($record "$volume->{uuid}\n") && close($record)
            or die "cannot write $path: $!\n";
    } else {
        warn "csvfs: no shared volume is mounted at $scfg->{path} here, so the storage will accept any volume\n";
    }
    return $class->SUPER::on_add_hook($storeid, $scfg, @rest);
}

sub on_delete_hook {
    my ($class, $storeid, @rest) = @_;
    unlink(record_of($storeid));
    return $class->SUPER::on_delete_hook($storeid, @rest);
}

# A storage that release 0.3.0 has added has no record.
sub require_own_volume {
    my ($storeid, $scfg) = @_;
    my ($volume, $path) = ($reported{ $scfg->{path} }, record_of($storeid));
    $volume && open(my $record, '<', $path) or return 1;
    my ($uuid) = (readline($record) // '') =~ /(\S+)/;
    return 1 if !$uuid || $uuid eq $volume->{uuid};
    die "$volume->{name} on $volume->{mount} is not the volume that the storage was added on ($uuid);"
        . " mount that one, or remove $path to accept any\n";
}

# Proxmox calls this before it activates the storage, and so before each call that lists, creates or starts something.
# A migration's source calls it too, and must go on: HA moves a VM away from a node that has lost the volume. The task
# shows the destination's error, but not its warnings.
sub check_connection {
    my ($class, $storeid, $scfg) = @_;
    return 1 if eval { require_online($scfg) && require_own_volume($storeid, $scfg) };
    die $@ if $ENV{PVE_MIGRATED_FROM};
    warn "storage '$storeid': $@";
    return 0;
}

# A probe that is late creates the storage's folders as soon as it can.
sub activate_storage {
    my ($class, $storeid, $scfg, $cache) = @_;
    die "storage '$storeid': $scfg->{path} is not on a mounted csvfs volume; see csvadm status\n" if !mount_point($scfg);
    my $activate = sub { $class->SUPER::activate_storage($storeid, $scfg, $cache); return };
    in_task() ? $activate->() : probe("activate $storeid", ACTIVATE_SECONDS, $activate);
    return 1;
}

# csvlockd's figure for the free space may lack what other nodes have allocated, so it is only the fallback.
sub status {
    my ($class, $storeid, $scfg, $cache) = @_;
    return if !mount_point($scfg);
    my @space = probe("space $storeid", SPACE_SECONDS, sub { $class->SUPER::status($storeid, $scfg, $cache) });
    return map { /^([\d.e+]+)\z/ } @space if $space[0];
    my $volume = $reported{ $scfg->{path} } or return;
    my ($size, $free) = map { /^(\d+)\z/ } @$volume{qw(size free)};
    return ($size, $free, $size - $free, 1);
}

# Returns what the code finds on the volume. A pause may begin meanwhile, and only a task waits for its end.
sub look {
    my ($scfg, $code) = @_;
    return $code->() if $in_probe;
    require_online($scfg);
    return $code->() if in_task();
    my ($why, $wants_list) = (undef, wantarray);
    my ($found) = probe("look $scfg->{path}", 1, sub { [$wants_list ? $code->() : scalar $code->()] },
        sub { ($why) = why_offline($scfg); !$why });
    die(($why // "the volume of $scfg->{path} does not answer") . "; see csvadm status\n") if !$found;
    return $wants_list ? @$found : $found->[0];
}

# The calls that only read, and the place of the storage's configuration among their arguments.
my %QUESTIONS = (volume_size_info => 0, volume_snapshot_info => 0, get_volume_attribute => 0, list_volumes => 1);

for my $question (keys %QUESTIONS) {
    no strict 'refs';
    *$question = sub {
        my ($class, @args) = @_;
        return look($args[$QUESTIONS{$question}], sub { $class->${ \"SUPER::$question" }(@args) });
    };
}

# ---- leases and handoffs ----

sub ask_csvadm {
    my $json = '';
    run_command(['csvadm', '--json', @_], outfunc => sub { $json .= shift });
    return decode_json($json);
}

sub ask_parser {
    my @words = ('csv-vm-parse', @_);
    my $json = '';
    return decode_json($json) if eval { run_command(\@words, outfunc => sub { $json .= shift }); 1 };
    die 'csvfs: ' . (eval { decode_json($json)->{error}{message} } // "@words has failed") . "\n";
}

# The lease of whoever writes the file, or undef.
sub lease_of {
    my ($path) = @_;
    my $lease = ask_csvadm('vhd', 'info', $path)->{lease};
    return $lease && $lease->{alive} ? $lease : undef;
}

# The name and node of the VM that writes the file, or nothing.
sub writer_of {
    my ($path) = @_;
    my $lease = lease_of($path);
    return $lease && ($lease->{vm} // '') =~ /^(pve-\d+)\z/ ? ($1, $lease->{node}) : ();
}

# The VM that owns the volume, and what the volume is to it. Nothing for a template's disk, a container's, or an ISO.
sub role_of {
    my ($class, $storeid, $volname) = @_;
    my ($name, $vmid, $is_base) = ($class->parse_volname($volname))[1, 2, 5];
    return if !$class->is_disk($volname) || $is_base;
    my $config = eval { PVE::QemuConfig->load_config($vmid, $ENV{PVE_MIGRATED_FROM}) } or return;

    # The configuration has no other mark for this medium (drive_is_cloudinit() in qemu-server).
    return ("pve-$vmid", 'cloudinit') if $name =~ /^(?:vm-\d+-)?cloudinit\.\w+\z/;
    my $is_tpm = grep { s/^(?:file|volume)=//r eq "$storeid:$volname" } split(/,/, $config->{tpmstate0} // '');
    return ("pve-$vmid", $is_tpm ? 'tpm' : 'disk');
}

# csvfs has rules for a file without a declaration too, so a full volume does not keep a VM from starting.
sub declare {
    my ($path, $vm, $role) = @_;
    eval { ask_parser('declare', $path, $vm, $role) } or warn $@;
    return;
}

# Whether the next write to the start of a qcow2 image keeps its L1 table (QEMU's docs/interop/qcow2).
sub has_own_l2_table {
    my ($path) = @_;
    my ($header, $entry);
    open(my $image, '<:raw', $path) or die "cannot open $path: $!\n";
    (sysread($image, $header, 48) // 0) == 48 && sysseek($image, unpack('x40 Q>', $header), 0) && sysread($image, $entry, 8)
        or die "cannot read the tables of $path\n";
    return ord($entry) & 0x80;
}

sub activate_volume {
    my ($class, $storeid, $scfg, $volname, $snapname, @rest) = @_;
    $class->SUPER::activate_volume($storeid, $scfg, $volname, $snapname, @rest);
    return if $snapname;
    my $path = $class->filesystem_path($scfg, $volname);
    my ($owner, $role) = $class->role_of($storeid, $volname);
    declare($path, $owner, $role) if $owner;
    my ($vm, $node) = $ENV{PVE_MIGRATED_FROM} ? writer_of($path) : ();
    return if !$vm;
    run_command(['csv-handoff', 'fetch', '--vm', $vm, $path], outfunc => sub { }) if !$fetched{$vm};
    $fetched{$vm} = 1;

    # The source has just seen to this (migrate/source/allocate.c), unless it has release 0.3.0.
    die "a migration would ruin the TPM state '$volname', because it has not been written since its last snapshot;"
        . " upgrade csvfs on node $node, or migrate the VM offline\n"
        if ($role // '') eq 'tpm' && !$class->is_raw($volname) && !has_own_l2_table($path);
    return;
}

# csvfs notices the end of an incoming VM only if that has opened one of the files, which swtpm does last.
sub abort_arrival {
    my ($vm) = @_;
    for my $handoff (@{ ask_csvadm('handoff', 'status')->{handoffs} }) {
        next if ($handoff->{vm} // '') ne $vm || $handoff->{state} !~ /^prepar/;
        next if $handoff->{to} ne ask_csvadm('status')->{node}{name};
        run_command(['csv-handoff', 'abort', '--id', $handoff->{id} =~ /^(\w+)\z/], outfunc => sub { });
    }
    return;
}

# On the destination of a migration, this means that the migration has failed. With lock=local nobody answers.
sub deactivate_volume {
    my ($class, $storeid, $scfg, $volname, @rest) = @_;
    my %vms = (%fetched, $class->is_disk($volname) ? ('pve-' . ($class->parse_volname($volname))[2] => 1) : ());
    %fetched = ();
    eval { abort_arrival($_) } for sort keys %vms;
    return $class->SUPER::deactivate_volume($storeid, $scfg, $volname, @rest);
}

# A snapshot renames the disk of a running VM, which csvfs allows only to that VM.
sub rename_snapshot {
    my ($class, $scfg, $storeid, $volname, $source_snap, $target_snap) = @_;
    my ($source, $target) = map { scalar $class->filesystem_path($scfg, $volname, $_) } $source_snap, $target_snap;
    my ($writer) = writer_of($source);
    my $vm = $writer // 'pve-' . ($class->parse_volname($volname))[2];
    die "target snapshot '$target_snap' already exists\n" if -e $target;
    run_command(['csv-vm-exec', $vm, 'mv', '--no-target-directory', '--', $source, $target]);
    return;
}

# ---- raw disks ----

# Version 17 of the API has split the type "images".
sub is_disk {
    my ($class, $volname) = @_;
    return scalar(($class->parse_volname($volname))[0] =~ /^(?:images|vm-vol|vm-state|ct-vol)\z/);
}

sub is_raw {
    my ($class, $volname) = @_;
    return $class->is_disk($volname) && ($class->parse_volname($volname))[6] eq 'raw';
}

# On a volume without clones, a raw disk is treated as on a directory storage.
sub uses_clones {
    my ($class, $scfg, $volname) = @_;
    return 0 if !$class->is_raw($volname);
    return look($scfg, sub { ask_parser('clones', $scfg->{path})->{clones} ? 1 : 0 });
}

# Proxmox does not list what lies in a hidden folder.
sub snapshot_folder {
    my ($path) = @_;
    return dirname($path) . '/.snapshots/' . basename($path);
}

# Removes the folders that a disk or its snapshots have left empty.
sub remove_empty_folders {
    my ($path) = @_;
    rmdir($_) for snapshot_folder($path), dirname(snapshot_folder($path)), dirname($path);
    return;
}

sub has_snapshots {
    my ($class, $scfg, $volname) = @_;
    opendir(my $folder, snapshot_folder(scalar $class->filesystem_path($scfg, $volname))) or return 0;
    return scalar grep { !/^\./ } readdir($folder);
}

# csvfs protects a disk only while a VM with a name writes it, so this looks for other writers too, such as a container's
# loop device. csvfs learns of a close a moment late.
sub wait_until_closed {
    my ($path, $action) = @_;
    my $seconds = 3;
    while (my $lease = -e $path && lease_of($path)) {
        die "cannot $action: it is in use on node $lease->{node}\n" if !$seconds--;
        sleep(1);
    }
    return;
}

# The clone belongs to $disk. A preallocated disk loses its guarantee only if the administrator says so.
sub clone_file {
    my ($disk, $from, $to, @options) = @_;
    make_path(dirname($to));
    eval { run_command(['csvadm', 'clone', @options, '--', $from, $to], outfunc => sub { }, errmsg => 'csvfs') };
    my $error = $@ or return;
    remove_empty_folders($disk);
    die $error =~ s/add --thin to accept that/to accept that, run: setfattr -n user.csvfs.thin $from/r;
}

sub filesystem_path {
    my ($class, $scfg, $volname, $snapname) = @_;
    return $class->SUPER::filesystem_path($scfg, $volname, $snapname) if !$snapname || !$class->is_raw($volname);
    my ($path, @rest) = $class->SUPER::filesystem_path($scfg, $volname);
    $path = snapshot_folder($path) . "/$snapname.raw";
    return wantarray ? ($path, @rest) : $path;
}

sub volume_has_feature {
    my ($class, $scfg, $feature, $storeid, $volname, $snapname, $running, $opts) = @_;
    my $formats = $opts->{valid_target_formats} // ['raw'];
    my $by_clone = $feature eq 'snapshot'
        || $feature eq 'copy' && $snapname
        || $feature eq 'clone' && ($snapname || ($class->parse_volname($volname))[5]);
    if ($by_clone && $class->uses_clones($scfg, $volname)) {
        return $feature ne 'clone' || grep({ $_ eq 'raw' } @$formats) ? 1 : 0;
    }
    return $class->SUPER::volume_has_feature($scfg, $feature, $storeid, $volname, $snapname, $running, $opts);
}

# A container's filesystem is mounted on the node, and has data in memory.
sub volume_snapshot_needs_fsfreeze {
    return 1;
}

sub volume_snapshot {
    my ($class, $scfg, $storeid, $volname, $snap) = @_;
    return $class->SUPER::volume_snapshot($scfg, $storeid, $volname, $snap) if !$class->uses_clones($scfg, $volname);
    my ($disk, $snapshot) = map { scalar $class->filesystem_path($scfg, $volname, $_) } undef, $snap;
    clone_file($disk, $disk, $snapshot);
    chmod(0440, $snapshot);
    return;
}

sub volume_rollback_is_possible {
    my ($class, $scfg, $storeid, $volname, $snap, @rest) = @_;
    return $class->SUPER::volume_rollback_is_possible($scfg, $storeid, $volname, $snap, @rest)
        if !$class->uses_clones($scfg, $volname);
    die "can't rollback, snapshot '$snap' does not exist on '$volname'\n"
        if !-e $class->filesystem_path($scfg, $volname, $snap);
    return 1;
}

sub volume_snapshot_rollback {
    my ($class, $scfg, $storeid, $volname, $snap) = @_;
    return $class->SUPER::volume_snapshot_rollback($scfg, $storeid, $volname, $snap)
        if !$class->uses_clones($scfg, $volname);
    my ($disk, $snapshot) = map { scalar $class->filesystem_path($scfg, $volname, $_) } undef, $snap;
    my $draft = dirname($snapshot) . '/.rollback.raw';
    wait_until_closed($disk, "replace '$volname'");
    unlink($draft);
    clone_file($disk, $snapshot, $draft, '--thin');
    chmod((stat($disk))[2] // 0640, $draft);
    if (!rename($draft, $disk)) {
        my $why = "$!";
        unlink($draft);
        die "cannot replace '$volname': $why\n";
    }
    run_command(['sync', '--', dirname($disk)]);
    return;
}

sub volume_snapshot_delete {
    my ($class, $scfg, $storeid, $volname, $snap, @rest) = @_;
    return $class->SUPER::volume_snapshot_delete($scfg, $storeid, $volname, $snap, @rest)
        if !$class->uses_clones($scfg, $volname);
    my ($disk, $snapshot) = map { scalar $class->filesystem_path($scfg, $volname, $_) } undef, $snap;
    unlink($snapshot) || $!{ENOENT} || die "cannot remove the snapshot '$snap' of '$volname': $!\n";
    remove_empty_folders($disk);
    return;
}

# The new disk does not depend on its source, which may be removed.
sub clone_image {
    my ($class, $scfg, $storeid, $volname, $vmid, $snap) = @_;
    return $class->SUPER::clone_image($scfg, $storeid, $volname, $vmid, $snap)
        if !$class->uses_clones($scfg, $volname);
    my $new = "$vmid/" . $class->find_free_diskname($storeid, $scfg, $vmid, 'raw', 1);
    my $path = $class->filesystem_path($scfg, $new);
    clone_file($path, scalar $class->filesystem_path($scfg, $volname, $snap), $path, '--thin');
    chmod(0640, $path);
    return $new;
}

# The disk goes first, because csvfs refuses that while a VM with a name uses it.
sub free_image {
    my ($class, $storeid, $scfg, $volname, @rest) = @_;
    my $path = $class->filesystem_path($scfg, $volname);
    wait_until_closed($path, "remove '$volname'") if $class->is_disk($volname) && -f $path;
    my $result = $class->SUPER::free_image($storeid, $scfg, $volname, @rest);
    if (-d snapshot_folder($path)) {
        remove_tree(snapshot_folder($path));
        remove_empty_folders($path);
    }
    return $result;
}

# A template gets a new name, which would leave the snapshots behind.
sub create_base {
    my ($class, $storeid, $scfg, $volname) = @_;
    die "cannot make a template of '$volname', because it has snapshots\n" if $class->has_snapshots($scfg, $volname);
    return $class->SUPER::create_base($storeid, $scfg, $volname);
}

sub rename_volume {
    my ($class, $scfg, $storeid, $volname, @rest) = @_;
    die "cannot rename '$volname', because it has snapshots\n" if $class->has_snapshots($scfg, $volname);
    return $class->SUPER::rename_volume($scfg, $storeid, $volname, @rest);
}

1;
