# Alerts for `scribe postgres follow --metrics-addr` (docs/monitoring.md).
groups:
  - name: scribe-postgres
    rules:
      - alert: ScribePostgresNotFollowing
        # Also a follower that has ended within the last week, and so has no metrics.
        expr: >-
          max by (job, name) (last_over_time(scribe_postgres_following[7d]))
          unless on (job, name) scribe_postgres_following == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No follower reads the database, so its WAL piles up.
          description: "The follower {{ $labels.name }} has ended, or cannot reach the database or the ledger."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresnotfollowing
      - alert: ScribePostgresLags
        expr: scribe_postgres_lag_seconds > 5 * 60 and scribe_postgres_following == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The ledger is more than five minutes behind the database.
          description: "The follower {{ $labels.name }} lags by {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgreslags
      - alert: ScribePostgresFinding
        expr: scribe_postgres_hidden_change > 0
        labels: { severity: critical }
        annotations:
          summary: Someone may have changed the database behind the ledger's back.
          description: "The follower {{ $labels.name }} has recorded a finding."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresfinding
      - alert: ScribePostgresDiffers
        expr: scribe_postgres_differing_rows > 0 unless scribe_postgres_differing_rows == scribe_postgres_dropped_rows
        labels: { severity: critical }
        annotations:
          summary: The tables differ from the ledger.
          description: "In the last comparison of {{ $labels.name }}, {{ $value }} rows differed."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresdiffers
      - alert: ScribePostgresNeedsDecision
        # A comparison from a timer must not end the alert before a person has seen it.
        expr: >-
          scribe_postgres_dropped_rows > 0
          or ((scribe_postgres_new_findings > 0 or delta(scribe_postgres_findings_total[1h]) > 0)
            and scribe_postgres_hidden_change == 0)
        labels: { severity: warning }
        annotations:
          summary: Work on the database needs an operator's decision.
          description: "The follower {{ $labels.name }} has recorded a new start, a dropped table or the like."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresneedsdecision
      - alert: ScribePostgresUnfollowed
        # A deployment has this long to run `setup` after its migrations.
        expr: scribe_postgres_unfollowed_names > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: A table that is expected does not reach the ledger.
          description: "The follower {{ $labels.name }} lacks {{ $value }} tables or columns."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresunfollowed
      - alert: ScribePostgresKeepsWal
        # Keep this well below max_slot_wal_keep_size, and below the free space for WAL.
        expr: scribe_postgres_kept_bytes > 4 * 1024 ^ 3
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The slot keeps more than 4 GiB of WAL on the database's disk.
          description: "The slot of {{ $labels.name }} keeps {{ $value | humanize1024 }}B."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgreskeepswal
      - alert: ScribePostgresNotCompared
        expr: scribe_postgres_compared_age_seconds > 2 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: No comparison was recorded for two days.
          description: "The last comparison of {{ $labels.name }} is {{ $value | humanizeDuration }} old."
          runbook_url: https://github.com/scribe-ledger/scribe-ledger/blob/main/docs/monitoring.md#scribepostgresnotcompared
