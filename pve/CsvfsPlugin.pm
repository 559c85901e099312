# SPDX-License-Identifier: GPL-2.0-or-later
# The storage type csvfs of Proxmox VE (docs/PROXMOX.md): a directory storage that is shared, is used only while its
# volume is mounted, and announces a live migration before the VM's helpers start.
package PVE::Storage::Custom::CsvfsPlugin;

use strict;
use warnings;

use JSON qw(decode_json);

use PVE::ProcFSTools;
use PVE::Storage::Plugin;
use PVE::Tools qw(run_command);

use base qw(PVE::Storage::DirPlugin);

use constant NEWEST_API => 15;
use constant FILESYSTEM => 'fuse.csvfs';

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

sub plugindata {
    my ($class) = @_;
    return { %{ $class->SUPER::plugindata() }, format => [{ raw => 1, qcow2 => 1 }, 'qcow2'] };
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

# It reads only the mount table, which works while the volume is paused.
sub is_mounted {
    my ($scfg, $cache) = @_;
    $cache->{mountdata} //= PVE::ProcFSTools::parse_proc_mounts();
    return scalar grep { $_->[2] eq FILESYSTEM && index("$scfg->{path}/", "$_->[1]/") == 0 } @{ $cache->{mountdata} };
}

sub status {
    my ($class, $storeid, $scfg, $cache) = @_;
    return is_mounted($scfg, $cache) ? $class->SUPER::status($storeid, $scfg, $cache) : undef;
}

sub activate_storage {
    my ($class, $storeid, $scfg, $cache) = @_;
    die "storage '$storeid': $scfg->{path} is not on a mounted csvfs volume; see csvadm status\n"
        if !is_mounted($scfg, $cache);
    return $class->SUPER::activate_storage($storeid, $scfg, $cache);
}

# The name and node of the VM that writes the file, or nothing.
sub writer_of {
    my ($path) = @_;
    my $json = '';
    run_command(['csvadm', '--json', 'vhd', 'info', $path], outfunc => sub { $json .= shift });
    my $lease = decode_json($json)->{lease};
    return $lease && $lease->{alive} && ($lease->{vm} // '') =~ /^(pve-\d+)\z/ ? ($1, $lease->{node}) : ();
}

sub activate_volume {
    my ($class, $storeid, $scfg, $volname, $snapname, @rest) = @_;
    $class->SUPER::activate_volume($storeid, $scfg, $volname, $snapname, @rest);
    return if !$ENV{PVE_MIGRATED_FROM} || $snapname;
    my $path = $class->filesystem_path($scfg, $volname);
    my ($vm) = writer_of($path);
    return if !$vm || $fetched{$vm};
    run_command(['csv-handoff', 'fetch', '--vm', $vm, $path], outfunc => sub { });
    $fetched{$vm} = 1;
    return;
}

# In the process that has asked for a handoff, this means that the incoming VM has failed to start.
sub deactivate_volume {
    my ($class, @arguments) = @_;
    for my $vm (sort keys %fetched) {
        run_command(['csv-handoff', 'abort', '--vm', $vm], outfunc => sub { }, noerr => 1);
        delete $fetched{$vm};
    }
    return $class->SUPER::deactivate_volume(@arguments);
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

1;
