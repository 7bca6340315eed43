# Alerts for `scribe append --source --follow --metrics-addr` (docs/monitoring.md).
groups:
  - name: scribe-source
    rules:
      - alert: ScribeSourceLags
        # Also a sender that has ended within the last week, and so has no metrics.
        expr: >-
          max by (job, source) (last_over_time(scribe_source_lag_seconds[7d]))
          unless on (job, source) scribe_source_lag_seconds < 5 * 60
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: New lines of a log do not reach the ledger.
          description: "The source {{ $labels.source }} has ended, or is more than five minutes behind its files."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribesourcelags
      - alert: ScribeSourceHoldsFiles
        expr: scribe_source_held_files + scribe_source_incomplete_files > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: A source does not send some of its files.
          description: "The source {{ $labels.source }} holds back {{ $value }} files."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribesourceholdsfiles
      - alert: ScribeSourceGap
        # A sender often records its gap at its start, before the first scrape.
        expr: scribe_source_gaps_total > 0 unless scribe_source_gaps_total == scribe_source_gaps_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: Lines of a log may be missing in the ledger.
          description: "The source {{ $labels.source }} has recorded a gap."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribesourcegap
