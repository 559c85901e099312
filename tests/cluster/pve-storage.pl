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

package PVE::Storage::DirPlugin {
    sub activate_storage { mkdir("$_[2]{path}/images") or $!{EEXIST} or die "cannot create the folder: $!\n" }
    sub volume_size_info { return -s "$_[1]{path}/$_[3]" }

    sub status {
        my ($size, $free) = map { $_ * 4096 } split(' ', qx(stat --file-system --format='%b %a' $_[2]{path}));
        return ($size, $free, $size - $free, 1);
    }
}

my ($file, $path) = map { /(.*)/ } @ARGV;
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
$| = 1;
while (<STDIN>) {
    my ($call, $where) = split;
    $in_task = !!$where;
    print encode_json(eval { +{ result => [$calls{$call}->()] } } // { error => $@ }), "\n";
}
