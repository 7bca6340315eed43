# Programs that tests/interop/run and tests/clients/run need, installed if they are missing. To be sourced, with $work a directory.
#
# Caches are outside the tree (INTEROP_CACHE, default ~/.cache/scribe-interop).
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=scripts/usage.sh
. "$root/scripts/usage.sh"
cache=${INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/scribe-interop}
export no_proxy=127.0.0.1 NO_PROXY=127.0.0.1
# Python finds tests/rig there.
export PYTHONPATH=$root/tests
mkdir -p "$cache"

say() { printf -- '--- %s\n' "$*" >&2; }
fail() {
  printf 'error: %s\n' "$*" >&2
  exit 1
}
skips=()
skip() {
  if [[ -n ${CI:-}${INTEROP_STRICT:-} ]]; then fail "$*: this may not be skipped here"; fi
  printf '\n!!! SKIPPED: %s\n\n' "$*" >&2
  skips+=("$*")
}

# unskipped COMMAND...: runs `pytest`, `node --test --test-reporter=tap` or `go test -v`, and tells `skip` what that skipped.
unskipped() {
  local found
  "$@" | tee "$work/tests.log" || return
  found=$(grep -E '^ *--- SKIP: |^ *ok .* # SKIP|(^|[ =])[0-9]+ skipped.* in [0-9.]+s' "$work/tests.log") || return 0
  skip "$found"
}

# locked NAME COMMAND...: scripts run side by side, but only one at a time runs a command under this name.
# The command does not inherit the lock: a service that apt starts would keep it.
locked() { { flock 9 && "${@:2}" 9>&-; } 9>"$cache/$1.lock"; }

# once DIR COMMAND...: lets the command make this directory, unless a script has done so.
once() { locked "${1##*/}" make_if_missing "$@"; }
make_if_missing() {
  if [[ -e $1/complete ]]; then return; fi
  say "installing into $1"
  rm -rf -- "$1" && "${@:2}" && touch "$1/complete"
}

# packages NAME...: installs Debian packages; fails if that cannot be.
updated=
packages() { locked apt apt_install "$@"; }
apt_install() {
  local sudo=()
  if [[ $(id -u) -ne 0 ]]; then
    sudo -n true 2>/dev/null || return 1
    sudo=(sudo -n)
  fi
  command -v apt-get >/dev/null || return 1
  say "installing $*"
  if [[ -z $updated ]]; then
    "${sudo[@]}" apt-get update -qq || return 1
    updated=yes
  fi
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >"$work/apt.log" 2>&1 ||
    { tail -n 5 "$work/apt.log" >&2; return 1; }
}

# Python with a virtual environment: everything else is driven by it.
if ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
  packages python3 python3-venv || fail "python3 with venv is missing and cannot be installed"
fi
# pip_install DIR ARGUMENT...: adds packages to this virtual environment.
pip_install() { locked "pip-${1##*/}" "$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"; }
new_venv() { python3 -m venv "$1" && pip_install "$@"; }
# find_venv DIR ARGUMENT...: a virtual environment with these packages.
find_venv() { once "$1" new_venv "$@" || fail "Python packages cannot be installed: ${*:2}"; }
wanted=$(cat "$root/tests/interop/python/requirements.txt" <(python3 --version) | sha256sum | cut -c1-16)
venv=$cache/venv-$wanted
find_venv "$venv" -r "$root/tests/interop/python/requirements.txt"
python() { "$venv/bin/python" -B "$@"; }

# forge_evidence FILE: writes a thousand files of the forger for `tests/interop/differ --forged FILE`.
forge_evidence() {
  (cd "$root" && SCRIBE_FORGE_EXPORT=$1 SCRIBE_FORGE_CASES=${SCRIBE_FORGE_CASES:-50000} \
    cargo test --quiet --locked --workspace --test proof -- --exact forge::evidence >&2)
  [[ -s $1 ]] || fail "the forger wrote no file"
}

# find_node: sets $node and $npm, or skips.
find_node() {
  node='' npm=''
  node_fits() { "$1" -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; }
  if command -v node >/dev/null && command -v npm >/dev/null && node_fits node; then
    node=$(command -v node) npm=$(command -v npm)
  elif conda_create "$cache/node-26" 'nodejs>=26' && node_fits "$cache/node-26/bin/node"; then
    # npm finds node on the PATH.
    export PATH=$cache/node-26/bin:$PATH
    node=$cache/node-26/bin/node npm=$cache/node-26/bin/npm
  else
    skip "no JavaScript runs: there is no Node.js 26 or later, and no conda to install it"
  fi
}

# find_chromium: sets $chromium and $chromedriver, or skips.
find_chromium() {
  if ! find_browser && { ! packages chromium chromium-driver fonts-dejavu-core || ! find_browser; }; then
    skip "no web page was tested: the Debian packages chromium and chromium-driver cannot be installed"
    chromium=
  fi
}
find_browser() {
  local name
  chromium='' chromedriver=''
  for name in chromium chromium-browser google-chrome; do
    if command -v "$name" >/dev/null; then chromium=$(command -v "$name") && break; fi
  done
  chromedriver=$(command -v chromedriver || ls "${CHROMEWEBDRIVER:-/nonexistent}/chromedriver" 2>/dev/null || true)
  [[ -n $chromium && -n $chromedriver ]]
}

# conda_create DIR NAME...: installs programs into DIR/bin, if there is a conda.
conda_create() {
  # GitHub's machines name their conda in $CONDA.
  local conda
  conda=$(command -v micromamba || command -v conda || ls "${CONDA:-/nonexistent}/bin/conda" 2>/dev/null || true)
  if [[ -n $conda ]]; then
    locked conda make_if_missing "$1" "$conda" create -y -q -p "$1" -c conda-forge "${@:2}" >"$work/conda.log" 2>&1 ||
      tail -n 5 "$work/conda.log" >&2
  fi
}

# find_crate NAME VERSION: puts this version of a Rust program on the PATH. conda-forge's build saves minutes of compiling.
find_crate() { locked "$1" install_crate "$@"; }
install_crate() {
  local place=$cache/$1-$2
  export PATH=$place/bin:$PATH
  crate_fits() { [[ $("$1" --version 2>/dev/null) == *" $2" ]]; }
  if crate_fits "$@"; then return; fi
  say "installing $1 $2"
  rm -rf -- "$place"
  conda_create "$place" "$1=$2"
  hash -r
  crate_fits "$@" || cargo install --locked --root "$place" "$1@$2" || fail "$1 $2 cannot be installed"
}

# find_stores: sets $weed (SeaweedFS, an S3 server) and $rclone (one that cannot hold an archive), or skips.
find_stores() {
  local stores=$cache/stores
  if ! command -v weed rclone >/dev/null && [[ ! -x $stores/bin/weed ]]; then
    say "installing SeaweedFS and rclone"
    conda_create "$stores" seaweedfs rclone
  fi
  weed=$(PATH=$stores/bin:$PATH command -v weed || true)
  rclone=$(PATH=$stores/bin:$PATH command -v rclone || true)
  if [[ -z $weed || -z $rclone ]]; then
    skip "no archive was lost and restored: there is no SeaweedFS (\`weed\`) and rclone, and no conda to install them"
  fi
}

# need_prometheus: unpacks it into the cache, because an installed Prometheus would start as a service.
need_prometheus() { locked prometheus unpack_prometheus; }
unpack_prometheus() {
  export PATH=$PATH:$cache/prometheus/usr/bin
  if command -v prometheus >/dev/null && command -v promtool >/dev/null; then return; fi
  say "fetching Prometheus"
  # Without names, this only fetches the package lists.
  packages 2>/dev/null || true
  # Newer distributions have promtool in a package of its own.
  (cd "$work" && locked apt apt-get download -qq prometheus && { locked apt apt-get download -qq promtool 2>/dev/null || true; })
  for package in "$work"/prom*.deb; do dpkg-deb --extract "$package" "$cache/prometheus"; done
}

# find_nginx: puts nginx on the PATH. The package is only unpacked, because installing it would start a service.
find_nginx() {
  export PATH=$PATH:/usr/sbin:$cache/nginx/usr/sbin
  command -v nginx >/dev/null || once "$cache/nginx" unpack_nginx || fail "nginx is missing; hint: apt-get install nginx"
}
unpack_nginx() {
  packages libpcre2-8-0 && (cd "$work" && locked apt apt-get download -qq nginx) &&
    dpkg-deb --extract "$work"/nginx_*.deb "$cache/nginx"
}

# find_scribe [FILE]: sets $scribe to this program, or builds it.
find_scribe() {
  if [[ $# -ge 1 ]]; then
    scribe=$(realpath -- "$1")
  else
    # With the features of the tests, so that nothing is compiled twice.
    (cd "$root" && cargo test --locked --workspace --no-run)
    scribe=$(realpath -- "${CARGO_TARGET_DIR:-$root/target}/debug/scribe")
  fi
  [[ -x $scribe ]] || fail "\`$scribe\` is not a program; build it first"
}
