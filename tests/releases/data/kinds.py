"""A ledger with the sources, descriptions and signed results that 0.1.6 was the first to store. None needs a format level."""

import gzip
import itertools
import json
import os
import signal
import time

from descriptions import MARCH
from home import DIRECTORIES, Home, two_days_ago
from level_7 import keep_signed_result, run_with_status, table


def okta(first: int, end: int) -> bytes:
    """Ann has every tenth event."""
    events = [
        {
            "uuid": f"id-{number}",
            "published": f"2026-03-{1 + number % 28:02}T09:00:00Z",
            "eventType": "user.session.start",
            "actor": {"alternateId": "bob" if number % 10 else "Ann"},
        }
        for number in range(first, end)
    ]
    return json.dumps(events).encode()


def trail(number: int) -> bytes:
    """In the first file Ann opens a session, and each later file has one event of it."""
    event: dict[str, object] = {"eventID": f"id-{number}", "eventTime": f"2026-03-02T08:0{number}:00Z"}
    if number:
        event |= {"eventName": "GetObject", "userIdentity": {"arn": "assumed-role/Admin/night", "accessKeyId": "ASIA1"}}
    else:
        opened = {"credentials": {"accessKeyId": "ASIA1"}}
        event |= {"eventName": "AssumeRole", "userIdentity": {"userName": "ann"}, "responseElements": opened}
    return gzip.compress(json.dumps({"Records": [event]}).encode())


def vendors(home: Home) -> None:
    """Sources with kinds, their descriptions, and signed results of rules 3. The source NAME sends logs/NAME/ to one stream."""
    times = itertools.count(int(time.time()) - 3 * 86_400, 60)

    def write(name: str, content: bytes) -> None:
        path, moment = home.path / "logs" / name, next(times)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        os.utime(path, (moment, moment))

    def send(stream: str, flags: str, status: int = 0) -> None:
        name = stream.split("/")[1]
        run_with_status(home, status, f"append {stream} logs/{name}/ --source {name} {flags}")

    with home.serving(*DIRECTORIES, stop=signal.SIGKILL, variables=two_days_ago()):
        home.wait_ready()
        for number, (first, end) in enumerate(((0, 200), (150, 300))):
            write(f"okta/{number}.json", okta(first, end))
            send("audit/okta", "--kind okta")
        # These files share one transaction.
        for number in range(4):
            write(f"aws/123456789012_CloudTrail_us-east-1_20260302T080{number}Z_{number:016}.json.gz", trail(number))
        send("audit/aws", "--kind cloudtrail")
        write("auth/auth.log", b"2026-03-02T10:00:00+01:00 db1 sshd[7]: Accepted publickey for ann from ::1\n")
        send("audit/auth", "--kind syslog")

        write("either/0.json", b'{"id":1}\n{"uuid":"a"}\n')
        send("other/either", "--row-key id|uuid")
        # The second export completes the last row of the first.
        write("completed/0.csv", table(0, 20)[:-2])
        send("other/completed", "--csv --row-key id")
        write("completed/1.csv", table(0, 20))
        send("other/completed", "--csv --row-key id")
        # The source gets its key late, when the file of an erased row is gone.
        write("keyless/0.csv", table(0, 20))
        send("other/keyless", "--csv --row-key none")
        home.erase_matches("other/keyless", "user=u7", "--wait", "5m")
        (home.path / "logs/keyless/0.csv").unlink()
        write("keyless/1.csv", table(10, 30))
        send("other/keyless", "--csv --row-key id")
        for status, content in ((0, b'{"user":"ann","at":"2026-03-03 10:00:00"}\n' * 2), (3, b'{"user":"bob"}\n')):
            write("cut/log", content)
            send("other/cut", "--lines", status)

        # Both descriptions have the same zone, which the list stores once.
        formats = ("--format=%d.%m.%Y %H:%M", "--format=%Y/%m/%d %H:%M", "--zone=Europe/Berlin")
        home.put(b"audit/bank", b'{"at":"04.03.2026 16:05","type":"person","name":"CORP\\\\ANN"}')
        home.put(b"audit/bank", b'{"on":"2026/03/05 16:05","type":"job","name":"ann"}')
        actors = ("--who-if", "name", "type=person", "--no-actor=type=job")
        home.run("describe", "audit/bank", "--time=at", "--time=on", *formats, *actors)
        home.put(b"audit/vpn", b"05.03.2026 07:30 vpn: ann connected")
        home.run("describe", "audit/vpn", "--text", *formats)

        home.put(b"published", b"1", "?wait=published")
        home.keep("policy", "policy", "show")
        keep_signed_result(home, "search", f"audit/ --who ann {MARCH}")
        keep_signed_result(home, "coverage", f"audit/ --described {MARCH} --limit 0")
        keep_signed_result(home, "gap", f"other/cut user:ann --time at --zone Europe/Berlin {MARCH}")
        home.keep_outputs("describe audit/ --output json", f"query audit/ --who ann {MARCH} --output json")
        home.keep_ledger("/v1/keys/scribe%2Fdescriptions/history")


LEDGERS = (vendors,)
