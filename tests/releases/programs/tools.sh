# shellcheck shell=bash
# What `check` and `freeze` need: Python with the client's libraries, Node.js and Go. To be sourced.
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
# shellcheck source=tests/interop/tools.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../interop/tools.sh"
INTEROP_STRICT=1 find_node
python - "$root/clients/python/pyproject.toml" >"$work/requirements.txt" <<'PYTHON'
import sys, tomllib
project = tomllib.load(open(sys.argv[1], "rb"))["project"]
print(*project["dependencies"], *project["optional-dependencies"]["arrow"], sep="\n")
PYTHON
pip_install "$venv" --no-compile -r "$work/requirements.txt" ||
  fail "the Python client's libraries cannot be installed; hint: clients/python/pyproject.toml"
export PATH=${node%/*}:$venv/bin:$PATH
export GOCACHE=$cache/go-build GOFLAGS=-mod=mod GOPROXY=off GOTOOLCHAIN=local GOWORK=off CGO_ENABLED=0

# find_nginx: puts nginx on the PATH. The package is only unpacked, because installing it would start a service.
find_nginx() {
  export PATH=$PATH:/usr/sbin:$cache/nginx/usr/sbin
  command -v nginx >/dev/null || once "$cache/nginx" unpack_nginx || fail "nginx is missing; hint: apt-get install nginx"
}
unpack_nginx() {
  packages libpcre2-8-0 && (cd "$work" && locked apt apt-get download -qq nginx) &&
    dpkg-deb --extract "$work"/nginx_*.deb "$cache/nginx"
}
