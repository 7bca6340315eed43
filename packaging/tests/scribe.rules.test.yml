# Each alert with its real durations: silent at the first time, and firing exactly once at the second.
rule_files: [../monitoring/scribe.rules.yml]
tests:
  - name: ScribeLedgerForked, also if the first scrape has it
    interval: 1m
    input_series:
      - { series: 'scribe_outside_witness_forks_total{job="scribe",instance="a"}', values: _x5 1x5 0x60 }
      - { series: 'scribe_outside_witness_forks_total{job="scribe",instance="b"}', values: 0x70 }
    alert_rule_test: [{ alertname: ScribeLedgerForked, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeLedgerForked",alertstate="firing"})', eval_time: 60m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNoLeader, a leader that is cut off does not count
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 1x9 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="a"}', values: 1x9 }
      - { series: 'scribe_ready{job="scribe",instance="a"}', values: 1 0 1 0x6 }
    alert_rule_test: [{ alertname: ScribeNoLeader, eval_time: 3m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNoLeader",alertstate="firing"})', eval_time: 4m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNoLeader, not if only the leader's scrape fails, until the follower cannot commit
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 0x9 }
      - { series: 'up{job="scribe",instance="b"}', values: 1x9 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="b"}', values: 0x9 }
      - { series: 'scribe_can{job="scribe",instance="b",what="commit"}', values: 1x4 0x4 }
    alert_rule_test: [{ alertname: ScribeNoLeader, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNoLeader",alertstate="firing"})', eval_time: 6m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNoLeader, for a leader that is not ready, whatever its followers report
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 1x9 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="a"}', values: 1x9 }
      - { series: 'scribe_ready{job="scribe",instance="a"}', values: 0x9 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="b"}', values: 0x9 }
      - { series: 'scribe_ready{job="scribe",instance="b"}', values: 1x9 }
      - { series: 'scribe_can{job="scribe",instance="b",what="commit"}', values: 1x9 }
    alert_rule_test: [{ alertname: ScribeNoLeader, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNoLeader",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNoLeader, if only a read replica is ready
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 0x9 }
      - { series: 'up{job="scribe",instance="replica"}', values: 1x9 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="replica"}', values: 0x9 }
      - { series: 'scribe_ready{job="scribe",instance="replica"}', values: 1x9 }
      - { series: 'scribe_can{job="scribe",instance="replica",what="serve"}', values: 1x9 }
    alert_rule_test: [{ alertname: ScribeNoLeader, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNoLeader",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeResultsDiffer, at once
    interval: 1m
    input_series:
      - { series: 'scribe_result_disagreements_total{job="scribe",instance="a"}', values: 0 1 }
    alert_rule_test: [{ alertname: ScribeResultsDiffer, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeResultsDiffer",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeDiskFull, at once
    interval: 1m
    input_series:
      - { series: 'scribe_disk_full{job="scribe",instance="a"}', values: 0 1 }
    alert_rule_test: [{ alertname: ScribeDiskFull, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeDiskFull",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribePublishingStalled, not while checkpoints follow at a distance
    interval: 1m
    input_series:
      - { series: 'scribe_tree_size_leaves{job="scribe",instance="a"}', values: 9+5x40 }
      - { series: 'scribe_published_size_leaves{job="scribe",instance="a"}', values: 0+5x20 100x20 }
    alert_rule_test: [{ alertname: ScribePublishingStalled, eval_time: 27m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePublishingStalled",alertstate="firing"})', eval_time: 31m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveTaken, at once
    interval: 1m
    input_series:
      - { series: 'scribe_archive_taken{job="scribe",instance="a"}', values: 0 1 }
    alert_rule_test: [{ alertname: ScribeArchiveTaken, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeArchiveTaken",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveSettingDiffers, not during a move of the archive
    interval: 1m
    input_series:
      - { series: 'scribe_archive_setting_differs{job="scribe",instance="a"}', values: 1x9 }
    alert_rule_test: [{ alertname: ScribeArchiveSettingDiffers, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeArchiveSettingDiffers",alertstate="firing"})', eval_time: 6m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveIncomplete, not while a member fills the gap
    interval: 1m
    input_series:
      - { series: 'scribe_archive_incomplete{job="scribe",instance="a"}', values: 1x9 }
      - { series: 'scribe_archive_incomplete{job="scribe",instance="b"}', values: 1x9 }
    alert_rule_test: [{ alertname: ScribeArchiveIncomplete, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeArchiveIncomplete",alertstate="firing"})', eval_time: 6m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNothingScraped, after the last target has gone
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 1 stale }
    alert_rule_test: [{ alertname: ScribeNothingScraped, eval_time: 5m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNothingScraped",alertstate="firing"})', eval_time: 6m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeRepairStalled, not for a short repair
    interval: 1m
    input_series:
      - { series: 'scribe_mending_bytes{job="scribe",instance="a"}', values: 9x70 }
      - { series: 'scribe_index_damaged{job="scribe",instance="b"}', values: 1x9 0x60 }
    alert_rule_test: [{ alertname: ScribeRepairStalled, eval_time: 59m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeRepairStalled",alertstate="firing"})', eval_time: 60m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNodeDown, not for a restart
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 1 0x5 }
      - { series: 'up{job="scribe",instance="b"}', values: 1 1 0 0 1 }
    alert_rule_test: [{ alertname: ScribeNodeDown, eval_time: 2m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNodeDown",alertstate="firing"})', eval_time: 3m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNoFailureTolerated, not for a sole voter
    interval: 1m
    input_series:
      - { series: 'scribe_cluster_failures_tolerated{job="scribe",instance="a"}', values: 0x15 }
      - { series: 'scribe_cluster_voters{job="scribe",instance="a"}', values: 3x15 }
      - { series: 'scribe_cluster_failures_tolerated{job="scribe-sole",instance="b"}', values: 0x15 }
      - { series: 'scribe_cluster_voters{job="scribe-sole",instance="b"}', values: 1x15 }
    alert_rule_test: [{ alertname: ScribeNoFailureTolerated, eval_time: 14m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNoFailureTolerated",alertstate="firing"})', eval_time: 15m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeMemberNotScraped, after ten minutes
    interval: 1m
    input_series:
      - { series: 'up{job="scribe",instance="a"}', values: 1x10 }
      - { series: 'scribe_cluster_members{job="scribe",instance="a"}', values: 3x10 }
    alert_rule_test: [{ alertname: ScribeMemberNotScraped, eval_time: 9m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeMemberNotScraped",alertstate="firing"})', eval_time: 10m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNodeNotReady, after five minutes
    interval: 1m
    input_series:
      - { series: 'scribe_ready{job="scribe",instance="a"}', values: 0x5 }
    alert_rule_test: [{ alertname: ScribeNodeNotReady, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNodeNotReady",alertstate="firing"})', eval_time: 5m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeNodeRestarts, not for other programs
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="scribe",instance="a"}', values: 1+1x3 }
      - { series: 'process_start_time_seconds{job="scribe",instance="b"}', values: 1+1x3 }
      - { series: 'scribe_ready{job="scribe",instance="a"}', values: 1x3 }
    alert_rule_test: [{ alertname: ScribeNodeRestarts, eval_time: 2m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeNodeRestarts",alertstate="firing"})', eval_time: 3m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeRequestsFail, not for health checks
    interval: 1m
    input_series:
      - { series: 'scribe_http_requests_total{job="scribe",instance="a",route="put",status="5xx"}', values: 0+2x15 }
      - { series: 'scribe_http_requests_total{job="scribe",instance="a",route="put",status="2xx"}', values: 0+98x15 }
      - { series: 'scribe_http_requests_total{job="scribe",instance="b",route="other",status="5xx"}', values: 0+9x15 }
    alert_rule_test: [{ alertname: ScribeRequestsFail, eval_time: 10m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeRequestsFail",alertstate="firing"})', eval_time: 12m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeDiskFillsUp, three days are too few, five are enough
    interval: 1m
    input_series:
      - { series: 'scribe_disk_free_bytes{job="scribe",instance="a"}', values: 4320-1x70 }
      - { series: 'scribe_disk_free_bytes{job="scribe",instance="b"}', values: 7200-1x70 }
    alert_rule_test: [{ alertname: ScribeDiskFillsUp, eval_time: 59m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeDiskFillsUp",alertstate="firing"})', eval_time: 62m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeDiskDamaged, also for damage found at the start
    interval: 1m
    input_series:
      - { series: 'scribe_damaged_segments_total{job="scribe",instance="a"}', values: _ 1 }
    alert_rule_test: [{ alertname: ScribeDiskDamaged, eval_time: 0m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeDiskDamaged",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeDiskSlow, not for a fast or an idle disk
    interval: 1m
    input_series:
      - { series: 'scribe_log_sync_microseconds_total{job="scribe",instance="a"}', values: 0+4000000x20 }
      - { series: 'scribe_log_syncs_total{job="scribe",instance="a"}', values: 0+10x20 }
      - { series: 'scribe_log_sync_microseconds_total{job="scribe",instance="b"}', values: 0+4000000x20 }
      - { series: 'scribe_log_syncs_total{job="scribe",instance="b"}', values: 0+1000x20 }
      - { series: 'scribe_log_sync_microseconds_total{job="scribe",instance="c"}', values: 9x20 }
      - { series: 'scribe_log_syncs_total{job="scribe",instance="c"}', values: 1x20 }
    alert_rule_test: [{ alertname: ScribeDiskSlow, eval_time: 14m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeDiskSlow",alertstate="firing"})', eval_time: 18m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeCannotSign, not for one failure
    interval: 1m
    input_series:
      - { series: 'scribe_can{job="scribe",instance="a",what="sign"}', values: 0x9 }
    alert_rule_test: [{ alertname: ScribeCannotSign, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeCannotSign",alertstate="firing"})', eval_time: 6m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveFailing, not for a short outage
    interval: 1m
    input_series:
      - { series: 'scribe_can{job="scribe",instance="a",what="archive"}', values: 0x40 }
    alert_rule_test: [{ alertname: ScribeArchiveFailing, eval_time: 29m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeArchiveFailing",alertstate="firing"})', eval_time: 31m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveBehind, after a quarter of an hour
    interval: 1m
    input_series:
      - { series: 'scribe_archive_behind_seconds{job="scribe",instance="a"}', values: 0+60x20 }
    alert_rule_test: [{ alertname: ScribeArchiveBehind, eval_time: 15m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeArchiveBehind",alertstate="firing"})', eval_time: 16m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeArchiveBehind ignores a node that is cut off
    interval: 1m
    input_series:
      - { series: 'scribe_archive_behind_seconds{job="scribe",instance="a"}', values: 0+60x20 }
      - { series: 'scribe_can{job="scribe",instance="a",what="commit"}', values: 0x20 }
      - { series: 'scribe_archive_behind_seconds{job="scribe",instance="b"}', values: 0x20 }
    alert_rule_test: [{ alertname: ScribeArchiveBehind, eval_time: 20m }]
  - name: ScribeErasurePending, after a day
    interval: 1m
    input_series:
      - { series: 'scribe_erasure_pending_seconds{job="scribe",instance="a"}', values: 86100+60x15 }
      - { series: 'scribe_erasure_pending_seconds{job="scribe",instance="b"}', values: 86100+60x15 }
    alert_rule_test: [{ alertname: ScribeErasurePending, eval_time: 10m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeErasurePending",alertstate="firing"})', eval_time: 11m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeErasurePending, later by `erase_interval`
    interval: 1m
    input_series:
      - { series: 'scribe_erasure_pending_seconds{job="scribe",instance="a"}', values: 86100+60x25 }
      - { series: 'scribe_erasure_interval_seconds{job="scribe",instance="a"}', values: 600x25 }
    alert_rule_test: [{ alertname: ScribeErasurePending, eval_time: 20m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeErasurePending",alertstate="firing"})', eval_time: 21m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeErasureRequestWaits, after three days
    interval: 1m
    input_series:
      - { series: 'scribe_erasure_request_waiting_seconds{job="scribe",instance="a"}', values: 258900+60x15 }
    alert_rule_test: [{ alertname: ScribeErasureRequestWaits, eval_time: 10m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeErasureRequestWaits",alertstate="firing"})', eval_time: 11m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeErasureOrderOpen, once for a cluster
    interval: 1m
    input_series:
      - { series: 'scribe_erasure_open_orders{job="scribe",instance="a"}', values: 0x5 2x10 }
      - { series: 'scribe_erasure_open_orders{job="scribe",instance="b"}', values: 0x6 2x9 }
    alert_rule_test: [{ alertname: ScribeErasureOrderOpen, eval_time: 10m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeErasureOrderOpen",alertstate="firing"})', eval_time: 11m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeRetentionStopped, after a day, also across a change of leader
    interval: 1m
    input_series:
      - { series: 'scribe_retention_stopped{job="scribe",instance="a"}', values: 1x700 0x740 }
      - { series: 'scribe_retention_stopped{job="scribe",instance="b"}', values: 0x700 1x740 }
    alert_rule_test: [{ alertname: ScribeRetentionStopped, eval_time: 1439m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeRetentionStopped",alertstate="firing"})', eval_time: 1440m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeWitnessFailing, not on a former leader
    interval: 1m
    input_series:
      - { series: 'scribe_outside_witness_failing{job="scribe",instance="a"}', values: 1x30 }
      - { series: 'scribe_outside_witness_failing{job="scribe",instance="b"}', values: 1x30 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="a"}', values: 1x30 }
    alert_rule_test: [{ alertname: ScribeWitnessFailing, eval_time: 29m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeWitnessFailing",alertstate="firing"})', eval_time: 30m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeSignerListOutdated, once for a cluster
    interval: 1m
    input_series:
      - { series: 'scribe_signer_list_outdated{job="scribe",instance="a"}', values: 1x30 }
      - { series: 'scribe_signer_list_outdated{job="scribe",instance="b"}', values: 1x30 }
      - { series: 'scribe_raft_is_leader{job="scribe",instance="a"}', values: 1x30 }
    alert_rule_test: [{ alertname: ScribeSignerListOutdated, eval_time: 29m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeSignerListOutdated",alertstate="firing"})', eval_time: 30m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeClockWrong, also for a slow clock
    interval: 1m
    input_series:
      - { series: 'scribe_clock_ahead_seconds{job="scribe",instance="a"}', values: -11x5 }
      - { series: 'scribe_clock_ahead_seconds{job="scribe",instance="b"}', values: 10x5 }
    alert_rule_test: [{ alertname: ScribeClockWrong, eval_time: 4m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeClockWrong",alertstate="firing"})', eval_time: 5m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeCertificateExpires, 14 days before
    interval: 1m
    input_series:
      - { series: 'scribe_certificate_expires_timestamp_seconds{job="scribe",instance="a"}', values: 1209690x2 }
    alert_rule_test: [{ alertname: ScribeCertificateExpires, eval_time: 1m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeCertificateExpires",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeLedgerNearsItsLimit, at 100,000 segments
    interval: 1m
    input_series:
      - { series: 'scribe_sealed_segments{job="scribe",instance="a"}', values: 99999 99999 100000 }
    alert_rule_test: [{ alertname: ScribeLedgerNearsItsLimit, eval_time: 1m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeLedgerNearsItsLimit",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeTokenExpires, 7 days before; not after the end, and not for tokens that a timer replaces
    interval: 1m
    input_series:
      - { series: 'scribe_token_expires_timestamp_seconds{job="scribe",instance="a",principal="p3"}', values: 604890x2 }
      - { series: 'scribe_token_expires_timestamp_seconds{job="scribe",instance="b",principal="p3"}', values: 604890x2 }
      - { series: 'scribe_token_expires_timestamp_seconds{job="scribe",instance="a",principal="p4"}', values: 0x2 }
      - { series: 'scribe_token_expires_timestamp_seconds{job="scribe",instance="a",principal="p5"}', values: 3600+60x2 }
    alert_rule_test: [{ alertname: ScribeTokenExpires, eval_time: 1m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeTokenExpires",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: Other services are no nodes, whatever their names; a node that was seen once is one
    interval: 1m
    input_series:
      - { series: 'up{job="subscriber",instance="a"}', values: 1x10 0x10 }
      - { series: 'up{job="transcribe-api",instance="a"}', values: 0x20 }
      - { series: 'up{job="scribe-exporter",instance="a"}', values: 1x20 }
      - { series: 'up{job="scribe-witness",instance="a"}', values: 0x20 }
      - { series: 'up{job="scribeledger",instance="a"}', values: 1 0x20 }
      - { series: 'scribe_ready{job="scribeledger",instance="a"}', values: 1 stale }
    promql_expr_test:
      - { expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 9m, exp_samples: [{ value: 2, labels: '{job="scribeledger"}' }] }
      - { expr: 'count by (job) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{ value: 2, labels: '{job="scribeledger"}' }] }
  - name: ScribeEventsRefused, from the first refusal and for an hour
    interval: 1m
    input_series: [{ series: 'scribe_stream_requests_refused_total{job="scribe",instance="a",status="413"}', values: 0x2 1x70 }]
    alert_rule_test: [{ alertname: ScribeEventsRefused, eval_time: 2m }, { alertname: ScribeEventsRefused, eval_time: 70m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeEventsRefused",alertstate="firing"})', eval_time: 4m, exp_samples: [{ value: 1, labels: '{}' }] }]
