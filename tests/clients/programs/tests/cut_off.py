"""Cuts off a follower, then the leader, under the writes of real programs. Then compares their results with the ledger."""

import collections
import itertools
import json
import os
import socket
import sys
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path

from common import attempt, poll, run
from rig import Process, launch_node

SCRIBE, NODES, HERE = sys.argv[1], (1, 2, 3), Path(__file__).parent
CALL_MAX_S = 15
# Longer than a call may take: no call passes because the node came back.
CUT_S = 20
BALANCERS = {"tcp": "http://127.0.0.1:7001", "http": "http://127.0.0.1:7002"}
os.environ |= {"BALANCERS": json.dumps(BALANCERS), "no_proxy": "*", "NO_PROXY": "*"}
os.umask(0o077)
ports = {"gunicorn": 7010, "node": 7020}
calls, phase, finish, services = [], "start", threading.Event(), []


def spawn(name, *command, **options):
    return Process(command, ".", f"{name}.log", **options)


def operator(*words):
    return SCRIBE, *words, "--server=unix:cluster/node-1/keys/operator.sock"


def settled_leader():
    return json.loads(run(*operator("cluster", "status", "--wait=90s", "--output=json")))["leader"]


def listens(port):
    poll(f"port {port} is open", lambda: socket.create_connection(("127.0.0.1", port)).close() or True)


def start_nodes():
    """Each node has one link to its peers and one to the balancer."""
    run(
        "sh",
        "-ec",
        """mount -t tmpfs tmpfs /run; ip link set lo up; ip link add peers up type bridge
        ip link add front address 02:00:00:00:00:01 up type bridge; ip address add 10.2.0.100/24 dev front""",
    )
    run(SCRIBE, "cluster", "init", "--out=cluster", *(f"--node={n}=10.1.0.{n}:9001,10.2.0.{n}:8001" for n in NODES))
    for n in NODES:
        run("ip", "netns", "add", f"node{n}")
        for bridge, net in ("peers", 1), ("front", 2):
            run(
                "sh",
                "-ec",
                f"""ip link add {bridge}{n} up master {bridge} type veth peer {bridge} netns node{n}
                ip -n node{n} address add 10.{net}.0.{n}/24 dev {bridge}; ip -n node{n} link set {bridge} up""",
            )
        flags = ["--member", f"--data-dir=cluster/node-{n}/data", f"--key-dir=cluster/node-{n}/keys"]
        flags += [f"--raft-addr=10.1.0.{n}:9001", f"--http-addr=10.2.0.{n}:8001", "--http-plaintext"]
        launch_node(SCRIBE, ".", *flags, wrapper=["nsenter", f"--net=/run/netns/node{n}"], log=f"node-{n}.log")
    settled_leader()
    Path("ledger.vkey").write_text(poll("a first checkpoint", lambda: attempt(*operator("checkpoint", "--print=vkey")).stdout))
    Path("token").write_text(run(SCRIBE, "access", "add", "shop", "--read-all", "--write-all", "--key-dir=cluster/node-1/keys"))


def start_balancer():
    """In mode tcp a connection stays with its node, as behind a Kubernetes Service."""
    text = "defaults\n timeout connect 1s\n timeout client 60s\n timeout server 60s\n timeout check 2s\n"
    for mode, url in BALANCERS.items():
        text += f"listen {mode}\n mode {mode}\n bind {url.removeprefix('http://')}\n"
        text += " balance roundrobin\n option httpchk GET /health/ready\n"
        text += "".join(f" server node{n} 10.2.0.{n}:8001 check inter 1s fall 2\n" for n in NODES)
    Path("haproxy.cfg").write_text(text)
    spawn("haproxy", "haproxy", "-db", "-f", "haproxy.cfg")
    listens(7002)


def start_service():
    port = 7020 + len(services)
    with open(f"watched-{len(services)}", "w") as watched:
        services.append(spawn("service", "node", HERE / "service.mjs", port, stdout=watched))
    listens(port)
    ports["node"] = port


def stop_service(service):
    began = time.monotonic()
    service.terminate()
    assert service.wait(CALL_MAX_S + 5) == 0, "the Node service failed"
    return time.monotonic() - began


def write(program, mode, writer):
    """Sends values of its own. After an error it sends the same one again, as the clients' pages say."""
    for number in itertools.count():
        # All writers share two keys: the node takes a repeat of a key's latest value for the same version.
        asked = {"mode": mode, "key": f"orders/{number % 2}", "value": f"{program}-{mode}-{writer}-{number}"}
        result = {}
        while "index" not in result:
            call = {"program": program, "phase": phase, "asked": asked}
            try:
                result = json.load(
                    urllib.request.urlopen(f"http://127.0.0.1:{ports[program]}/?{urllib.parse.urlencode(asked)}", timeout=60)
                )
            except OSError as error:
                result = {"error": "NoResponse", "message": str(error), "seconds": 0}
            calls.append(call | result | {"ended": phase})
            time.sleep(0.1)
        if finish.is_set():
            return


def all_write(what):
    """Waits until each program has written through each balancer, by a call that lies within this phase."""

    def served():
        return {
            (call["program"], call["asked"]["mode"])
            for call in list(calls)
            if call["phase"] == call["ended"] == phase and "index" in call
        }

    poll(f"all programs write {what}", lambda: len(served()) == 4)


start_nodes()
start_balancer()
gunicorn = spawn(
    "gunicorn", "gunicorn", "--preload", "--workers=4", "--bind=127.0.0.1:7010", "--pythonpath", HERE, "web:application"
)
listens(7010)
start_service()
writers = [threading.Thread(target=write, args=words, daemon=True) for words in itertools.product(ports, BALANCERS, range(3))]
for writer in writers:
    writer.start()

for role in "follower", "leader":
    leader = settled_leader()
    phase = f"before the {role} is cut off"
    all_write(phase)
    # Connections to all nodes have to exist.
    poll("more writes", lambda since=phase: sum(call["phase"] == since for call in list(calls)) >= 60)
    cut = leader if role == "leader" else leader % 3 + 1
    # Packets vanish. No connection is reset.
    run("ip", "link", "set", f"peers{cut}", "nomaster")
    phase, end = f"{role} cut off", time.monotonic() + CUT_S
    if role == "leader":
        old = services[-1]
        start_service()
        time.sleep(0.5)
        print(
            f"SIGTERM while the leader is cut off: the Node service ended with exit code 0 after {stop_service(old):.1f} s"
        )
    time.sleep(max(0, end - time.monotonic()))
    phase = f"{role} still cut off"
    all_write(phase)
    run("ip", "link", "set", f"peers{cut}", "master", "peers")
    phase = f"{role} back"

settled_leader()
finish.set()
for writer in writers:
    writer.join(60)
    assert not writer.is_alive(), "a write never succeeded"
acknowledged = {call["asked"]["value"]: call["index"] for call in calls if "index" in call}
poll("the watch reaches the end", lambda: str(max(acknowledged.values())) in Path("watched-1").read_text().split())
stop_service(services[-1])
gunicorn.terminate()
assert gunicorn.wait(30) == 0

print(f"{'program':9}{'balancer':10}{'calls':>6}{'longest':>9}  errors, each sent again")
for program, mode in itertools.product(ports, BALANCERS):
    own = [call for call in calls if (call["program"], call["asked"]["mode"]) == (program, mode)]
    errors = collections.Counter(call["error"] for call in own if "error" in call)
    print(f"{program:9}{mode:10}{len(own):6}{max(call['seconds'] for call in own):7.1f} s  {dict(errors) or 'none'}")
for (when, message), count in collections.Counter(
    (call["phase"], call["message"][:150]) for call in calls if "error" in call
).most_common(6):
    print(f"  {count} times, {when}: {message}")

for n in NODES:
    run(SCRIBE, "export", f"--out=export-{n}", f"--server=unix:cluster/node-{n}/keys/operator.sock")
    entries = [
        line
        for line in map(json.loads, Path(f"export-{n}").read_text().splitlines())
        if line.get("key", "").startswith("orders/")
    ]
    lost = acknowledged.items() - {(entry["value"], entry["index"]) for entry in entries}
    doubled = len(entries) - len({entry["value"] for entry in entries})
    print(f"node {n}: {len(entries)} entries for {len(acknowledged)} acknowledged writes, {len(lost)} lost, {doubled} doubled")
    assert not lost and not doubled and len(entries) == len(acknowledged)
for number in range(len(services)):
    watched = [int(index) for index in Path(f"watched-{number}").read_text().split()]
    assert watched and watched == sorted(acknowledged.values())[: len(watched)], "a watch left out or repeated an entry"
print(f"the watch of the Node service saw all {len(watched)} entries, once and in order")
assert all(call["value"] == call["asked"]["value"] for call in calls if "index" in call), "a call returned another call's value"
assert len({call["pid"] for call in calls if call["program"] == "gunicorn" and "pid" in call}) == 4, (
    "a worker died, or never wrote"
)
assert not [call for call in calls if call.get("error") not in (None, "OutcomeUnknown", "Unreachable", "Refused")]
assert not [call for call in calls if "error" in call and "still" in call["phase"]], (
    "a program stayed with the node that is cut off"
)
assert max(call["seconds"] for call in calls) <= CALL_MAX_S, f"a call waited longer than {CALL_MAX_S} s"
