"""Runs the pods of packaging/kubernetes as local processes, through the steps of docs/kubernetes.md.

Command, variables, user, mounts and probes come from the manifest. Each pod has a root that it cannot write and a network of its
own, with a new address at each start. /etc/hosts stands in for the cluster's DNS.
"""
import base64
import itertools
import os
import re
import shutil
import ssl
import subprocess
import sys
import urllib.request
from pathlib import Path

import yaml
from common import PACKAGING, attempt, poll, run

SOURCE = PACKAGING / "kubernetes"
SET = next(item for item in yaml.safe_load_all((SOURCE / "scribe.yaml").read_text()) if item["kind"] == "StatefulSet")["spec"]
POD = SET["template"]["spec"]
CONTAINER, USER = POD["containers"][0], POD["securityContext"]
ALL = [f"scribe-{number}" for number in range(SET["replicas"])]
os.environ |= {"PATH": f"{os.getcwd()}/bin:{os.environ['PATH']}", "no_proxy": "*", "NO_PROXY": "*"}
os.umask(0o022)
processes, addresses, numbers, written = {}, {}, itertools.count(2), []


def host(pod):
    return f"{pod}.{SET['serviceName']}.ledger.svc"


def volume(pod, name):
    """Prepares a volume with the owners and modes that an fsGroup gives it."""
    path = Path(f"{name}-{pod}")
    source = next((item for item in POD["volumes"] if item["name"] == name), None)
    if source and "configMap" in source:
        return SOURCE
    if source and "secret" in source:
        shutil.rmtree(path, ignore_errors=True)
        (path / "..data").mkdir(parents=True)
        assert source["secret"]["secretName"] in secrets or source["secret"]["optional"]
        for key, value in secrets.get(source["secret"]["secretName"], {}).items():
            (path / "..data" / key).write_bytes(base64.b64decode(value))
            (path / "..data" / key).chmod(source["secret"]["defaultMode"])
            (path / key).symlink_to(f"..data/{key}")
    else:
        (path / "lost+found").mkdir(parents=True, exist_ok=True)
        run("chmod", "-R", "g+rwX", path)
    run("chgrp", "-R", USER["fsGroup"], path)
    run("find", path, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
    return path


def inside(pod, *command):
    fields, variables = {"metadata.name": pod, "metadata.namespace": "ledger"}, dict(IMAGE)
    for item in CONTAINER["env"]:
        value = item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[item["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
    return ["nsenter", f"--net=/run/netns/{addresses[pod]}", "chroot", f"--userspec={USER['runAsUser']}:{USER['runAsGroup']}",
            addresses[pod], "env", "-i", *(f"{name}={value}" for name, value in variables.items()), *command]


def start(*pods):
    for pod in pods:
        number = next(numbers)
        # The address also names the pod's network and its root directory.
        address = root = addresses[pod] = f"10.0.0.{number}"
        run("sh", "-ec", f"""
            ip netns add {address}; ip link add pod{number} up master pods type veth peer eth0 netns {address}
            ip -n {address} address add {address}/24 dev eth0; ip -n {address} link set eth0 up; ip -n {address} link set lo up
            mkdir -p {root}/etc; ln hosts {root}/etc/hosts; ln -s usr/bin usr/lib usr/lib64 {root}""")
        mounts = [(path, path, True) for path in ("/usr", "/proc", "/dev")] + [("bin", "/opt", True), ("archive", "/archive", False)]
        mounts += [(volume(pod, item["name"]), item["mountPath"], item.get("readOnly")) for item in CONTAINER["volumeMounts"]]
        for source, target, read_only in mounts:
            run("mount", "--mkdir", "--bind", "-o", "ro" if read_only else "rw", source, root + target)
        log = open(f"{pod}.log", "w")
        processes[pod] = subprocess.Popen(inside(pod, *CONTAINER["command"]), stdout=log, stderr=log)
    # As in a real cluster, the names come after the start.
    Path("hosts").write_text("".join(f"{address} {host(pod)} scribe.ledger.svc\n" for pod, address in addresses.items()))


def ready(*pods):
    for pod, kind in itertools.product(pods, ["startupProbe", "livenessProbe", "readinessProbe"]):
        probe = CONTAINER[kind]["httpGet"]
        url = f"{probe['scheme']}://{addresses[pod]}:{probe['port']}{probe['path']}"
        poll(f"{kind} of {pod}", lambda: urllib.request.urlopen(url, timeout=3, context=ssl._create_unverified_context()))


def kill(*pods):
    for pod in pods:
        processes[pod].kill()
        processes[pod].wait()


def operator(*words):
    return run(*inside("scribe-0", "scribe", *words))


def passed(what):
    """Writes through the Service's name, and reads all earlier writes from each pod."""
    run("scribe", "cluster", "status", "--wait=1m", "--server=https://scribe.ledger.svc:8001", "--cacert=tls-scribe-0/ca.crt",
        "--token-file=health.token")
    client = ["--cacert=tls-scribe-0/ca.crt", "--token-file=token"]
    written.append(f"orders/{len(written)}")
    run("scribe", "put", written[-1], "paid", "--wait=published", "--server=https://scribe.ledger.svc:8001", *client)
    for pod, key in itertools.product(ALL, written):
        assert run("scribe", "get", key, f"--server=https://{host(pod)}:8001", *client).strip() == "paid"
    print(f"{what}: all ready, each has {len(written)} of {len(written)} writes")


IMAGE = [("PATH", "/opt:/usr/bin"), *re.findall(r"^(?:ENV)? +(SCRIBE_\w+)=(\S+)", (PACKAGING / "docker/Dockerfile").read_text(), re.M)]
run("install", "-D", sys.argv[1], "bin/scribe")
run("sh", "-ec", """mount -t tmpfs tmpfs /run; touch hosts; mount --bind hosts /etc/hosts
    ip link set lo up; ip link add pods address 02:00:00:00:00:01 up type bridge; ip address add 10.0.0.1/24 dev pods""")
secrets = {item["metadata"]["name"]: item["data"] for item in yaml.safe_load_all(run(SOURCE / "make-secrets", "ledger", "example.com/ledger"))}
# As if the secret scribe-env named a proxy for the archive.
IMAGE.append(("HTTPS_PROXY", "http://127.0.0.1:1"))
IMAGE.append(("SCRIBE_ARCHIVE", "file:///archive"))
IMAGE.append(("POD_THAT_KEEPS_ALL", "scribe-0"))
run("scribe", "archive", "keygen", "archive.keys")
secrets["scribe-archive-key"] = {"archive.keys": base64.b64encode(Path("archive.keys").read_bytes())}
run("install", "-d", "-o", USER["runAsUser"], "archive")

start(*ALL)
ready(*ALL)
Path("token").touch(0o600)
Path("token").write_text(operator("access", "add", "shop", "--read", "orders/", "--write", "orders/"))
Path("health.token").touch(0o600)
Path("health.token").write_text(operator("access", "add", "health", "--status"))
passed("three pods begin from the seed")
assert "encryption" in Path("archive/ledger").read_text()
seed = secrets.pop("scribe-seed")

for pod in reversed(ALL):
    processes[pod].terminate()
    assert processes[pod].wait(POD["terminationGracePeriodSeconds"]) == 0
    start(pod)
    ready(pod)
passed("rolling restart without the seed")

kill(*ALL)
start(*ALL)
ready(*ALL)
passed("all killed, and started at new addresses")

kill(*ALL)
run("rm", "-r", "data-scribe-2", "keys-scribe-2")
secrets["scribe-seed"] = seed
# No pod answers at first. Then one does, which is not ready without a majority.
start("scribe-2")
start("scribe-0")
assert processes["scribe-2"].wait(60) == 1 and "has no keys" in Path("scribe-2.log").read_text()
start("scribe-1")
ready("scribe-0", "scribe-1")
operator("cluster", "remove", "3")
secrets["scribe-join"] = {"scribe-2": base64.b64encode(operator("cluster", "token").encode())}
start("scribe-2")
ready("scribe-2")
poll("the new node votes", lambda: '"failures_tolerated":1' in attempt(*inside("scribe-0", "scribe", "cluster", "status", "--output=json")).stdout)
passed("a pod loses its volumes, refuses the old seed, and joins with a token")

operator("put", "archived", "1", "--wait=archived")
kill(*ALL)
run("rm", "-r", *(f"{name}-{pod}" for name in ("data", "keys") for pod in ALL))
del secrets["scribe-seed"], secrets["scribe-join"]
run("scribe", "restore", "--archive-key-file=archive.keys", f"file://{os.getcwd()}/archive", "--data-dir=data", "--key-dir=keys")
run("scribe", "repair", "--new-keys", "--owner-key=owner.key", "--data-dir=data", "--key-dir=keys")
run("scribe", "cluster", "init", "--data-dir=data", "--key-dir=keys")
for name in "data", "keys":
    run("sh", "-ec", f"mkdir {name}-scribe-0; mv {name} {name}-scribe-0; chown -R {USER['runAsUser']} {name}-scribe-0/{name}")
start("scribe-0")
ready("scribe-0")
secrets["scribe-join"] = {pod: base64.b64encode(operator("cluster", "token").encode()) for pod in ALL[1:]}
start(*ALL[1:])
ready(*ALL)
passed("all volumes are lost, and the ledger is restored from its archive")
