"""An invented Kubernetes audit trail, with events of about 1 KB.

A stock of events is drawn once, and sent again and again with new times. It has 24 MB, and `zstd -3` looks back 2 MiB,
so no compressor here sees an event twice. An index does not gain either: each of its records has a random blind.
"""

import functools
import random
import time
import uuid

# The most that kube-apiserver sends at once by default.
BATCH = 400
STOCK = 24_000
# A user does so many things in a row, while about a dozen others act.
BURST, INTERLEAVED = 5, 60
USER, ADDRESS, TIME = "user.username", "sourceIPs.0", "stageTimestamp"
# This user has one event in so many.
PERSON, PERSON_EVERY = "ada", 200
SECOND = "0000-00-00T00:00:00"
APPS = "accounts basket coupons delivery fraud invoices login prices reviews stock tax tickets".split()
VERBS = {"get": 9, "list": 3, "update": 3, "watch": 2, "patch": 2, "delete": 1}
KINDS = {"pods": 8, "leases": 4, "secrets": 3, "configmaps": 3, "services": 1, "cronjobs": 1}


def uid(dice: random.Random) -> uuid.UUID:
    return uuid.UUID(bytes=dice.randbytes(16), version=4)


def burst(dice: random.Random, name: str) -> list[str]:
    """Events of one login, without their times."""
    own = random.Random(name)
    space, minor = f"{own.choice(APPS)}-{own.randrange(20)}", own.randrange(28, 34)
    who = (
        f'"user":{{"username":"{name}","uid":"{uid(own)}","groups":["oidc:{space}","system:authenticated"],'
        f'"extra":{{"login.example.com/session":["{uid(dice)}"]}}}},'
        f'"sourceIPs":["10.{own.randrange(256)}.{own.randrange(256)}.{dice.randrange(4)}"],'
        f'"userAgent":"kubectl/v1.{minor}.{own.randrange(9)} (linux/amd64) kubernetes/{minor**5:07x}"'
    )
    events = []
    for _ in range(BURST):
        verb, kind = (dice.choices(list(shares), list(shares.values()))[0] for shares in (VERBS, KINDS))
        target = f"{dice.choice(APPS)}-{dice.randbytes(4).hex()}-{dice.randbytes(2).hex()}"
        change = f'"requestObject":{{"metadata":{{"annotations":{{"checksum/config":"{dice.randbytes(32).hex()}"}}}}}},'
        events.append(
            f'{{"kind":"Event","apiVersion":"audit.k8s.io/v1","level":"Request","auditID":"{uid(dice)}",'
            f'"stage":"ResponseComplete","requestURI":"/api/v1/namespaces/{space}/{kind}/{target}?timeout=32s",'
            f'"verb":"{verb}",{who},'
            f'"objectRef":{{"resource":"{kind}","namespace":"{space}","name":"{target}","apiVersion":"v1"}},'
            f'"responseStatus":{{"metadata":{{}},"code":{404 if dice.random() < 0.05 else 200}}},{change * (verb == "patch")}'
            '"annotations":{"authorization.k8s.io/decision":"allow","authorization.k8s.io/reason":'
            f'"RBAC: allowed by RoleBinding developers/{space} of ClusterRole edit to Group oidc:{space}"}}'
        )
    return events


@functools.cache
def stock() -> list[bytes]:
    dice, events = random.Random(1), list[str]()
    for first in range(0, STOCK, BURST):
        # A few of the 5,000 users do most of the work.
        name = f"user-{int(5_000 ** dice.random())}" if first % (BURST * PERSON_EVERY) else PERSON
        events += burst(dice, name)
    batches = []
    for first in range(0, STOCK, BATCH):
        order = sorted(range(first, first + BATCH), key=lambda number: number + dice.randrange(INTERLEAVED))
        lines = (
            f'{events[number]},"requestReceivedTimestamp":"{SECOND}.{micros:06}Z",'
            f'"{TIME}":"{SECOND}.{micros + dice.randrange(9_000):06}Z"}}\n'
            for number, micros in zip(order, sorted(dice.sample(range(990_000), BATCH)), strict=True)
        )
        batches.append("".join(lines).encode())
    return batches


def batch(number: int) -> bytes:
    """The lines of one request. Each request has a second of its own."""
    second = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(1_770_000_000 + 3 * number))
    return stock()[number % len(stock())].replace(SECOND.encode(), second.encode())
