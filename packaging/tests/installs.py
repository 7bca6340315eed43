"""Installs wheels, npm packages and archive of a release as a user would, and writes a first entry with each."""
import functools
import http.server
import json
import os
import sys
import tarfile
import threading
import time
from pathlib import Path

from common import attempt, run, serving

dist, work = map(Path, sys.argv[1:])
os.chdir(work)
os.environ["npm_config_cache"] = str(work / "npm-cache")


def refuses(words, *command):
    done = attempt(*command)
    assert done.returncode == 1 and words in done.stderr and "hint:" in done.stderr, done


def wheels(home):
    run(sys.executable, "-m", "venv", "--without-pip", home)
    pip = [sys.executable, "-m", "pip", "--python", home / "bin/python", "install"]
    local = ["--no-index", "--find-links", dist]
    started = time.monotonic()
    # By path: a package of the same name in a registry must not take the place of these.
    run(*pip, "--no-cache-dir", f"{next(dist.glob('scribe_ledger-*.whl'))}[server]", *dist.glob("*manylinux*.whl"))
    with serving(home / "bin/scribe", home) as url:
        run(home / "bin/python", "-c", f"import scribe_ledger; scribe_ledger.connect('{url}', first_use='key').put('a', 'b')")
        print(f"pip: {time.monotonic() - started:.1f} s from install to the first acknowledged and verified write")
    run(*pip[:-1], "uninstall", "--yes", "scribe-ledger", "scribe-ledger-server")
    run(*pip, *local, "scribe-ledger[server]")
    run(home / "bin/scribe", "--version")
    run(*pip[:-1], "download", *local, "--no-deps", "--platform", "macosx_14_0_arm64", "scribe-ledger-server")
    run(*pip, *local, "--force-reinstall", *work.glob("*.whl"))
    refuses("another platform", home / "bin/scribe")


class Registry(http.server.SimpleHTTPRequestHandler):
    """Serves the npm packages of the release."""

    def do_GET(self):
        path = next(dist.glob(f"{self.path[1:]}-[0-9]*.tgz"), None)
        if not path:
            return super().do_GET()
        with tarfile.open(path) as tar:
            manifest = json.load(tar.extractfile("package/package.json"))
        manifest["dist"] = {"tarball": f"http://{self.headers['Host']}/{path.name}"}
        version = manifest["version"]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"name": manifest["name"], "dist-tags": {"latest": version}, "versions": {version: manifest}}).encode())

    def log_message(self, *_):
        pass


def npm(home):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Registry, directory=dist))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    flags = [f"--registry=http://127.0.0.1:{server.server_port}", "--no-audit", "--yes"]
    started = time.monotonic()
    run("npx", *flags, "scribe-ledger", "--version")
    scribe = next(work.glob("npm-cache/_npx/*/node_modules/.bin/scribe"))
    with serving(scribe, home) as url:
        run("npx", *flags, "scribe-ledger", "put", "a", "b", "--server", url)
        print(f"npx: {time.monotonic() - started:.1f} s from install to the first acknowledged write")
        assert attempt(scribe, "get", "absent", "--server", url).returncode == 1
    refuses("another platform", "node", "--import", "data:text/javascript,Object.defineProperty(process,'arch',{value:'s390x'})", scribe)
    run("npm", "install", *flags, "--prefix", home, "--omit=optional", "scribe-ledger")
    run("node", "--input-type=module", "-e", "import { connect } from 'scribe-ledger'", cwd=home)
    refuses("is missing", home / "node_modules/.bin/scribe")


def archive(home):
    run("tar", "-xf", *dist.glob("*.tar.gz"), "--strip-components=1", "-C", home)
    assert (home / "share/man/man1/scribe-serve.1.gz").exists()
    with serving(home / "bin/scribe", home) as url:
        run(home / "bin/scribe", "put", "a", "b", "--server", url)
    print("archive: unpacked, and a write acknowledged")


for test in wheels, npm, archive:
    (work / test.__name__).mkdir()
    test(work / test.__name__)
