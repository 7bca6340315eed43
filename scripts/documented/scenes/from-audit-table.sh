# shellcheck shell=bash
scribe serve
database
psql -v ON_ERROR_STOP=1 <<'SQL'
CREATE EXTENSION hstore;
CREATE SCHEMA audit;
CREATE TABLE audit.logged_actions AS SELECT 1 event_id, 'public' schema_name, 'accounts' table_name, 'clerk' session_user_name,
  now() action_tstamp_tx, now() action_tstamp_stm, now() action_tstamp_clk, 7 transaction_id, 'I' "action",
  'id=>1, eur=>40'::hstore row_data, NULL::hstore changed_fields, false statement_only;
SQL
@type 'scribe convert postgres'
printf '%s\n' entity,entity_id,created_at,actor,row_hash order,7,2026-03-05,ann,9f2c >audit.csv
@type 'scribe convert csv'
