# SPDX-License-Identifier: GPL-2.0-or-later
# For `promtool test rules`: every example alert fires on a sick node, and none on a healthy one.
rule_files: [../../dist/prometheus/csvfs.rules.yml]
evaluation_interval: 1m
tests:
  - name: a healthy, busy node with a short freeze and a quick migration
    interval: 1m
    input_series:
      - {series: 'csvfs_collection_timestamp_seconds', values: '0+60x20'}
      - {series: 'csvfs_lockd_up', values: '1x10 0 1x9'}
      - {series: 'csvfs_cluster_quorate', values: '1x20'}
      - {series: 'csvfs_cluster_witness_voting', values: '1x10 0x2 1x7'}
      - {series: 'csvfs_cluster_nodes{state="out"}', values: '0x10 1x4 0x5'}
      - {series: 'csvfs_volume_state{state="online"}', values: '1x10 0 1x9'}
      - {series: 'csvfs_volume_state{state="frozen"}', values: '0x10 1 0x9'}
      - {series: 'csvfs_volume_state{state="paused"}', values: '0x20'}
      - {series: 'csvfs_volume_state{state="fenced"}', values: '0x20'}
      - {series: 'csvfs_volume_size_bytes', values: '1000x20'}
      - {series: 'csvfs_volume_free_bytes', values: '110x20'}
      - {series: 'csvfs_volume_io_pending_requests{op="write"}', values: '8x20'}
      - {series: 'csvfs_volume_io_duration_seconds_count{op="write"}', values: '0+1000x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="0.5"}', values: '0+995x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="1"}', values: '0+1000x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="+Inf"}', values: '0+1000x20'}
      - {series: 'csvfs_disk_io_errors_total{vm="web1"}', values: '3x20'}
      - {series: 'csvfs_vm_guest_state{vm="web1",state="running"}', values: '1x10 0x2 1x7'}
      - {series: 'csvfs_vm_guest_state{vm="web1",state="paused"}', values: '0x10 1x2 0x7'}
      - {series: 'csvfs_vm_guest_state{vm="web1",state="io-error"}', values: '0x20'}
      - {series: 'csvfs_vm_stalled_disks{vm="web1",state="waiting"}', values: '0x10 1 0x9'}
      - {series: 'csvfs_lock_wait_seconds_bucket{le="1"}', values: '0+100x20'}
      - {series: 'csvfs_lock_wait_seconds_bucket{le="+Inf"}', values: '0+100x20'}
      - {series: 'csvfs_recoveries_total', values: '2x10 0x9'}
      - {series: 'csvfs_restarts_total', values: '2x10 0x9'}
      - {series: 'csvfs_migration_blackout_seconds_bucket{le="2.5"}', values: '0x10 1x9'}
      - {series: 'csvfs_migration_blackout_seconds_count', values: '0x10 1x9'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}

  - name: a node on which everything is wrong
    interval: 1m
    input_series:
      - {series: 'csvfs_collection_timestamp_seconds', values: '0x20'}
      - {series: 'csvfs_lockd_up', values: '0x20'}
      - {series: 'csvfs_cluster_quorate', values: '0x20'}
      - {series: 'csvfs_cluster_witness_voting', values: '0x20'}
      - {series: 'csvfs_cluster_nodes{state="out"}', values: '1x20'}
      - {series: 'csvfs_volume_state{volume="a",mountpoint="/csv/a",state="fenced"}', values: '1x20'}
      - {series: 'csvfs_volume_state{volume="b",state="frozen"}', values: '1x20'}
      - {series: 'csvfs_volume_state{volume="d",state="redirected"}', values: '1x20'}
      - {series: 'csvfs_volume_state{volume="c",state="paused"}', values: '1x19 0'}
      - {series: 'csvfs_volume_state{volume="c",state="recovering"}', values: '0x19 1'}
      - {series: 'csvfs_volume_size_bytes', values: '1000x20'}
      - {series: 'csvfs_volume_free_bytes', values: '90x20'}
      - {series: 'csvfs_volume_io_pending_requests{op="write"}', values: '8x20'}
      - {series: 'csvfs_volume_io_duration_seconds_count{op="write"}', values: '1000x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="0.5"}', values: '0+900x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="1"}', values: '0+1000x20'}
      - {series: 'csvfs_disk_io_duration_seconds_bucket{vm="web1",le="+Inf"}', values: '0+1000x20'}
      - {series: 'csvfs_disk_io_errors_total{vm="web1",disk="web1.raw",op="write"}', values: '0x18 1x1'}
      - {series: 'csvfs_vm_guest_state{vm="web1",state="io-error"}', values: '1x20'}
      - {series: 'csvfs_vm_guest_state{vm="web2",state="paused"}', values: '1x20'}
      - {series: 'csvfs_vm_stalled_disks{vm="web3",state="waiting"}', values: '1x20'}
      - {series: 'csvfs_lock_wait_seconds_bucket{le="1"}', values: '0+50x20'}
      - {series: 'csvfs_lock_wait_seconds_bucket{le="2.5"}', values: '0+100x20'}
      - {series: 'csvfs_lock_wait_seconds_bucket{le="+Inf"}', values: '0+100x20'}
      - {series: 'csvfs_recoveries_total', values: '0x10 1x9'}
      - {series: 'csvfs_restarts_total', values: '0x10 1x9'}
      - {series: 'csvfs_migration_blackout_seconds_bucket{le="2.5"}', values: '0x20'}
      - {series: 'csvfs_migration_blackout_seconds_count', values: '0x10 1x9'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="CsvfsVolumeDown"}', value: 1}
          - {labels: '{alertname="CsvfsVolumeWaiting"}', value: 1}
          - {labels: '{alertname="CsvfsVolumeRedirected"}', value: 1}
          - {labels: '{alertname="CsvfsVolumeFrozen"}', value: 1}
          - {labels: '{alertname="CsvfsCrashed"}', value: 1}
          - {labels: '{alertname="CsvfsLockdDown"}', value: 1}
          - {labels: '{alertname="CsvfsNoQuorum"}', value: 1}
          - {labels: '{alertname="CsvfsWitnessNotVoting"}', value: 1}
          - {labels: '{alertname="CsvfsNodeOut"}', value: 1}
          - {labels: '{alertname="CsvfsVolumeAlmostFull"}', value: 1}
          - {labels: '{alertname="CsvfsDiskSlow"}', value: 1}
          - {labels: '{alertname="CsvfsIoStalled"}', value: 1}
          - {labels: '{alertname="CsvfsDiskErrors"}', value: 1}
          - {labels: '{alertname="CsvfsGuestFailed"}', value: 1}
          - {labels: '{alertname="CsvfsGuestPaused"}', value: 1}
          - {labels: '{alertname="CsvfsDiskStalled"}', value: 1}
          - {labels: '{alertname="CsvfsLockWaitsLong"}', value: 1}
          - {labels: '{alertname="CsvfsNodeRecovered"}', value: 1}
          - {labels: '{alertname="CsvfsMigrationBlackoutLong"}', value: 1}
          - {labels: '{alertname="CsvfsMetricsStale"}', value: 1}
    alert_rule_test:
      - alertname: CsvfsVolumeDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, volume: a, mountpoint: /csv/a, state: fenced}
            exp_annotations: {summary: "The state of /csv/a is fenced. Run csvadm status on the node."}
  - name: backups, as two nodes know them
    interval: 5m
    input_series:
      - {series: 'csvfs_vm_backup_scheduled{vm="migrated",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_timestamp_seconds{vm="migrated",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_timestamp_seconds{vm="migrated",instance="n2"}', values: '1x290 86400x109'}
      - {series: 'csvfs_vm_backup_scheduled{vm="old",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_timestamp_seconds{vm="old",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_scheduled{vm="never",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_timestamp_seconds{vm="never",instance="n1"}', values: '0x400'}
      - {series: 'csvfs_vm_backup_scheduled{vm="unknown",instance="n1"}', values: '1x400'}
      - {series: 'csvfs_vm_backup_scheduled{vm="by-hand",instance="n1"}', values: '0x400'}
      - {series: 'csvfs_vm_backup_timestamp_seconds{vm="by-hand",instance="n1"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (vm) (ALERTS{alertname="CsvfsBackupOld",alertstate="firing"})
        eval_time: 33h
        exp_samples:
          - {labels: '{vm="old"}', value: 1}
          - {labels: '{vm="never"}', value: 1}
          - {labels: '{vm="unknown"}', value: 1}
