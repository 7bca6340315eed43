# `promtool test rules`: each alert of a follower is silent before its time, and fires after it.
rule_files: [../monitoring/scribe-postgres.rules.yml]
tests:
  - name: ScribePostgresNotFollowing, if it waits or has ended; not after it has moved to another machine
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_following{job="f",instance="a",name="waits"}', values: 1 0x10 }
      - { series: 'scribe_postgres_following{job="f",instance="b",name="ended"}', values: 1 stale }
      - { series: 'scribe_postgres_following{job="f",instance="c",name="moved"}', values: 1 stale }
      - { series: 'scribe_postgres_following{job="f",instance="d",name="moved"}', values: _ 1x10 }
    alert_rule_test: [{ alertname: ScribePostgresNotFollowing, eval_time: 5m }]
    promql_expr_test:
      - expr: 'count by (name) (ALERTS{alertname="ScribePostgresNotFollowing",alertstate="firing"})'
        eval_time: 7m
        exp_samples: [{ value: 1, labels: '{name="waits"}' }, { value: 1, labels: '{name="ended"}' }]
  - name: ScribePostgresLags, after ten minutes
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_following{job="f",name="shop"}', values: 1x20 }
      - { series: 'scribe_postgres_lag_seconds{job="f",name="shop"}', values: 0+60x20 }
    alert_rule_test: [{ alertname: ScribePostgresLags, eval_time: 15m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePostgresLags",alertstate="firing"})', eval_time: 16m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribePostgresFinding, only for a hidden change
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_new_findings{job="f",name="migrated"}', values: 0x5 1x5 }
      - { series: 'scribe_postgres_hidden_change{job="f",name="migrated"}', values: 0x11 }
      - { series: 'scribe_postgres_hidden_change{job="f",name="hidden"}', values: 0x5 1x5 }
    alert_rule_test: [{ alertname: ScribePostgresFinding, eval_time: 5m }]
    promql_expr_test:
      - { expr: 'count by (name) (ALERTS{alertname="ScribePostgresFinding",alertstate="firing"})', eval_time: 8m, exp_samples: [{ value: 1, labels: '{name="hidden"}' }] }
  - name: ScribePostgresDiffers, at once
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_differing_rows{job="f",name="shop"}', values: 0 0 1 }
    alert_rule_test: [{ alertname: ScribePostgresDiffers, eval_time: 1m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePostgresDiffers",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribePostgresNeedsDecision, and no critical alert, unless a change may be hidden
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_new_findings{job="f",name="restored"}', values: 0 0 1 }
      - { series: 'scribe_postgres_hidden_change{job="f",name="restored"}', values: 0 0 0 }
      - { series: 'scribe_postgres_differing_rows{job="f",name="dropped"}', values: 0 0 5 }
      - { series: 'scribe_postgres_dropped_rows{job="f",name="dropped"}', values: 0 0 5 }
      - { series: 'scribe_postgres_new_findings{job="f",name="hidden"}', values: 0 0 1 }
      - { series: 'scribe_postgres_hidden_change{job="f",name="hidden"}', values: 0 0 1 }
    alert_rule_test: [{ alertname: ScribePostgresNeedsDecision, eval_time: 1m }]
    promql_expr_test:
      - expr: 'count by (alertname, name) (ALERTS)'
        eval_time: 2m
        exp_samples:
          - { value: 1, labels: '{alertname="ScribePostgresNeedsDecision",name="restored"}' }
          - { value: 1, labels: '{alertname="ScribePostgresNeedsDecision",name="dropped"}' }
          - { value: 1, labels: '{alertname="ScribePostgresFinding",name="hidden"}' }
  - name: ScribePostgresUnfollowed, after 15 minutes
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_unfollowed_names{job="f",name="shop"}', values: 0 1x20 }
    alert_rule_test: [{ alertname: ScribePostgresUnfollowed, eval_time: 15m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePostgresUnfollowed",alertstate="firing"})', eval_time: 16m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribePostgresKeepsWal, after 15 minutes
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_kept_bytes{job="f",name="shop"}', values: 4e9 5e9x20 }
    alert_rule_test: [{ alertname: ScribePostgresKeepsWal, eval_time: 15m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePostgresKeepsWal",alertstate="firing"})', eval_time: 16m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribePostgresNotCompared, after two days
    interval: 1m
    input_series:
      - { series: 'scribe_postgres_compared_age_seconds{job="f",name="shop"}', values: 172740+60x5 }
    alert_rule_test: [{ alertname: ScribePostgresNotCompared, eval_time: 1m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribePostgresNotCompared",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1, labels: '{}' }] }]
