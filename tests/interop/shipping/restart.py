"""restart.py SCRIBE WORK: kube-apiserver, with a policy that omits RequestReceived, while its node is away for 60 seconds.

It sends by both recipes at once: through its webhook, and through a file that a source follows.
"""

import json
import signal
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import senders
from faults import say
from ledger import Ledger, until
from rig import NO_RESPONSE

OUTAGE_S = 60
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


class Kubernetes(senders.Kubernetes):
    omitted_stages = ("RequestReceived",)
    flag_blocks = ("kubernetes-flags", "kubernetes-file")

    def create(self, number: int) -> None:
        # A request that times out may still create its object.
        with suppress(*NO_RESPONSE):
            self.ask(CONFIG_MAPS, {"metadata": {"name": f"map-{number}"}})

    def names(self) -> set[str]:
        request = urllib.request.Request(self.url + CONFIG_MAPS, headers={"Authorization": "Bearer secret"})
        with urllib.request.urlopen(request, timeout=120, context=self.ledger.tls) as response:
            return {item["metadata"]["name"] for item in json.load(response)["items"]}


def main(scribe: str, work: str) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    place = Path(work, "restart")
    place.mkdir()
    with ExitStack() as stack, ThreadPoolExecutor(2 * OUTAGE_S) as pool:
        ledger = Ledger(scribe, place, stack, has_small_disk=False)
        ledger.make_leader(3)
        kubernetes = Kubernetes(ledger)
        kubernetes.follow("kubernetes-source", "audit/k8s-file")
        kubernetes.create(0)
        ledger.nodes[1].stop()
        requests = []
        for second in range(1, OUTAGE_S + 1):
            requests.append(pool.submit(kubernetes.create, second))
            time.sleep(1)
        ledger.nodes[1] = ledger.start_node(1)
        ledger.all_ready()
        for request in requests:
            request.result()
        created = kubernetes.names()
        assert len(created) > OUTAGE_S / 2, created

        def lacking(stream: str) -> set[str]:
            return created - {event["objectRef"].get("name") for event in ledger.events(stream) if event["verb"] == "create"}

        until("each object has its event", lambda: not lacking(kubernetes.stream) and not lacking("audit/k8s-file"))
        say(f"{len(created)} objects were created around a restart of {OUTAGE_S} s; both recipes have the event of each")


if __name__ == "__main__":
    main(*sys.argv[1:])
