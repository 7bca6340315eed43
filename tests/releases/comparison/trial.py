"""The two binaries of a comparison, and its results."""

from dataclasses import dataclass, field

from rig import Binary, Node


@dataclass
class Trial:
    old: Binary
    new: Binary
    accepted: dict[str, str]
    """The upgrade step for each check that may fail."""
    checked: set[str] = field(default_factory=set)
    broken: set[str] = field(default_factory=set)
    unfinished: list[str] = field(default_factory=list)

    def check(self, name: str, fault: str | None) -> None:
        """Records one check. No fault means that it passed."""
        self.checked.add(name)
        if fault and name not in self.broken:
            self.broken.add(name)
            if name in self.accepted:
                print(f"accepted {name}: {self.accepted[name]}", flush=True)
            else:
                print(f"BROKEN {name}: {' '.join(fault.split())[:500]}", flush=True)

    def expect(self, name: str, found: object, wanted: object) -> None:
        self.check(name, None if found == wanted else f"found {found!r}, wanted {wanted!r}")

    def succeeds(self, name: str, binary: Binary, node: Node, *arguments: str) -> None:
        done = binary.run(*arguments, cwd=node.directory, SCRIBE_SERVER=node.url)
        self.check(name, f"exit {done.returncode}: {(done.stdout + done.stderr)[-400:]}" if done.returncode else None)

    def stopped(self, part: str, error: Exception) -> None:
        """This cannot be accepted: the rest of the part was not checked."""
        self.unfinished.append(part)
        print(f"STOPPED {part}: {type(error).__name__}: {error}", flush=True)

    def summary(self) -> int:
        broken = self.broken - self.accepted.keys()
        print(
            f"compare: {len(self.checked - self.broken)} passed, {len(broken)} broken, "
            f"{len(self.broken - broken)} accepted; unfinished: {' '.join(self.unfinished) or 'nothing'}"
        )
        return int(bool(broken or self.unfinished))
