"""Each write of one leader is sent again under the next leader, through each node. It must get its first outcome."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass

from rig import Binary, Node, make_leader, wait_for

from comparison.ledger import versions_of
from comparison.trial import Trial
from comparison.writes import Outcome, Send, Write, imports, named_writes, plain_writes, streams

# Two statuses of HTTP, and an exit code.
TRY_AGAIN = (503, 504, 2)


def settled(send: Send, node: Node) -> Outcome:
    return wait_for(f"{node.directory.name} settles a write", lambda: None if (got := send(node)).status in TRY_AGAIN else got)


@dataclass
class Sent:
    write: Write
    leader: Binary
    """What the leader ran when the write got its first outcome."""
    first: Outcome | None = None


class Retries:
    def __init__(self, trial: Trial, nodes: list[Node]) -> None:
        self.trial, self.nodes = trial, nodes
        self.numbers = itertools.count(17)
        self.waiting: list[Sent] = []
        self.count = 0

    def writes(self, node: Node) -> Iterator[Write]:
        number = next(self.numbers)
        # `scribe put --help` suggests `import-17`, which looks like a key of the importer.
        for word in ("job", "import"):
            yield from named_writes(node, word, number)
        yield from plain_writes(number)
        yield from streams(number, with_parts=node is not self.nodes[1])
        yield from imports(self.trial, node, number)

    def under(self, leader: Node) -> None:
        """Repeats the last leader's writes, and sends new ones for the next leader."""
        earlier, self.waiting = self.waiting, []
        for sent in earlier:
            for node in self.nodes:
                self.attempt(sent, sent.write.resend or sent.write.send, node, leader)
                self.count += 1
        for node in self.nodes:
            for write in self.writes(node):
                self.waiting.append(Sent(write, leader.binary))
                self.attempt(self.waiting[-1], write.send, node, leader)

    def attempt(self, sent: Sent, send: Send, node: Node, leader: Node) -> None:
        trial, write = self.trial, sent.write
        ages = ["old" if binary is trial.old else "new" for binary in (sent.leader, leader.binary)]
        name = f"retry: {write.kind}, " + (f"{ages[0]} leader, then {ages[1]}" if sent.first else f"{ages[1]} leader")
        # A busy machine may have caused an election.
        make_leader(self.nodes, leader)
        outcome = settled(send, node)
        if sent.first:
            trial.expect(f"{name}: gets its first outcome", outcome, sent.first)
        else:
            trial.check(f"{name}: gets {write.status}", None if outcome.status == write.status else str(outcome))
            sent.first, sent.leader = outcome, leader.binary
        trial.expect(f"{name}: the count of versions", len(versions_of(leader, write.key)), write.versions)
