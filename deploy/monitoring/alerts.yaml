# Alert rules for Prometheus. Each cluster needs its own job, with "tidemark" in its name.
groups:
  - name: tidemark
    rules:
      - alert: TidemarkNoController
        expr: sum by (job) (tidemark_controller_active or up{job=~".*tidemark.*"} * 0) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has no controller.'
          runbook: docs/alerts.md#tidemarknocontroller

      - alert: TidemarkNoTargets
        expr: >-
          (count by (job) (max_over_time(up{job=~".*tidemark.*"}[1d])) unless count by (job) (up))
          or on () absent(up{job=~".*tidemark.*"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus finds no broker of {{ or $labels.job "Tidemark" }}.'
          runbook: docs/alerts.md#tidemarknotargets

      - alert: TidemarkPartitionsOffline
        expr: max by (job) (tidemark_partitions_offline) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader.'
          runbook: docs/alerts.md#tidemarkpartitionsoffline

      - alert: TidemarkPartitionsUnderMinIsr
        expr: max by (job) (tidemark_partitions_under_min_isr) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have too few replicas for a write.'
          runbook: docs/alerts.md#tidemarkpartitionsunderminisr

      - alert: TidemarkWritesRefused
        expr: >-
          increase(tidemark_request_errors_total{api="Produce",error=~"KafkaStorageError|NotEnoughReplicas"}[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} refuses writes with {{ $labels.error }}.'
          runbook: docs/alerts.md#tidemarkwritesrefused

      - alert: TidemarkLogDamaged
        expr: tidemark_log_damages > 0 or tidemark_replicas_down > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has records that it cannot serve.'
          runbook: docs/alerts.md#tidemarklogdamaged

      - alert: TidemarkMirrorGap
        expr: >-
          increase(tidemark_mirror_gap_offsets_total[1h]) > 0
          or (tidemark_mirror_gap_offsets_total > 0
          unless tidemark_mirror_gap_offsets_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: 'The source of {{ $labels.topic }} has deleted records before they were copied.'
          runbook: docs/alerts.md#tidemarkmirrorgap

      - alert: TidemarkBrokerUnreachable
        expr: up{job=~".*tidemark.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus cannot reach {{ $labels.instance }}.'
          runbook: docs/alerts.md#tidemarkbrokerunreachable

      - alert: TidemarkBrokerFenced
        expr: max by (job) (tidemark_brokers_fenced) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} brokers of {{ $labels.job }} are down.'
          runbook: docs/alerts.md#tidemarkbrokerfenced

      - alert: TidemarkUnderReplicated
        expr: max by (job) (tidemark_partitions_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have a replica that is not in sync.'
          runbook: docs/alerts.md#tidemarkunderreplicated

      - alert: TidemarkDiskFilling
        expr: >-
          tidemark_disk_usable_bytes / tidemark_disk_total_bytes < 0.05
          or (tidemark_disk_usable_bytes / tidemark_disk_total_bytes < 0.4
          and predict_linear(tidemark_disk_usable_bytes[6h], 86400) < 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full, or will be within a day.'
          runbook: docs/alerts.md#tidemarkdiskfilling

      - alert: TidemarkSlowSyncs
        expr: histogram_quantile(0.99, rate(tidemark_journal_sync_seconds_bucket[5m])) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} takes over 250 ms for some syncs.'
          runbook: docs/alerts.md#tidemarkslowsyncs

      - alert: TidemarkOpenFilesHigh
        expr: tidemark_open_files / tidemark_open_files_max > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is close to its limit of open files.'
          runbook: docs/alerts.md#tidemarkopenfileshigh

      - alert: TidemarkClockWrong
        expr: tidemark_clock_behind > 0 or abs(tidemark_time_seconds - timestamp(tidemark_time_seconds)) > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ $labels.instance }} is wrong.'
          runbook: docs/alerts.md#tidemarkclockwrong

      - alert: TidemarkRecordsExpiredOnArrival
        expr: increase(tidemark_records_expired_on_arrival_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} gets records that retention deletes at once.'
          runbook: docs/alerts.md#tidemarkrecordsexpiredonarrival

      - alert: TidemarkCertificateExpiring
        expr: tidemark_certificate_expiry_days < 14
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value }} days.'
          runbook: docs/alerts.md#tidemarkcertificateexpiring

      - alert: TidemarkConsumerLagGrowing
        expr: >-
          sum by (job, group, topic) (tidemark_group_lag_records) > 10000
          and sum by (job, group, topic) (deriv(tidemark_group_lag_records[15m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The group "{{ $labels.group }}" of {{ $labels.job }} falls further behind.'
          runbook: docs/alerts.md#tidemarkconsumerlaggrowing

      - alert: TidemarkRecordsLost
        expr: max by (job) (tidemark_losses) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} or one of its edges may have lost records.'
          runbook: docs/alerts.md#tidemarkrecordslost

      - alert: TidemarkNeedsAttention
        expr: max by (job, kind) (tidemark_problems{kind!~"loss|route|table|restore|certificate|damage|disk|clock|dead-records"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has a problem of the kind {{ $labels.kind }}.'
          runbook: docs/alerts.md#tidemarkneedsattention

      - alert: TidemarkDeadRecords
        expr: max by (job) (tidemark_problems{kind="dead-records"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A queue of {{ $labels.job }} has dead records.'
          runbook: docs/alerts.md#tidemarkdeadrecords

      - alert: TidemarkRouteFailing
        expr: max by (job) (tidemark_routes_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A route of {{ $labels.job }} copies nothing.'
          runbook: docs/alerts.md#tidemarkroutefailing

      - alert: TidemarkTableBehind
        expr: max by (job) (tidemark_problems{kind="table"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'An Iceberg table of {{ $labels.job }} gets no rows, or is behind.'
          runbook: docs/alerts.md#tidemarktablebehind

      - alert: TidemarkRestoreUnconfirmed
        expr: max by (job) (tidemark_retention_paused) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: 'Retention is still paused in {{ $labels.job }}.'
          runbook: docs/alerts.md#tidemarkrestoreunconfirmed

      - alert: TidemarkUploadsOverdue
        expr: tidemark_store_overdue_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The uploads of {{ $labels.instance }} are {{ $value | humanizeDuration }} overdue.
            {{ with printf "tidemark_store_waiting_bytes{instance=%q}" $labels.instance | query }}{{ . | first | value | humanize1024 }}B wait on its disk.{{ end }}
            {{ with printf "tidemark_store_disk_full_seconds{instance=%q} >= 0" $labels.instance | query }}It is full in {{ . | first | value | humanizeDuration }}.{{ end }}
          runbook: docs/alerts.md#tidemarkuploadsoverdue

      - alert: TidemarkEdgeOffline
        expr: max by (job, edge) (tidemark_edge_online) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The edge {{ $labels.edge }} is offline.'
          runbook: docs/alerts.md#tidemarkedgeoffline

      - alert: TidemarkEdgeProblem
        expr: max by (job, edge) (tidemark_edge_problems) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The edge {{ $labels.edge }} reports a problem.'
          runbook: docs/alerts.md#tidemarkedgeproblem

      - alert: TidemarkEdgeLagGrowing
        expr: >-
          max by (job, edge) (tidemark_edge_lag_up_records > 10000
          and deriv(tidemark_edge_lag_up_records[15m]) > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The edge {{ $labels.edge }} writes more than its link carries.'
          runbook: docs/alerts.md#tidemarkedgelaggrowing

      - alert: TidemarkEdgeDiskLow
        # A small disk that gives up history stays at the same level.
        expr: >-
          min by (job, edge) (tidemark_edge_disk_usable_bytes) < 8e6
          or (min by (job, edge) (tidemark_edge_disk_usable_bytes) < 500e6
          and min by (job, edge) (predict_linear(tidemark_edge_disk_usable_bytes[1d], 7 * 86400)) < 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The edge {{ $labels.edge }} has a full disk, or will have within a week.'
          runbook: docs/alerts.md#tidemarkedgedisklow
