"""What counts as a difference between two results. An addition is none."""

import json
import re
from collections.abc import Iterator

# Text for people, and values that differ between two runs of one binary. Such a field must stay, with its type.
UNSTABLE = frozenset(
    "detail title message summary proves request_id version term last_applied matched_log_index http_addr raft_addr url "
    "source published_ms clock_ahead_ms timestamp_s seconds elapsed_ms next".split()
)
# Each write gets its own time and salt.
UNSTABLE_IN_WRITES = UNSTABLE | {"timestamp_ms", "time", "leaf_hash", "root_hash", "root"}


def parsed(text: str) -> object:
    """JSON lines as a list of values, other text as a list of lines."""
    try:
        return [json.loads(line) for line in text.splitlines() if line]
    except ValueError:
        return text.split("\n")


def stable(value: object) -> object:
    """Without ports, and without cosignatures, which contain a time."""
    if isinstance(value, str):
        return re.sub(r"(?<=127\.0\.0\.1:)\d+|(?<= )[\w+/]{102}==", "…", value)
    return value


def differences(old: object, new: object, unstable: frozenset[str], place: str = "") -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        # A hint is optional by definition.
        for name in sorted(old.keys() - {"hint"}):
            if name not in new:
                yield f"{place}.{name} is gone"
            elif name == "level_max" and isinstance(new[name], int) and new[name] > old[name]:
                # A later release may know more format levels. The ledger's own level must stay.
                continue
            elif name not in unstable or isinstance(old[name], dict | list):
                yield from differences(old[name], new[name], unstable, f"{place}.{name}")
            elif isinstance(old[name], str) != isinstance(new[name], str):
                yield f"{place}.{name} was {old[name]!r}, is {new[name]!r}"
    elif isinstance(old, list) and isinstance(new, list):
        for at, pair in enumerate(zip(old, new, strict=False)):
            yield from differences(pair[0], pair[1], unstable, f"{place}[{at}]")
        if len(old) != len(new):
            yield f"{place or 'the result'} had {len(old)} items, has {len(new)}"
    elif stable(old) != stable(new):
        yield f"{place} was {old!r:.200}, is {new!r:.200}"


def first_difference(old: object, new: object, *, of_write: bool = False) -> str | None:
    return next(differences(old, new, UNSTABLE_IN_WRITES if of_write else UNSTABLE), None)
