# Alerts for Scribe Ledger (docs/monitoring.md). Each ledger needs a job of its own, with "scribe" in its name.
groups:
  - name: scribe
    rules:
      # `up` of the nodes. A target is one if it has shown a node's metrics within a day. So is each target of a job with the
      # word "scribe" in its name, unless the name is longer and the job is of witnesses, or answers with other metrics.
      - record: scribe:up
        expr: >-
          up{job="scribe"} or (up{job=~".*scribe.*"} and on (job, instance) last_over_time(scribe_ready[1d]))
          or (up{job=~"(.*[^a-z])?scribe([^a-z].*)?", job!~".*witness.*"} unless on (job) (up == 1 unless on (job) scribe_ready))
      - alert: ScribeLedgerForked
        expr: max_over_time(scribe_outside_witness_forks_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: A witness has cosigned a divergent history.
          description: "Witness {{ $labels.witness }} cosigned entries that {{ $labels.instance }} does not have."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeledgerforked
      # If only the leader's scrape fails, a follower that can commit shows that there is a leader.
      - alert: ScribeNoLeader
        expr: >-
          count by (job) (scribe:up) unless on (job) (scribe_raft_is_leader == 1 and scribe_ready == 1)
          unless on (job) (scribe_can{what="commit"} == 1 unless on (job) scribe_raft_is_leader == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The ledger has no working leader.
          description: "No node of {{ $labels.job }} is a ready leader, so writes may fail."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenoleader
      - alert: ScribeDiskFull
        expr: scribe_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: A node's disk is full.
          description: "{{ $labels.instance }} has less free space than disk_reserve."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribediskfull
      - alert: ScribePublishingStalled
        expr: >-
          max by (job) (scribe_tree_size_leaves) > max by (job) (scribe_published_size_leaves)
          and max by (job) (changes(scribe_published_size_leaves[5m])) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: New entries are not being checkpointed.
          description: "{{ $labels.job }} has entries that no checkpoint covers, so they have no receipts."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepublishingstalled
      - alert: ScribeArchiveTaken
        expr: scribe_archive_taken == 1
        labels: { severity: critical }
        annotations:
          summary: Another copy of the ledger is writing to the archive.
          description: "New entries of {{ $labels.instance }} are not being archived."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribearchivetaken
      - alert: ScribeArchiveIncomplete
        expr: max by (job) (scribe_archive_incomplete) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The archive has lost an object.
          description: "A restore of {{ $labels.job }} would end at the lost object."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribearchiveincomplete
      - alert: ScribeNothingScraped
        expr: absent(scribe:up)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus is not scraping any node.
          description: "No job with scribe in its name has a node as its target, so the other alerts cannot fire."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenothingscraped
      - alert: ScribeRepairStalled
        expr: scribe_mending_bytes > 0 or scribe_index_damaged == 1
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: A node cannot repair its damage.
          description: "{{ $labels.instance }} has had a damaged segment or key index for an hour."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scriberepairstalled
      - alert: ScribeNodeDown
        expr: scribe:up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A node is not responding.
          description: "Prometheus cannot read the metrics of {{ $labels.instance }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenodedown
      - alert: ScribeNoFailureTolerated
        expr: max by (job) (scribe_cluster_failures_tolerated) == 0 and max by (job) (scribe_cluster_voters) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The cluster cannot tolerate a failure.
          description: "The loss of one more node of {{ $labels.job }} may stop all writes."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenofailuretolerated
      - alert: ScribeMemberNotScraped
        expr: max by (job) (scribe_cluster_members) > count by (job) (up)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Prometheus is not scraping every member.
          description: "{{ $labels.job }} has more members than targets."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribemembernotscraped
      - alert: ScribeNodeNotReady
        expr: scribe_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node is running but not ready.
          description: "{{ $labels.instance }} reports the reason at /health/ready."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenodenotready
      - alert: ScribeNodeRestarts
        expr: changes(process_start_time_seconds[30m]) >= 3 and on (job, instance) scribe_ready
        labels: { severity: warning }
        annotations:
          summary: A node keeps restarting.
          description: "{{ $labels.instance }} started three times or more in 30 minutes."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribenoderestarts
      - alert: ScribeRequestsFail
        expr: >-
          sum by (job, instance) (rate(scribe_http_requests_total{route!="other",status="5xx"}[5m]))
          / sum by (job, instance) (rate(scribe_http_requests_total{route!="other"}[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Requests are failing.
          description: "{{ $labels.instance }} answers {{ $value | humanizePercentage }} of its requests with 5xx."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scriberequestsfail
      - alert: ScribeEventsRefused
        expr: increase(scribe_stream_requests_refused_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: A shipper may have dropped events.
          description: "{{ $labels.instance }} rejected a batch of events with status {{ $labels.status }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeeventsrefused
      - alert: ScribeDiskFillsUp
        expr: predict_linear(scribe_disk_free_bytes[6h], 4 * 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A node's disk will be full within four days.
          description: "{{ $labels.instance }} will run out of space at the rate of the last six hours."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribediskfillsup
      - alert: ScribeDiskDamaged
        expr: scribe_damaged_segments_total > 0
        labels: { severity: warning }
        annotations:
          summary: A node found damage on its disk.
          description: "{{ $labels.instance }} has found damaged segments since it started."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribediskdamaged
      - alert: ScribeResultsDiffer
        expr: scribe_result_disagreements_total > 0
        labels: { severity: warning }
        annotations:
          summary: Two voters found different results for one query.
          description: "The log of {{ $labels.instance }} names the other voter."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scriberesultsdiffer
      - alert: ScribeDiskSlow
        expr: rate(scribe_log_sync_microseconds_total[5m]) / rate(scribe_log_syncs_total[5m]) > 250000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A node's disk syncs slowly.
          description: "On {{ $labels.instance }}, a sync of the log takes over 250 ms on average."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribediskslow
      - alert: ScribeArchiveSettingDiffers
        expr: scribe_archive_setting_differs == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node does not have the ledger's archive in its settings.
          description: "As leader, {{ $labels.instance }} would archive nothing."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribearchivesettingdiffers
      - alert: ScribeCannotSign
        expr: scribe_can{what="sign"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node cannot sign.
          description: "{{ $labels.instance }} cannot contribute signatures to receipts."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribecannotsign
      - alert: ScribeArchiveFailing
        expr: scribe_can{what="archive"} == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: A node has a problem with the archive.
          description: "{{ $labels.instance }} cannot write to the archive, or cannot read it back."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribearchivefailing
      - alert: ScribeArchiveBehind
        # A node that is out of touch with the cluster does not learn that its last entries were archived.
        expr: >-
          max by (job) (scribe_archive_behind_seconds unless on (job, instance) scribe_can{what="commit"} == 0) > 10 * 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: New entries are not reaching the archive.
          description: "Entries of {{ $labels.job }} have waited {{ $value | humanizeDuration }} for the archive."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribearchivebehind
      - alert: ScribeErasurePending
        expr: >-
          max by (job) (scribe_erasure_pending_seconds) > 24 * 3600
          unless max by (job) (scribe_erasure_pending_seconds) <= 24 * 3600 + max by (job) (scribe_erasure_interval_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: An erasure has not completed.
          description: "A member or the archive of {{ $labels.job }} still has values that were erased {{ $value | humanizeDuration }} ago."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeerasurepending
      - alert: ScribeErasureRequestWaits
        expr: max by (job) (scribe_erasure_request_waiting_seconds) > 72 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: An erasure request needs attention.
          description: "A request in {{ $labels.job }} could have been confirmed {{ $value | humanizeDuration }} ago, or its order was interrupted."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeerasurerequestwaits
      - alert: ScribeErasureOrderOpen
        expr: max by (job) (scribe_erasure_open_orders) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: An erasure order is open again.
          description: "{{ $labels.job }} has {{ $value }} orders whose values a hold no longer keeps."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeerasureorderopen
      - alert: ScribeRetentionStopped
        expr: max by (job) (scribe_retention_stopped) == 1
        for: 24h
        labels: { severity: warning }
        annotations:
          summary: Retention has stopped.
          description: "{{ $labels.job }} keeps values that are due for erasure."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scriberetentionstopped
      - alert: ScribeWitnessFailing
        expr: scribe_outside_witness_failing == 1 and on (job, instance) scribe_raft_is_leader == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: A witness is not cosigning.
          description: "{{ $labels.instance }} is not receiving cosignatures from {{ $labels.witness }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribewitnessfailing
      - alert: ScribeSignerListOutdated
        expr: scribe_signer_list_outdated == 1 and on (job, instance) scribe_raft_is_leader == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The signer list is out of date.
          description: "The signer list of {{ $labels.job }} does not name its current key and voters."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribesignerlistoutdated
      - alert: ScribeClockWrong
        expr: abs(scribe_clock_ahead_seconds) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A machine's clock is wrong.
          description: "The clock of {{ $labels.instance }} differs from the ledger's time by {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeclockwrong
      - alert: ScribeCertificateExpires
        expr: scribe_certificate_expires_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 14 days.
          description: "Renew the {{ $labels.certificate }} certificate of {{ $labels.instance }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribecertificateexpires
      - alert: ScribeTokenExpires
        # Not for tokens that a timer replaces within a week.
        expr: >-
          0 < max by (job, principal) (scribe_token_expires_timestamp_seconds) - time() < 7 * 86400
          unless on (job, principal) changes(scribe_token_expires_timestamp_seconds[7d]) > 0
        labels: { severity: warning }
        annotations:
          summary: A principal's last token expires within 7 days.
          description: "{{ $labels.principal }} of {{ $labels.job }} loses access in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribetokenexpires
      - alert: ScribeLedgerNearsItsLimit
        expr: max by (job) (scribe_sealed_segments) >= 100000
        labels: { severity: warning }
        annotations:
          summary: The ledger has far more segments than have been tested.
          description: "{{ $labels.job }} has {{ $value }} segments. No ledger with more than 100,000 has been tested."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribeledgernearsitslimit
