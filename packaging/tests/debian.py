"""Boots a clean Debian with systemd, and installs, upgrades, removes and purges the package in it."""
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from common import attempt, poll, run

package, system = map(Path, sys.argv[1:])
shutil.copy(package, system / "srv/first.deb")
# The upgrade has the same program under a later version.
unpacked = system.parent / "later"
run("dpkg-deb", "--raw-extract", package, unpacked)
run("sed", "-i", "/^Version:/s/$/+later/", unpacked / "DEBIAN/control")
run("dpkg-deb", "-Znone", "--build", unpacked, system / "srv/later.deb")


def find_systemd():
    assert machine.poll() is None, console.read_text()
    return attempt("pgrep", "--parent", machine.pid, "--exact", "systemd").stdout.strip()


def inside(script):
    return "nsenter", "--all", "--target", systemd, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script


def sh(script):
    return run(*inside(script)).strip()


def apt(arguments):
    said = "".join(re.findall(r"^scribe-ledger: .*\n", sh(f"apt-get --yes {arguments}") + "\n", re.M))
    print(f"$ apt-get {arguments}\n{said}", end="")
    return said


def node_pid():
    return int(sh("systemctl show --value -p MainPID scribe"))


def reads_entry():
    poll("the node reads the entry", lambda: attempt(*inside("scribe get invoices/7")).stdout.strip() == "paid")


def test():
    poll("systemd has booted", lambda: attempt(*inside("systemctl is-active multi-user.target")).returncode == 0)
    assert "enable --now" in apt("install /srv/first.deb") and not node_pid()
    sh("""echo 'origin = "example.com/test"' >> /etc/scribe/scribe.toml; systemctl enable --now scribe""")
    poll("the node takes a write", lambda: attempt(*inside("scribe put invoices/7 paid --wait published")).returncode == 0)
    first, vkey = node_pid(), sh("scribe checkpoint --print vkey")
    assert vkey.startswith("example.com/test") and sh(f"stat -c %U /proc/{first}") == "scribe"
    # The unit hides most of /proc.
    metrics = run("nsenter", "--net", "--target", systemd, "curl", "--silent", "http://127.0.0.1:8001/metrics")
    assert "process_start_time_seconds" in metrics and "process_open_fds" in metrics, metrics
    print("  started as the user scribe, write acknowledged")

    # The manual makes the node's user the owner of its settings, so only the unit's mounts protect them.
    sh("chown scribe /etc/scribe/scribe.toml; setpriv --reuid scribe touch /etc/scribe/scribe.toml")
    as_node = f"nsenter --mount --target {first} setpriv --reuid scribe touch"
    sh(f"{as_node} /var/lib/scribe")
    refused = attempt(*inside(f"{as_node} /etc/scribe/scribe.toml"))
    assert refused.returncode and "Read-only file system" in refused.stderr, refused
    print("  the service cannot change its settings")

    sh("systemctl reload scribe")
    poll("the node reloads", lambda: "certificates were read again" in sh("journalctl -u scribe"))
    assert node_pid() == first
    # Another node holds the port for two starts.
    sh("systemctl stop scribe; systemd-run --unit other --working-directory /srv scribe serve")
    poll("the other node listens", lambda: attempt(*inside("scribe cluster status")).returncode == 0)
    sh("systemctl start scribe")
    poll("systemd tries again", lambda: sh("journalctl -u scribe").count("cannot listen") >= 2)
    sh("systemctl stop other; rm -r /srv/scribe-data /srv/scribe-keys")
    reads_entry()
    first = node_pid()
    print("  reloaded without a restart; started by itself after its port was busy")

    apt("install /srv/later.deb")
    reads_entry()
    assert node_pid() != first
    sh("grep example.com/test /etc/scribe/scribe.toml")
    print(f"  restarted (process {first}, now {node_pid()}), entry and edited settings are there")

    keys = sh("sha256sum /var/lib/scribe-keys/*.key")
    assert "kept" in apt("remove scribe-ledger") and not node_pid()
    assert (system / "etc/scribe/scribe.toml").exists()
    assert "kept" in apt("purge scribe-ledger")
    left = sorted(sh("find / -xdev -name 'scribe*' -prune").split())
    assert left == ["/var/lib/scribe", "/var/lib/scribe-keys"], left
    assert keys == sh("sha256sum /var/lib/scribe-keys/*.key")
    print(f"  left: {' '.join(left)}; the keys are unchanged")

    apt("install /srv/later.deb")
    sh("systemctl enable --now scribe")
    reads_entry()
    assert vkey == sh("scribe checkpoint --print vkey")
    print("  the same ledger goes on, under the same key")
    sh("systemctl stop scribe")
    apt("reinstall /srv/later.deb")
    assert not node_pid()
    print("  a stopped node stays stopped")


boot = ["systemd-nspawn", "--quiet", "--boot", "--private-network", "--register=no", "--console=read-only", "--directory", system]
if not os.path.isdir("/run/systemd/system"):
    boot.append("--keep-unit")
console = system.parent / "console"
with console.open("w") as out, subprocess.Popen(boot, stdin=subprocess.DEVNULL, stdout=out, stderr=out) as machine:
    try:
        systemd = poll("systemd starts", find_systemd)
        test()
    finally:
        machine.terminate()
