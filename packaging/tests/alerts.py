"""Fires each alert by a real fault in a closed cluster of three, and runs each panel's expression.

Only the durations of the rules are changed. packaging/check gives this script its own network and mounts.
"""
import contextlib
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path

import yaml
from common import PACKAGING, ROOT, attempt, poll, run
from rig import Failed, launch_node

SCRIBE, NODES, MIB = sys.argv[1], (1, 2, 3), 1 << 20
RULES = (PACKAGING / "monitoring/scribe.rules.yml").read_text()
os.environ["no_proxy"] = os.environ["NO_PROXY"] = "*"
os.umask(0o077)
processes, node_settings, fired = {}, {}, set()


def spawn(name, *command, **options):
    log = open(f"{name}.log", "a")
    processes[name] = subprocess.Popen(command, **{"stdout": log, "stderr": log} | options)
    return processes[name]


def kill(*names):
    for name in names:
        processes[name].kill()
        processes[name].wait()


def start(*nodes, archive="archive", keep_certificates=False, wrapper=(), **variables):
    for node in nodes:
        kept = [f"--http-tls-cert=cluster/node-{node}/keys/http.pem", f"--http-tls-key=cluster/node-{node}/keys/http.key"]
        tls = kept if keep_certificates else ["--http-tls-cert=auto"]
        processes[node] = launch_node(
            SCRIBE, ".", "--member", f"--data-dir=disk-{node}/data", f"--key-dir=cluster/node-{node}/keys",
            f"--raft-addr=10.0.0.{node}:9001", f"--http-addr=10.0.0.{node}:8001", *tls,
            f"--archive=file://{os.getcwd()}/{archive}", "--archive-interval=1s", "--scrub-rate=16MiB",
            log=f"{node}.log", variables=node_settings | variables,
            # The firewall knows a node by its group.
            wrapper=[*wrapper, "setpriv", f"--regid={node}", "--clear-groups"])


def operator(*words):
    return SCRIBE, *words, "--server=unix:cluster/node-1/keys/operator.sock"


def settle():
    poll("all members are well", lambda: attempt(*operator("cluster", "status", "--wait=5s")).returncode == 0)


def start_witness(vkey):
    command = [SCRIBE, "witness", "--name=example.com/witness", "--http-addr=127.0.0.1:8101", "--log", vkey]
    return spawn("witness", *command, stdout=subprocess.PIPE, text=True).stdout.readline().strip() + " http://127.0.0.1:8101"


def put(value):
    request = urllib.request.Request("https://10.0.0.1:8001/v1/keys/a", value, {"Authorization": f"Bearer {token}"}, method="PUT")
    # Longer than the node's own deadline: a request that its client abandons does not count as failed.
    return urllib.request.urlopen(request, timeout=20, context=ssl.create_default_context(cafile="scribe-ca.pem")).read()


def keep_writing():
    while True:
        with contextlib.suppress(Exception):
            put(os.urandom(16))
        time.sleep(0.25)


def configure_prometheus(targets, *more):
    """Writes the settings that docs/monitoring.md shows for a closed ledger."""
    settings = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/monitoring.md").read_text(), re.S)[1])
    settings["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    del settings["scrape_configs"][0]["static_configs"][0]["targets"][targets:]
    settings["scrape_configs"][0]["static_configs"][0]["targets"] += more
    Path("prometheus.yml").write_text(yaml.dump(settings))
    if "prometheus" in processes:
        processes["prometheus"].send_signal(signal.SIGHUP)


def query(expression):
    return json.load(urllib.request.urlopen("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(expression)))["data"]["result"]


def firing():
    return {alert["metric"]["alertname"].removeprefix("Scribe") for alert in query('ALERTS{alertstate="firing"}')}


def quiet():
    settle()
    try:
        poll("all alerts end", lambda: not firing())
    except Failed as error:
        sys.exit(f"{error}: {firing()}")


@contextlib.contextmanager
def fault(what, *alerts):
    """The alerts must be silent before the block, and fire after it."""
    poll(f"{alerts} are silent", lambda: not firing() & set(alerts))
    started, seen = time.monotonic(), set()
    yield
    for alert in alerts:
        poll(f"{what}: {alert}", lambda: seen.update(firing()) or alert in seen)
    fired.update(alerts)
    print(f"{what}: {', '.join(alerts)} ({time.monotonic() - started:.0f} s)")


def lead(node):
    poll(f"node {node} leads", lambda: attempt(*operator("cluster", "transfer", str(node))).returncode == 0)


@contextlib.contextmanager
def dropping(*kinds):
    """Drops these packets on their way to a node's port for peers."""
    rules = "".join(f"tcp dport 9001 {packets} drop; " for packets in kinds)
    chain = f"chain out {{ type filter hook output priority 0; {rules}}}"
    run("nft", "-f", "-", input=f"table ip faults {{\n{chain}\n}}\n")
    yield
    run("nft", "delete", "table", "ip", "faults")


def outlast_archive_alerts():
    """Waits until new entries were archived for longer than any shortened alert about the archive takes to fire."""
    poll("an upload", lambda: attempt(*operator("put", "a", "1", "--wait=archived")).returncode == 0)
    size = int(query('scribe_archive_size_leaves{instance="10.0.0.1:8001"}')[0]["value"][1])
    poll("100 more entries", lambda: query(f'scribe_archive_size_leaves{{instance="10.0.0.1:8001"}} > {size + 100}'), 180)


@contextlib.contextmanager
def no_archive_alert(what):
    """No alert about the archive may fire within the block, or while the cluster recovers."""
    started = time.monotonic()
    yield
    quiet()
    seconds = int(time.monotonic() - started)
    found = query(f'max_over_time(ALERTS{{alertname=~"ScribeArchive.*",alertstate="firing"}}[{seconds}s])')
    assert not found, f"{what}: {[alert['metric'] for alert in found]}"
    print(f"{what}: no alert about the archive ({seconds} s)")


def try_put(length):
    with contextlib.suppress(OSError):
        put(os.urandom(length))


def flip_byte(node):
    with min(Path(f"disk-{node}/data/log").glob("0*.seg")).open("r+b") as segment:
        byte = os.pread(segment.fileno(), 1, 20 * MIB)[0]
        os.pwrite(segment.fileno(), bytes([byte ^ 1]), 20 * MIB)


def clock(offset):
    """Variables that shift the wall clock of a process."""
    return {"LD_PRELOAD": run("faketime", "-m", "now", "printenv", "LD_PRELOAD").strip(), "FAKETIME": offset, "DONT_FAKE_MONOTONIC": "1"}


# A killed process under faketime leaves a semaphore named after its id, and the ids repeat in each run.
run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
run("ip", "link", "set", "lo", "up", "mtu", "1500")
run("ip", "address", "add", "10.0.0.1/24", "dev", "lo")
for disk in "disk-1", "disk-2", "disk-3", "archive":
    run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=1g", "tmpfs", disk)
run(SCRIBE, "cluster", "init", "--out=cluster", "--origin=example.com/drill", *(f"--node={n}=10.0.0.{n}:9001,10.0.0.{n}:8001" for n in NODES))
start(*NODES)
vkey = poll("a first checkpoint", lambda: attempt(*operator("checkpoint", "--print=vkey")).stdout.strip())
kill(*NODES)
node_settings["SCRIBE_WITNESS"] = start_witness(vkey)
start(*NODES)
settle()
# ArchiveSettingDiffers compares with the place that the ledger has recorded.
run(*operator("archive", "record"))
Path("scribe.token").write_text(run(SCRIBE, "access", "add", "prometheus", "--status", "--key-dir=cluster/node-1/keys"))
token = run(SCRIBE, "access", "add", "shop", "--write-all", "--key-dir=cluster/node-1/keys").strip()
Path("scribe-ca.pem").write_text("".join(path.read_text() for path in Path("cluster").glob("*/keys/http-ca.pem")))
# Enough to seal a segment.
for _ in range(18):
    poll("a large write", lambda: put(os.urandom(4 * MIB)))
threading.Thread(target=keep_writing, daemon=True).start()

print("durations are shortened: `for` to 3 s, ranges to 15 s, the disk's four days to 60 s, the archive's ten minutes and an erasure's day to 5 s")
short = re.sub(r"\[\d+[mh]\]", "[15s]", re.sub(r"for: \w+", "for: 3s", RULES))
# A follower asks the leader about the archive every 5 s, so its lag must be allowed to last longer than that.
short = short.replace(", 4 * 86400", ", 60").replace("> 10 * 60\n        for: 3s", "> 5\n        for: 10s").replace("> 10 * 60", "> 5")
Path("scribe.rules.yml").write_text(short.replace("= 24 * 3600", "= 5").replace("> 24 * 3600", "> 5"))
configure_prometheus(3)
spawn("prometheus", "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address=127.0.0.1:9090")
poll("Prometheus scrapes three nodes", lambda: query("sum(up) == 3"))
quiet()

panels = json.loads((PACKAGING / "monitoring/scribe.dashboard.json").read_text())["panels"]
expressions = [target["expr"] for panel in panels for target in panel.get("targets", [])]
for expression in expressions:
    expression = expression.replace("$job", "scribe").replace("$instance", ".*").replace("$__rate_interval", "15s")
    # A default value would hide a wrong name.
    poll(expression, lambda: any(sample["value"][1] != "NaN" for sample in query(expression.replace(" or vector(0)", ""))))
print(f"a healthy cluster: no alert fires, and all {len(expressions)} panels have data")

with fault("a shipper has no token", "EventsRefused"):
    attempt(SCRIBE, "append", "audit", "/dev/null", "--server=https://10.0.0.1:8001", "--cacert=scribe-ca.pem")
with fault("one node killed", "NodeDown"):
    kill(3)
with fault("a second node killed", "NoLeader", "NodeNotReady"):
    kill(2)
start(2, 3)
quiet()

with fault("one node killed again and again", "NodeRestarts"):
    for _ in range(4):
        kill(3)
        now = time.time()
        start(3)
        poll("Prometheus sees the start", lambda: query(f'timestamp(scribe_ready{{instance="10.0.0.3:8001"}}) > {now + 1}'))
with fault("one clock is a minute fast", "ClockWrong"):
    kill(3)
    start(3, **clock("+60"))
with fault("one node has another archive", "ArchiveSettingDiffers"):
    kill(3)
    start(3, archive="elsewhere")
with fault("one node lost the record of what it signed", "NodeNotReady"):
    kill(3)
    os.rename("cluster/node-3/keys/last-signed", "last-signed")
    start(3)
kill(3)
os.rename("last-signed", "cluster/node-3/keys/last-signed")
start(3)
with fault("a certificate was made 725 days ago", "CertificateExpires"):
    run(SCRIBE, "cluster", "renew", "--key-dir=cluster/node-2/keys", env=os.environ | clock("-725d"))
    processes[2].send_signal(signal.SIGHUP)
run(SCRIBE, "cluster", "renew", "--key-dir=cluster/node-2/keys")
processes[2].send_signal(signal.SIGHUP)
with fault("a token ends tomorrow", "TokenExpires"):
    run(SCRIBE, "access", "add", "guest", "--status", "--expires=1d", "--key-dir=cluster/node-1/keys")
run(SCRIBE, "access", "revoke", "guest", "--key-dir=cluster/node-1/keys")
run(*operator("put", "old/1", "value"))
run(*operator("retention", "set", "old/", "--after=1d", "--yes"))
with fault("a hold ends that kept a value from an order", "ErasureOrderOpen"):
    run(*operator("put", "invoice", "value"))
    hold = attempt(*operator("hold", "add", "invoice")).stdout.split()[0]
    run(*operator("forget", "T-16", "--key", "invoice", "--yes"))
    run(*operator("hold", "end", hold))
run(*operator("erasure", "cancel", "T-16"))
with fault("an erasure while a node is down", "ErasurePending"):
    run(*operator("put", "secret", "value"))
    kill(3)
    poll("the erasure", lambda: attempt(*operator("erase", "secret", "--yes")).returncode == 0)
start(3)
with fault("the witness killed", "WitnessFailing"):
    kill("witness")
start_witness(vkey)
quiet()

lead(1)
with dropping("ip daddr 10.0.0.3 meta length > 1000"), fault("long packets to one follower are lost", "NodeNotReady"):
    try_put(20_000)
quiet()
lead(1)
with dropping("meta skgid 1 meta length > 1000"), fault("the leader's long packets are lost", "NodeNotReady"):
    try_put(20_000)
quiet()
lead(2)
with dropping("meta skgid 1 limit rate over 250 kbytes/second"), fault("a large write meets a slow link", "RequestsFail"):
    try_put(4 * MIB)
quiet()
for what, leader in ("the leader is cut off", 3), ("a follower is cut off", 1):
    lead(leader)
    with no_archive_alert(what), dropping("ip daddr 10.0.0.3", "meta skgid 3"):
        outlast_archive_alerts()
lead(3)
with no_archive_alert("the leader is paused"):
    try_put(16)
    processes[3].send_signal(signal.SIGSTOP)
    outlast_archive_alerts()
    processes[3].send_signal(signal.SIGCONT)
    outlast_archive_alerts()
with no_archive_alert("a node is removed, and keeps running"):
    Path("join.token").write_text(run(*operator("cluster", "token")))
    processes[4] = launch_node(
        SCRIBE, ".", "--join=join.token", "--learner", "--data-dir=node-4/data", "--key-dir=node-4/keys", "--raft-addr=10.0.0.4:9001",
        "--http-addr=10.0.0.4:8001", "--http-tls-cert=auto", f"--archive=file://{os.getcwd()}/archive", log="4.log", variables=node_settings)
    with open("scribe-ca.pem", "a") as authorities:
        authorities.write(poll("its certificate", lambda: "".join(map(Path.read_text, Path().glob("node-4/keys/http-ca.pem")))))
    configure_prometheus(3, "10.0.0.4:8001")
    poll("Prometheus sees it ready", lambda: query('scribe_ready{instance="10.0.0.4:8001"} == 1'), 180)
    joined = re.search(r"node +(\d+) of cluster", Path("4.log").read_text())[1]
    poll("the removal", lambda: attempt(*operator("cluster", "remove", joined)).returncode == 0)
    outlast_archive_alerts()
    kill(4)
    configure_prometheus(3)
with fault("each sync takes 500 ms", "DiskSlow"):
    slow = "--trace=fdatasync,fsync", "--inject=fdatasync,fsync:delay_enter=500ms"
    spawn("strace", "strace", "--follow-forks", "--output=/dev/null", *slow, *(f"--attach={processes[node].pid}" for node in NODES))
processes["strace"].terminate()
processes["strace"].wait()
quiet()
kill(3)
start(3, wrapper=["unshare", "--mount"])
quiet()
lead(3)
only_on_3 = "nsenter", "--mount", f"--target={processes[3].pid}"
with fault("the archive's share is gone on the leader alone", "ArchiveFailing"):
    run(*only_on_3, "mount", "-t", "tmpfs", "-o", "ro", "tmpfs", os.path.abspath("archive"))
    poll("another node leads", lambda: query('scribe_raft_is_leader{instance!="10.0.0.3:8001"} == 1'))
assert "ArchiveFailing" in firing(), "the alert has ended with the leadership"
run(*only_on_3, "umount", "--lazy", os.path.abspath("archive"))
quiet()
of_node_3 = "disk-3/data", "cluster/node-3"
kill(3)
for directory in of_node_3:
    run("cp", "-a", directory, f"{directory}.copy")
start(3)
quiet()
kill(3)
for directory in of_node_3:
    run("mv", directory, f"{directory}.newest")
    run("mv", f"{directory}.copy", directory)
start(3)
poll("the leader refuses it", lambda: any("node 3 has lost log entry" in Path(f"{node}.log").read_text() for node in (1, 2)))
# It stops itself if the newest checkpoint has its own cosignature.
print("one node starts from an old copy:", *poll("an alert", lambda: firing() & {"NodeDown", "NodeNotReady"}))
kill(3)
for directory in of_node_3:
    run("rm", "-r", directory)
    run("mv", f"{directory}.newest", directory)
start(3)
quiet()

with fault("another file fills one disk", "DiskFull"):
    space = os.statvfs("disk-3")
    run("fallocate", "-l", space.f_bavail * space.f_frsize - 200 * MIB, "disk-3/filler")
os.remove("disk-3/filler")
with fault("another file fills the disks", "DiskFillsUp", "DiskFull", "RequestsFail"):
    for node in NODES:
        space = os.statvfs(f"disk-{node}")
        run("fallocate", "-l", space.f_bavail * space.f_frsize - 200 * MIB, f"disk-{node}/filler")
for node in NODES:
    os.remove(f"disk-{node}/filler")
with fault("one key directory is read-only", "CannotSign"):
    run("mount", "--bind", "-o", "ro", "cluster/node-3", "cluster/node-3")
run("umount", "--lazy", "cluster/node-3")
with fault("the key directories are read-only", "PublishingStalled"):
    run("mount", "--bind", "-o", "ro", "cluster", "cluster")
poll("no node says that it can sign", lambda: query('sum(scribe_can{what="sign"}) == 0'))
run("umount", "--lazy", "cluster")
quiet()

with fault("the archive's share is gone", "ArchiveBehind", "ArchiveFailing"):
    run("mount", "-t", "tmpfs", "-o", "ro", "tmpfs", "archive")
with fault("and the same byte is damaged on every disk", "DiskDamaged", "RepairStalled"):
    kill(*NODES)
    for node in NODES:
        flip_byte(node)
    start(*NODES)
run("umount", "--lazy", "archive")
poll("the nodes repair the segment from the archive", lambda: query("count(scribe_mended_segments_total > 0) == 3"), 180)

first = Path("archive/log/0000000000/0000000000")
with fault("an object of the archive is truncated", "ArchiveIncomplete"):
    kill(*NODES)
    whole = first.read_bytes()
    # The leader would replace an empty object.
    first.write_bytes(whole[:100])
    start(*NODES)

kill(*NODES)
first.write_bytes(whole)
directories = ["cluster", *(f"disk-{node}/data" for node in NODES)]
for directory in directories:
    run("cp", "-a", directory, f"{directory}.old")
start(*NODES)
quiet()
print("every alert so far ended after its fault")
settle()
with fault("all nodes start from an old copy", "LedgerForked", "ArchiveTaken"):
    # Not the size that Prometheus has: that may be from before the copy.
    size = json.loads(run(*operator("put", "b", "lost", "--wait=archived", "--output=json")))["index"]
    poll("the witness cosigns newer entries", lambda: query(f"scribe_outside_witness_cosigned_size_leaves > {size}"))
    kill(*NODES)
    for directory in directories:
        run("rm", "-r", directory)
        os.rename(f"{directory}.old", directory)
    start(*NODES)
# After the fork: the witness would refuse these clocks.
with fault("a request is forgotten, and all clocks are a month fast", "RetentionStopped", "ErasureRequestWaits"):
    poll("a write", lambda: attempt(*operator("put", "person", "value")).returncode == 0)
    run(*operator("erasure", "guard", "--delay", "1h"))
    assert attempt(*operator("forget", "T-17", "--key", "person", "--yes")).returncode == 2
    kill(*NODES)
    # For Prometheus, a new certificate would not be valid yet.
    start(*NODES, keep_certificates=True, **clock("+30d"))

with fault("the limit of segments is lowered to one", "LedgerNearsItsLimit"):
    rules = Path("scribe.rules.yml")
    rules.write_text(rules.read_text().replace(">= 100000", ">= 1"))
    configure_prometheus(3)
with fault("a member is taken off the targets", "MemberNotScraped"):
    configure_prometheus(2)
with fault("all members are taken off the targets", "NothingScraped"):
    configure_prometheus(0)

# No fault of a machine makes voters differ. The Rust tests in signed_results.rs raise that metric with a forged summary.
missing = set(re.findall(r"alert: Scribe(\w+)", RULES)) - fired - {"ResultsDiffer"}
assert not missing, f"no fault fires {missing}"
print(f"{len(fired)} alerts fired: all but ResultsDiffer")
