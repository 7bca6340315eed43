# shellcheck shell=bash
# What each scene can use. scripts/readme-walk says what a scene is.

running=()

# The page gives a server a terminal of its own. Here it runs as a job, and the next command waits until it works.
scribe() {
  local works log=scribe-$RANDOM.log
  case $* in
    serve* | witness*) works='^  URL' ;;
    monitor*) works=checkpoint ;;
    forward*) works=forwarded ;;
    'postgres follow'*) works=follow ;;
    *) command scribe "$@"; return ;;
  esac
  : >"$log"
  env scribe "$@" &>"$log" &
  running+=($!)
  until grep -q "$works" "$log"; do
    kill -0 $! || return
    sleep 0.05
  done
  if [[ $1 == forward ]]; then cat "$log"; fi
}

# stop [PID...]: stops these servers, or all.
stop() {
  local pid
  if [[ $# -eq 0 ]]; then set -- "${running[@]}"; fi
  for pid; do
    if kill "$pid" 2>/dev/null; then wait "$pid" || true; fi
  done
}

# eventually COMMAND...: repeats it until it succeeds. The walk has the timeout.
eventually() {
  until "$@" &>/dev/null; do sleep 0.1; done
}

# addresses IP...: the walk's network gets these, too.
addresses() {
  local address
  for address; do ip address add "$address/32" dev lo; done
}

# A node with two events of March 2026 in the given stream.
node_with_events() {
  scribe serve
  printf '%s\n' '{"user":"Ann Lee","action":"refund","at":"2026-03-05T09:00:00Z"}' \
    '{"user":"ann","action":"login","at":"2026-03-06T09:00:00Z"}' | scribe append "$1"
  scribe vkey >ledger.vkey
  scribe policy show >policy.txt
}

# PostgreSQL, with the database `shop`. $ADMIN and $DSN are as docs/from-postgresql.md says.
database() {
  local directory owner=(setpriv --reuid postgres --regid postgres --clear-groups)
  directory=$(mktemp -d -p "$SHARED")
  chown postgres "$directory"
  "${owner[@]}" initdb -D "$directory" -U admin -A trust -E UTF8 --no-locale --no-sync >initdb.log
  "${owner[@]}" postgres -D "$directory" -k "$directory" -F -c wal_level=logical -c jit=off &>postgres.log &
  export PGHOST=127.0.0.1 PGUSER=admin PGDATABASE=shop
  eventually createdb shop
  psql -c "CREATE ROLE scribe LOGIN PASSWORD 'secret'"
  export ADMIN=postgresql://admin@127.0.0.1/shop DSN=postgresql://scribe:secret@127.0.0.1/shop
}
