# SPDX-License-Identifier: GPL-2.0-or-later
# Example alerts for the output of `csvadm metrics`. Adapt the thresholds to your storage,
# and add this file to rule_files in prometheus.yml.
groups:
  - name: csvfs
    rules:
      - alert: CsvfsVolumeDown
        expr: csvfs_volume_state{state=~"fenced|failed|down|unknown"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.mountpoint }} is {{ $labels.state }}. Run csvadm status on the node."

      # The sum keeps the alert going while the volume changes between these states.
      - alert: CsvfsVolumeWaiting
        expr: sum without (state) (csvfs_volume_state{state=~"paused|recovering|no quorum"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} is waiting for its LUN or the cluster. csvadm status shows why."

      - alert: CsvfsVolumeRedirected
        expr: csvfs_volume_state{state="redirected"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} reaches its LUN through another node. Restore this node's path."

      - alert: CsvfsVolumeFrozen
        expr: csvfs_volume_state{state="frozen"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} is still frozen, and writes are waiting. Run csvadm volume thaw."

      - alert: CsvfsCrashed
        expr: increase(csvfs_restarts_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The csvfs of volume {{ $labels.volume }} has crashed and was restarted. Read its log."

      - alert: CsvfsLockdDown
        expr: csvfs_lockd_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "csvlockd does not answer. Run systemctl status csvlockd."

      - alert: CsvfsNoQuorum
        expr: csvfs_cluster_quorate == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The node has no quorum. Run csvadm node list."

      - alert: CsvfsWitnessNotVoting
        expr: csvfs_cluster_witness_voting == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The quorum device gives this node no vote, so the loss of a node can stop the cluster. Run csvadm doctor."

      - alert: CsvfsNodeOut
        expr: csvfs_cluster_nodes{state="out"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A node is missing from the cluster. Run csvadm node list."

      - alert: CsvfsVolumeAlmostFull
        expr: csvfs_volume_free_bytes / csvfs_volume_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} has less than 10% free space."

      - alert: CsvfsDiskSlow
        expr: histogram_quantile(0.99, rate(csvfs_disk_io_duration_seconds_bucket{vm!=""}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of the {{ $labels.op }} requests of VM {{ $labels.vm }} take more than 0.5 s."

      # A request that never ends is in no histogram.
      - alert: CsvfsIoStalled
        expr: >-
          min_over_time(csvfs_volume_io_pending_requests[2m]) > 0
          and increase(csvfs_volume_io_duration_seconds_count[2m]) == 0
        labels: {severity: critical}
        annotations:
          summary: "No {{ $labels.op }} request on volume {{ $labels.volume }} has finished for two minutes."

      - alert: CsvfsDiskErrors
        expr: increase(csvfs_disk_io_errors_total{vm!=""}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.vm }} got {{ $labels.op }} errors on {{ $labels.disk }}."

      - alert: CsvfsGuestFailed
        expr: csvfs_vm_guest_state{state=~"io-error|internal-error|guest-panicked|watchdog"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The guest of VM {{ $labels.vm }} has stopped in the state {{ $labels.state }}. Run csvadm doctor."

      - alert: CsvfsGuestPaused
        expr: csvfs_vm_guest_state{state="paused"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The guest of VM {{ $labels.vm }} is still paused. Run csvadm doctor."

      - alert: CsvfsDiskStalled
        expr: csvfs_vm_stalled_disks > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A direct disk of VM {{ $labels.vm }} is {{ $labels.state }}. Run csvadm doctor."

      - alert: CsvfsLockWaitsLong
        expr: histogram_quantile(0.99, rate(csvfs_lock_wait_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of the lock requests on volume {{ $labels.volume }} wait more than 1 s. Run csvadm lock list."

      - alert: CsvfsNodeRecovered
        expr: increase(csvfs_recoveries_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A mount of volume {{ $labels.volume }} died and was recovered. Check the VMs of its node."

      - alert: CsvfsMigrationBlackoutLong
        expr: >-
          increase(csvfs_migration_blackout_seconds_count[15m])
          > ignoring (le) increase(csvfs_migration_blackout_seconds_bucket{le="2.5"}[15m])
        labels: {severity: info}
        annotations:
          summary: "A migrating VM wrote nothing for more than 2.5 s. Run csvadm migrate history."

      # A node knows the times as of its last run, so the newest counts. The delay lets a first backup finish.
      - alert: CsvfsBackupOld
        expr: >-
          max by (vm, definition) (csvfs_vm_backup_scheduled) == 1
          unless time() - max by (vm, definition) (csvfs_vm_backup_timestamp_seconds > 0) < 26 * 3600
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.vm }} has no good backup of the last day. Run journalctl -u csvfs-backup on its node."

      - alert: CsvfsMetricsStale
        expr: time() - csvfs_collection_timestamp_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "csvadm metrics has not run for five minutes, so the other alerts see old values."
