"""Random migrations, partitions, keys, new starts, failovers and hidden changes, also while the follower is down.

The judge reads the tables by name, as an application does, and knows each committed change and each secret. It demands:
no change is missing without a finding, no secret is stored, no alarm is false, and no pass is false.
"""

import argparse
import itertools
import json
import random
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

from rig.postgres import Postgres
from shops import Ledger, Shop, wait

# A column is known here by its first name. `note` marks each change, and only a hidden change touches `balance`.
TYPES = {"id": "int PRIMARY KEY", "note": "text", "amount": "numeric", "state": "state", "balance": "int", "password": "text"}
TYPES["day"] = "int NOT NULL DEFAULT 1"


@dataclass
class Table:
    name: str
    # All names of each column, the newest last.
    names: dict[str, list[str]] = field(default_factory=lambda: {column: [column] for column in TYPES})
    defaults: dict[str, str] = field(default_factory=dict)
    # Its name means a published table; and a comparison has shown that its copy is complete.
    is_published: bool = True
    is_copied: bool = True
    hides: bool = False
    # Its primary key is `(id, day)`; and by day, the name of each partition.
    has_wide_key: bool = False
    partitions: dict[int, str] = field(default_factory=dict)

    def __getitem__(self, column: str) -> str:
        return self.names[column][-1]

    def own_rows(self) -> str:
        return self.name if self.partitions else f"ONLY {self.name}"


class Story:
    def __init__(self, seed: int, shop: Shop, counts: Counter[str]) -> None:
        self.random, self.shop, self.counts, self.numbers = random.Random(seed), shop, counts, itertools.count(10)
        self.tables = [Table("orders"), Table("users")]
        self.label, self.is_down, self.flags = "open", False, list[str]()
        # The notes that the ledger must have, the findings that are true, and the unpublished tables that inherit.
        self.notes, self.true_findings, self.heirs = set[str](), set[str](), list[str]()
        self.has_hidden, self.has_alarm, self.log = False, False, list[str]()

    def sql(self, text: str) -> str:
        self.log.append(text)
        return self.shop.sql(text)

    def begin(self) -> None:
        script = "CREATE TYPE state AS ENUM ('open');"
        for table in self.tables:
            script += f"""CREATE TABLE {table.name} ({", ".join(f"{name} {kind}" for name, kind in TYPES.items())});
                INSERT INTO {table.name} SELECT n, 'new', n * 1.5, 'open', 0, 'SECRET' FROM generate_series(1, 4) AS n;"""
        self.sql(script)
        self.shop.setup("orders", "users")
        self.shop.follow("--exclude-column=orders.password", "--exclude-column=users.password")

    def change(self, table: Table) -> None:
        number, choose = next(self.numbers), self.random.choice
        key, note, secret = table["id"], f"'note{number}'", f"'SECRET{number}'"
        one = f"{key} = (SELECT {choose(['min', 'max'])}({key}) FROM {table.own_rows()})"
        day = choose(list(table.partitions) or [1])
        columns = ", ".join(table[column] for column in TYPES)
        insert = f"INSERT INTO {table.name} ({columns}) VALUES ({number}, {note}, 7, '{self.label}', 0, {secret}, {day})"
        update = f"UPDATE {table.own_rows()} SET {table['note']} = {note}, {table['password']} = {secret} WHERE {one}"
        self.sql(choose([insert, update, update, f"{insert}; DELETE FROM {table.own_rows()} WHERE {one}"]))
        self.expect(table, number)

    def expect(self, table: Table, number: int) -> None:
        if table.is_published and table.is_copied:
            self.notes.add(f"note{number}")

    def insert(self, table: Table, into: str, day: int) -> int:
        """The new row has the id of another, so only the wide key tells them apart."""
        number, columns = next(self.numbers), ", ".join(table[column] for column in TYPES)
        values = f"min({table['id']}), 'note{number}', 7, '{self.label}', 0, 'SECRET', {day}"
        self.sql(f"INSERT INTO {into} ({columns}) SELECT {values} FROM {table.own_rows()}")
        return number

    def add_day_to_key(self, table: Table) -> None:
        if self.heirs or table.has_wide_key:
            return
        name = self.shop.sql(f"SELECT conname FROM pg_constraint WHERE conrelid = '{table.name}'::regclass AND contype = 'p'")
        self.sql(f"ALTER TABLE {table.name} DROP CONSTRAINT {name}, ADD PRIMARY KEY ({table['id']}, day)")
        table.has_wide_key = True
        self.counts["wider keys"] += 1
        self.expect(table, self.insert(table, table.name, 2))

    def partition(self, table: Table) -> None:
        """The table becomes the first partition of a new one, or gets a further partition."""
        if self.heirs or not table.is_published:
            return
        name, day = table.name, next(self.numbers)
        if not table.partitions:
            self.add_day_to_key(table)
            table.partitions[1] = first = f"first{day}"
            self.sql(f"""BEGIN; ALTER TABLE {name} RENAME TO {first};
                CREATE TABLE {name} (LIKE {first} INCLUDING ALL) PARTITION BY LIST (day);
                ALTER TABLE {name} ATTACH PARTITION {first} FOR VALUES IN (1, 2); COMMIT""")
            self.publish(table)
            self.counts["tables that became partitions"] += 1
        self.sql(f"CREATE TABLE part{day} (LIKE {name} INCLUDING DEFAULTS)")
        if self.random.random() < 0.5:
            self.insert(table, f"part{day}", day)
        self.sql(f"ALTER TABLE {name} ATTACH PARTITION part{day} FOR VALUES IN ({day})")
        table.partitions[day] = f"part{day}"
        self.counts["partitions that came"] += 1
        self.true_findings.add("while a partition sent no old rows")
        if self.random.random() < 0.5:
            self.publish(table)

    def remove_partition(self, table: Table) -> None:
        if len(table.partitions) < 2:
            self.partition(table)
            self.change(table)
        if len(table.partitions) > 1:
            name = table.partitions.pop(self.random.choice(list(table.partitions)[1:]))
            detach = f"ALTER TABLE {table.name} DETACH PARTITION {name}"
            self.sql(self.random.choice([f"DROP TABLE {name}", detach, f"{detach} CONCURRENTLY"]))
            self.counts["partitions that went"] += 1

    def add_label(self, _: Table) -> None:
        self.label = f"label{next(self.numbers)}"
        self.sql(f"ALTER TYPE state ADD VALUE '{self.label}'")

    def rename(self, table: Table, column: str) -> None:
        name = f"{column}{next(self.numbers)}"
        self.sql(f"ALTER TABLE {table.name} RENAME {table[column]} TO {name}")
        table.names[column].append(name)

    def rename_column(self, table: Table) -> None:
        self.rename(table, self.random.choice(["amount", "state", "id"]))

    def rename_secret(self, table: Table) -> None:
        self.rename(table, "password")

    def rehash_secret(self, table: Table) -> None:
        """A new column takes the secret's name, and the migration is taken back."""
        alter, name, old = f"ALTER TABLE {table.name}", table["password"], f"former{next(self.numbers)}"
        # Under a name that nobody has excluded, the new column would be a copy of which the follower cannot know.
        if name == "password":
            self.sql(f"{alter} RENAME {name} TO {old}; {alter} ADD {name} text; UPDATE {table.name} SET {name} = {old} || 'x'")
            self.sql(f"{alter} DROP {name}; {alter} RENAME {old} TO {name}")
            # A column that is added before the follower has read this could be that secret, and would wait for a person.
            self.settle()

    def rename_label_and_back(self, table: Table) -> None:
        old = self.label
        self.rename_label(table)
        self.change(table)
        self.sql(f"ALTER TYPE state RENAME VALUE '{self.label}' TO '{old}'")
        self.label = old

    def widen_key(self, table: Table) -> None:
        if self.heirs or table.has_wide_key:
            return
        alter, name, old = f"ALTER TABLE {table.name}", table["id"], f"small{next(self.numbers)}"
        self.sql(f"""BEGIN; {alter} RENAME {name} TO {old}; {alter} ADD {name} bigint; UPDATE {table.name} SET {name} = {old};
            {alter} DROP {old}; {alter} ADD PRIMARY KEY ({name}); COMMIT""")
        self.true_findings |= {"the primary key was changed", "lacks the columns of its key"}

    def swap_column(self, table: Table) -> None:
        alter, old, new = f"ALTER TABLE {table.name}", table["amount"], f"cents{next(self.numbers)}"
        self.sql(f"{alter} ADD {new} numeric; UPDATE {table.name} SET {new} = {old} * 100")
        if self.random.random() < 0.3:
            self.settle()
        self.sql(f"BEGIN; {alter} DROP {old}; {alter} RENAME {new} TO {old}; COMMIT")
        table.names["amount"] = [new, old]

    def add_column(self, table: Table) -> None:
        alter, name = f"ALTER TABLE {table.name}", f"extra{next(self.numbers)}"
        default, rewrite = self.random.choice(["5", "5", "random()"]), f"{alter} ALTER {table['id']} TYPE bigint"
        self.sql(f"BEGIN; {alter} ADD {name} numeric DEFAULT {default}; {self.random.choice(['', rewrite])}; COMMIT")
        table.names[name], table.defaults[name] = [name], default

    def retype(self, table: Table) -> None:
        self.sql(f"ALTER TABLE {table.name} ALTER {table['amount']} TYPE numeric(200, {next(self.numbers)})")

    def rename_label(self, _: Table) -> None:
        old, self.label = self.label, f"label{next(self.numbers)}"
        self.sql(f"ALTER TYPE state RENAME VALUE '{old}' TO '{self.label}'")

    def move_key(self, table: Table) -> None:
        if self.heirs or table.has_wide_key:
            return
        alter, old, new = f"ALTER TABLE {table.name}", table["id"], f"big{next(self.numbers)}"
        self.sql(f"""{alter} ADD {new} bigint; UPDATE {table.name} SET {new} = {self.random.choice(["", "-"])}{old};
            BEGIN; {alter} DROP {old}; {alter} RENAME {new} TO {old}; {alter} ADD PRIMARY KEY ({old}); COMMIT""")
        table.names["id"] = [new, old]
        self.true_findings |= {"the primary key was changed", "lacks the columns of its key"}

    def swap_table(self, table: Table) -> None:
        if self.heirs or table.partitions:
            return
        name, old = table.name, f"old{next(self.numbers)}"
        self.sql(f"""BEGIN; CREATE TABLE fresh (LIKE {name} INCLUDING ALL); INSERT INTO fresh TABLE {name};
            ALTER TABLE {name} RENAME TO {old}; ALTER TABLE fresh RENAME TO {name}; COMMIT""")
        if self.random.random() < 0.4:
            self.sql(f"DROP TABLE {old}")
            self.true_findings.add("the table was dropped")
        table.is_published = table.is_copied = table.hides = False
        if self.random.random() < 0.6:
            self.publish(table)

    def publish(self, table: Table) -> None:
        self.log.append(f"setup {table.name}")
        self.shop.setup(table.name)
        table.is_published = True

    def inherit(self, table: Table) -> None:
        if table.is_published and not table.partitions:
            self.heirs.append(f"heir{next(self.numbers)}")
            self.sql(f"CREATE TABLE {self.heirs[-1]} () INHERITS ({table.name})")

    def hide(self, table: Table) -> None:
        if table.is_published and table.is_copied:
            self.sql(f"ALTER TABLE {table.name} ALTER balance TYPE int USING balance + 1")
            self.has_hidden = table.hides = True

    def stop_or_start(self, _: Table) -> None:
        self.log.append("start" if self.is_down else "stop")
        if self.is_down:
            self.shop.start(*self.flags)
        else:
            self.shop.kill()
        self.is_down = not self.is_down

    def lose_slot(self, _: Table) -> None:
        self.log.append("lose the slot")
        self.shop.release()
        self.shop.scribe("stop")
        self.is_down, self.flags = True, ["--start-again"]
        self.true_findings.add("started again")
        for table in self.tables:
            table.is_copied = False

    def fail_over(self, _: Table) -> None:
        self.log.append("fail over")
        self.shop.postgres.promote_again()

    def compare(self, *arguments: str) -> list[Any]:
        """Plays the service manager, too: a follower ends with 2 if the database is away when it starts."""

        def compared() -> list[Any] | None:
            assert self.shop.process
            if self.shop.process.poll() is not None:
                assert self.shop.process.returncode in (2, -9), "the follower needs a person"
                self.shop.start(*self.flags)
            done = self.shop.scribe("compare", "--output=json", "--wait=3s", *arguments, code=None)
            is_early = "needs the follower" in done.stderr or "has not recorded or copied" in done.stderr
            assert done.returncode in (0, 3) or is_early, done.stderr
            lines = [json.loads(line) for line in done.stdout.splitlines()]
            assert not lines or (done.returncode == 0) == (len(lines) == 1), done.stdout + done.stderr
            return lines

        self.is_down = False
        self.log.append(f"compare {arguments}")
        *lines, last = wait("compare meets a follower", compared)
        assert self.has_hidden or not last["compared"]["suspects_tampering"], f"a false alarm: {lines}"
        return lines

    def settle(self) -> list[Any]:
        """Compares, judges the result, and names each secret for which a copy waits."""
        lines = self.compare()
        unfollowed = {line["unfollowed"]["name"]: line["unfollowed"]["reason"] for line in lines if "unfollowed" in line}
        held = [table for table in self.tables if "its copy waits" in unfollowed.get(f"public.{table.name}", "")]
        expected = {f"public.{name}" for name in [*(one.name for one in self.tables if not one.is_published), *self.heirs]}
        found = {name for name, reason in unfollowed.items() if "its copy waits" not in reason}
        assert found == expected, f"not followed: {unfollowed}, expected {expected}"
        entries, schema = self.shop.entries(), self.shop.row("schema")
        assert "SECRET" not in json.dumps(entries), "a secret is stored"
        assert not any(entry["key"].endswith("/%00") for entry in entries), "a row has no key"
        dropped = tuple(f"{self.shop.name}/{table['folder']}/" for table in schema["tables"] if table["is_dropped"])
        for line in lines:
            ((kind, about),) = line.items()
            if kind == "finding" and about["kind"] != "row":
                assert any(true in about["message"] for true in self.true_findings), f"a false alarm: {line}"
            elif kind != "unfollowed" and not (kind == "only_in_ledger" and about["key"].startswith(dropped)):
                assert self.has_hidden and "balance" in json.dumps(about), f"a false alarm: {line}"
            self.has_alarm |= kind != "unfollowed"
        for table in self.tables:
            table.is_copied = table.is_published and table not in held
            assert self.has_alarm or not table.hides, "a false pass: a hidden change raises no alarm"
            if table.is_copied:
                differing = {line["differs"]["key"] for line in lines if "differs" in line}
                self.check_rows(table, schema, entries, differing)
        for table in held:
            self.counts["copies that waited"] += 1
            self.log.append(f"exclude {table.name}.{table['password']}")
            self.shop.setup(flags=(f"--exclude-column={table.name}.{table['password']}",))
        return lines

    def check_rows(self, table: Table, schema: Any, entries: list[Any], differing: set[str]) -> None:
        """Each row that `compare` has passed must be in the ledger as the application reads it."""
        present = [one for one in schema["tables"] if not one["is_dropped"]]
        (folder,) = [one["folder"] for one in present if one["catalog"]["name"] == table.name]
        prefix, columns = f"{self.shop.name}/{folder}/", [column for column in table.names if column != "password"]
        latest = {entry["key"]: entry.get("value") for entry in entries if entry["key"].startswith(prefix)}
        stored = {key: json.loads(value) for key, value in latest.items() if value}
        texts = ", ".join(f'{table[column]}::text AS "{column}"' for column in columns)
        rows = json.loads(self.shop.sql(f"SELECT json_agg(r) FROM (SELECT {texts} FROM {table.own_rows()}) AS r"))
        rows = {prefix + row["id"] + (f"/{row['day']}" if table.has_wide_key else ""): row for row in rows}
        assert set(stored) == set(rows), f"a false pass: {stored} for {rows}"
        for key in set(rows) - differing:
            row, version = rows[key], stored[key]
            for column, text in row.items():
                values = [version[name] for name in table.names[column] if name in version] or [table.defaults.get(column)]
                assert text in values, f"a false pass in {column}: {version} for {row}"

    def check_repairs(self, entries: list[Any]) -> None:
        """A repair must have a value that the version before it lacks, or lack one."""
        before: dict[str, Any] = {}
        for entry in (entry for entry in entries if "/public." in entry["key"]):
            values = Counter(json.loads(entry.get("value", "{}")).values())
            if entry.get("metadata", {}).get("source-operation") == "repair":
                assert values != before.get(entry["key"]), f"a repair of an unchanged row: {entry}"
                self.counts["repairs"] += 1
            before[entry["key"]] = values

    def play(self) -> None:
        self.begin()
        often = [self.stop_or_start, self.stop_or_start, self.rename_column, self.rename_secret, self.swap_column]
        often += [self.add_column, self.retype, self.rename_label, self.swap_table]
        steps = 2 * often + [self.move_key, self.inherit, self.hide, self.hide, self.lose_slot, self.fail_over, self.fail_over]
        steps += [self.rehash_secret, self.rehash_secret, self.rename_label_and_back, self.widen_key]
        steps += 2 * [self.add_day_to_key, self.partition, self.remove_partition, self.add_label, self.lose_slot]
        for _ in range(self.random.randint(3, 8)):
            step, table = self.random.choice(steps), self.random.choice(self.tables)
            step(table)
            self.counts[step.__name__] += 1
            for _ in range(self.random.randint(0, 2)):
                self.change(self.random.choice([table, *self.tables]))
            if self.random.random() < 0.1:
                self.settle()
        self.settle()
        if not all(table.is_copied for table in self.tables):
            for table in self.tables:
                self.publish(table)
            self.settle()
        entries = self.shop.entries()
        findings = " ".join(entry["value"] for entry in entries if entry["key"].endswith("/findings"))
        versions = [json.loads(entry["value"]) for entry in entries if "/public." in entry["key"] and "value" in entry]
        missing = self.notes - {version.get("note") for version in versions}
        assert not missing or "started again" in findings or "lacks the columns" in findings, f"missing: {missing}"
        self.check_repairs(entries)
        self.counts["changes"] += len(self.notes)
        self.counts["changes missing with a finding"] += len(missing)


def work(seeds: range) -> Counter[str]:
    counts: Counter[str] = Counter()
    with ExitStack() as shared:
        postgres, ledger = Postgres(shared), Ledger(shared)
        for seed in seeds:
            with ExitStack() as stack:
                shop = Shop(stack, postgres, ledger)
                story = Story(seed, shop, counts)
                try:
                    story.play()
                except Exception:
                    steps = "\n".join(story.log)
                    print(f"seed {seed} is WRONG: {traceback.format_exc()[-2000:]}{steps}\n{shop.log.read_text()}", flush=True)
                    counts["wrong"] += 1
                shop.release()
                shop.scribe("stop")
                postgres.sql(f"DROP DATABASE {shop.database} WITH (FORCE)")
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--at-once", type=int, default=3, help="servers that play seeds side by side")
    arguments, started = parser.parse_args(), time.monotonic()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    with ThreadPoolExecutor(arguments.at_once) as pool:
        counts = sum(pool.map(work, [seeds[at :: arguments.at_once] for at in range(arguments.at_once)]), Counter[str]())
    wrong = counts.pop("wrong", 0)
    print(f"{arguments.seeds} seeds in {time.monotonic() - started:.0f} s: {wrong} wrong")
    print(", ".join(f"{name.replace('_', ' ')}: {count}" for name, count in sorted(counts.items())))
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
