# shellcheck shell=bash disable=SC2016
scribe serve
database
psql -v ON_ERROR_STOP=1 <<'SQL'
CREATE TABLE orders (id int PRIMARY KEY);
CREATE TABLE payments (id int PRIMARY KEY, customer int, amount numeric, paid timestamptz);
CREATE TABLE customers (id int PRIMARY KEY);
CREATE TABLE django_session (key text PRIMARY KEY);
CREATE TABLE auth_user (id int PRIMARY KEY, password text);
INSERT INTO payments VALUES (4, 17, 10.50, '2026-03-05 09:00:00+00');
INSERT INTO customers VALUES (17);
SQL
# The page shows a row that differs. tests/interop/postgres has such cases.
@replace 'shop/public.payments/4   differs in amount\n5,199 rows as of 0/210F7A0: 1 differs;' '… 0 differ;'
@type 'scribe postgres follow'
@type --exclude-table
@type 'scribe get'
@prints 10.50
@save pg_logical_emit_message change.sql
psql -v ON_ERROR_STOP=1 -f change.sql
eventually scribe get shop/public.customers/17
scribe postgres compare "$DSN" --name shop
@replace 2026-03-10T23:59:59Z '"$(date -u +%FT%T.%3NZ)"'
@type 'scribe postgres history'
@prints user-1042
psql -c 'DELETE FROM payments; DELETE FROM customers'
scribe postgres compare "$DSN" --name shop
@type 'scribe forget'
@replace 'scribe postgres compare "$DSN" --name shop --give-up' 'psql -c "DROP TABLE orders"; scribe postgres compare "$DSN" --name shop --give-up'
@type --give-up
