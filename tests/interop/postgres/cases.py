"""Each failure, each hidden change and each way to log in, against real servers. Arguments choose cases by name."""

import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import test_answers
import test_blocks
import test_erasure
import test_failures
import test_hidden
import test_kin
import test_lineage
import test_logins
import test_migrations
import test_past
import test_rows
import test_spellings
import test_states
from rig.postgres import Postgres
from shops import Ledger, Shop

Case = Callable[[ExitStack, Shop], None]
# Cases mostly wait.
AT_ONCE = 4


def main() -> int:
    modules = [test_failures, test_logins, test_hidden, test_rows, test_migrations]
    modules += [test_past, test_kin, test_erasure, test_states, test_blocks, test_lineage, test_answers, test_spellings]
    cases: dict[str, Case] = {name: case for one in modules for name, case in vars(one).items() if name.startswith("test_")}
    names = [name for name in cases if not sys.argv[1:] or any(word in name for word in sys.argv[1:])]
    with ExitStack() as shared:
        # Each case leaves its slot behind, and a comparison needs one more.
        postgres, ledger = Postgres(shared, max_replication_slots=2 * len(cases)), Ledger(shared)

        def passes(name: str) -> bool:
            started = time.monotonic()
            with ExitStack() as stack:
                shop = Shop(stack, postgres, ledger)
                try:
                    cases[name](stack, shop)
                except Exception:
                    print(f"FAILED {name}\n{traceback.format_exc()}{shop.log.read_text()}", flush=True)
                    return False
            print(f"ok {name} ({time.monotonic() - started:.1f} s)", flush=True)
            return True

        with ThreadPoolExecutor(AT_ONCE) as pool:
            passed = sum(pool.map(passes, names))
    print(f"{passed} of {len(names)} cases passed")
    return int(not names or passed < len(names))


if __name__ == "__main__":
    sys.exit(main())
