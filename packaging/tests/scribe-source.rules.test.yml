# `promtool test rules`: each alert of a source is silent before its time, and fires after it.
rule_files: [../monitoring/scribe-source.rules.yml]
tests:
  - name: ScribeSourceLags, if it is behind or has ended
    interval: 1m
    input_series:
      - { series: 'scribe_source_lag_seconds{job="s",source="behind"}', values: 0+60x20 }
      - { series: 'scribe_source_lag_seconds{job="s",source="ended"}', values: 1 1 1 1 1 stale }
      - { series: 'scribe_source_lag_seconds{job="s",source="fine"}', values: 1x20 }
    alert_rule_test: [{ alertname: ScribeSourceLags, eval_time: 9m }]
    promql_expr_test:
      - expr: 'count by (source) (ALERTS{alertname="ScribeSourceLags",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{ value: 1, labels: '{source="behind"}' }, { value: 1, labels: '{source="ended"}' }]
  - name: ScribeSourceHoldsFiles, after half an hour
    interval: 1m
    input_series:
      - { series: 'scribe_source_held_files{job="s",source="web1"}', values: 1x40 }
      - { series: 'scribe_source_incomplete_files{job="s",source="web1"}', values: 0x40 }
    alert_rule_test: [{ alertname: ScribeSourceHoldsFiles, eval_time: 29m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeSourceHoldsFiles",alertstate="firing"})', eval_time: 31m, exp_samples: [{ value: 1, labels: '{}' }] }]
  - name: ScribeSourceGap, for an hour, also if the first scrape has it
    interval: 1m
    input_series:
      - { series: 'scribe_source_gaps_total{job="s",source="web1"}', values: 1x70 }
    alert_rule_test: [{ alertname: ScribeSourceGap, eval_time: 62m }]
    promql_expr_test: [{ expr: 'count(ALERTS{alertname="ScribeSourceGap",alertstate="firing"})', eval_time: 1m, exp_samples: [{ value: 1, labels: '{}' }] }]
