# SPDX-License-Identifier: GPL-2.0-or-later
# usage: perl -T pve-storage.pl PLUGIN PATH
#
# Calls the plugin for each line of its input, as one long-lived daemon of Proxmox VE would, and answers in JSON.
# Proxmox's modules are not in Debian, so these stand-ins do no more than touch the path where the real ones do.
use strict;
use warnings;

use JSON::PP;

BEGIN {
    $INC{"PVE/$_.pm"} = 1 for qw(ProcFSTools Storage/DirPlugin Storage/Plugin Tools);
    ($ENV{PATH}) = $ENV{PATH} =~ /(.*)/;
}

my $in_task = 0;

package PVE::RESTEnvironment {
    sub is_worker { return $in_task }
}

package PVE::ProcFSTools {
    sub parse_proc_mounts {
        open(my $table, '<', '/proc/mounts') or die $!;
        return [map { [split] } <$table>];
    }
}

package PVE::Tools {
    use parent 'Exporter';
    BEGIN { our @EXPORT_OK = qw(run_command) }

    sub run_command {
        my ($words, %options) = @_;
        open(my $output, '-|', @$words) or die $!;
        $options{outfunc}->($_) for <$output>;
        close($output) or die "@$words failed\n";
    }
}

# The file tpmstate0 in the storage stands for that line of the VM's configuration.
package PVE::QemuConfig {
    sub load_config { return { tpmstate0 => scalar qx(cat $main::folder/tpmstate0) } }
}

package PVE::Storage::DirPlugin {
    sub on_add_hook { return }
    sub on_delete_hook { return }
    sub volume_has_feature { return 0 }
    sub list_volumes { return qx(echo >$_[2]{path}/listed; sync $_[2]{path}/listed) || [{ volid => 'disk.raw' }] }
    sub activate_volume { return }
    sub deactivate_volume { return }
    sub filesystem_path { return "$_[1]{path}/images/$_[2]" }
    sub parse_volname { return $_[1] =~ m{^(\d+)/(.*\.(\w+))\z} ? ('images', $2, $1, undef, undef, 0, $3) : () }
    sub activate_storage { mkdir("$_[2]{path}/images") or $!{EEXIST} or die "cannot create the folder: $!\n" }
    sub volume_size_info { return -s "$_[1]{path}/$_[3]" }

    sub status {
        my ($size, $free) = map { $_ * 4096 } split(' ', qx(stat --file-system --format='%b %a' $_[2]{path}));
        return ($size, $free, $size - $free, 1);
    }
}

my ($file, $path) = map { /(.*)/ } @ARGV;
our $folder = $path;
require $file;
my ($plugin, $scfg) = ('PVE::Storage::Custom::CsvfsPlugin', { path => $path });

sub status {
    my $warnings = '';
    local $SIG{__WARN__} = sub { $warnings .= shift };
    $plugin->check_connection('san1', $scfg) or die "not online: $warnings\n";
    $plugin->activate_storage('san1', $scfg, {});
    return $plugin->status('san1', $scfg, {});
}

my %calls = (status => \&status, size => sub { $plugin->volume_size_info($scfg, 'san1', 'disk.raw') });
$calls{activate} = sub { $plugin->activate_volume('san1', $scfg, $_) for @_; return };
$calls{arrive} = sub { local $ENV{PVE_MIGRATED_FROM} = 'source'; $calls{activate}->(@_) };
$calls{connect} = sub { $plugin->check_connection('san1', $scfg) };
$calls{connect_incoming} = sub { local $ENV{PVE_MIGRATED_FROM} = 'source'; $calls{connect}->() };
$calls{add} = sub { $plugin->on_add_hook('san1', $scfg); return };
$calls{remove} = sub { $plugin->on_delete_hook('san1', $scfg); return };
$calls{can_snapshot} = sub { $plugin->volume_has_feature($scfg, 'snapshot', 'san1', '100/vm-100-disk-0.raw') };
$calls{list} = sub { $plugin->list_volumes('san1', $scfg) };
$calls{deactivate} = sub { $plugin->deactivate_volume('san1', $scfg, $_) for @_; return };
$| = 1;
while (<STDIN>) {
    my ($call, $where, @volumes) = /(\S+)/g;
    $in_task = !!$where;
    print encode_json(eval { +{ result => [$calls{$call}->(@volumes)] } } // { error => $@ }), "\n";
}
