"""A filter that spells a value otherwise than PostgreSQL does is never signed, and erases nothing."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from shops import SCRIBE, Shop, run
from test_erasure import own_ledger

SPELLINGS = Path(__file__).resolve().parents[3] / "testdata/postgres-spellings.tsv"
# The connector's settings, as far as they affect how values are read and printed.
SETTINGS = """SET DateStyle = ISO; SET TimeZone = UTC; SET IntervalStyle = iso_8601; SET extra_float_digits = 3;
    SET bytea_output = hex; SET lc_monetary = 'C';"""
# Stores the value in the column, and returns what the server prints for it, if that still equals the value.
STORE = """CREATE FUNCTION store(name text, value text) RETURNS text LANGUAGE plpgsql AS $$
    DECLARE printed text;
    BEGIN
        EXECUTE format('UPDATE spellings SET %1$I = %2$s RETURNING CASE WHEN %1$I = %2$s THEN concat(%1$I) END', name, value)
            INTO printed;
        RETURN coalesce('[' || printed || ']', 'none');
    EXCEPTION WHEN data_exception THEN RETURN 'none';
    END $$;"""
USERS = """CREATE TABLE users (
        id int PRIMARY KEY, email text, is_admin boolean, amount numeric(12,2), code char(5), tags text[], score numeric,
        seen timestamptz DEFAULT '2026-03-01 09:00Z');
    INSERT INTO users VALUES (1, 'ann', true, 500, 'ab', '{admin}', 1.50), (2, 'bob', false, 7, 'cd', '{}', 2);"""
# A column, a value as a person writes it, its stored spelling, and the suggested test. Only Ann's row has these values.
MISSPELT = [
    ("is_admin", "true", "t", "=t"),
    ("amount", "500", "500.00", "=500.00"),
    ("code", "ab", "ab   ", '="ab   "'),
    ("tags", "admin", "{admin}", ":*admin*"),
]


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def expression(kind: str, text: str) -> str:
    """The input in SQL, as it would be compared with a column of this type."""
    if kind in ("integer", "bigint"):
        # `id = 5.0` is valid, although `'5.0'::integer` is not.
        return f"{literal(text)}::numeric"
    if kind.endswith("[]") and not text.startswith("{"):
        return f"ARRAY[{literal(text)}]::{kind}"
    return literal(text)


def test_spellings_are_those_of_the_server(_: ExitStack, shop: Shop) -> None:
    rows = {f"c{number}": line.split("\t") for number, line in enumerate(SPELLINGS.read_text().splitlines()[1:], 2)}
    columns = ", ".join(f"{name} {row[0]}" for name, row in rows.items())
    shop.sql(f"CREATE TABLE spellings (id int PRIMARY KEY, {columns}); INSERT INTO spellings VALUES (1); {STORE}")
    calls = [f"SELECT store('{name}', {literal(expression(kind, text))});" for name, (kind, text, _wanted) in rows.items()]
    printed = shop.sql(SETTINGS + "".join(calls)).splitlines()
    wrong = [(row, found) for row, found in zip(rows.values(), printed, strict=True) if found != row[2]]
    assert rows and not wrong, wrong

    # The connector stores the same text, in its first copy and in a change.
    shop.setup("spellings")
    shop.follow()
    shop.sql(f"INSERT INTO spellings SELECT 2, {', '.join(rows)} FROM spellings")
    shop.same()
    for stored in (shop.row("public.spellings/1"), shop.row("public.spellings/2")):
        wrong = [(row, stored[name]) for name, row in rows.items() if row[2] not in ("none", f"[{stored[name]}]")]
        assert not wrong, wrong


class Users:
    """A followed table in a ledger of its own."""

    def __init__(self, stack: ExitStack, shared: Shop) -> None:
        self.shop = shop = own_ledger(stack, shared)
        shop.sql(USERS)
        shop.setup("users")
        shop.follow()
        shop.same()
        shop.release()
        self.table, self.file = f"{shop.name}/public.users/", shop.ledger.home / "result.evidence"
        self.prefixes = [self.table, f"{shop.name}/", ""]
        self.ann = self.table + "1"
        self.vkey = self.scribe("vkey").stdout.strip()

    def scribe(self, *arguments: object, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        return run(SCRIBE, *arguments, code=code, env=os.environ | self.shop.variables, cwd=self.shop.ledger.home)

    def found(self, *question: str) -> tuple[list[str], str]:
        """The keys of an unsigned query's results, and its summary."""
        done = self.scribe("query", *question, "--output=json")
        return [json.loads(line)["key"] for line in done.stdout.splitlines()], done.stderr

    def signed(self, *question: str) -> tuple[int, str]:
        """The number of results in a verified file, and the query's summary."""
        summary = self.scribe("query", *question, "--out", self.file).stderr
        verdict = self.scribe(
            "verify", "--conclusive=false", self.file, "--vkey", self.vkey, "--output=json"
        ).stdout.splitlines()[-1]
        self.file.unlink()
        return json.loads(verdict)["results"], summary

    def is_not_signed(self, suggestion: str, *question: str) -> None:
        refusal = self.scribe("query", *question, "--out", self.file, code=1).stderr
        assert suggestion in refusal and not self.file.exists(), (question, refusal)
        keys, summary = self.found(*question)
        assert not keys and suggestion in summary, (question, keys, summary)

    def forget(self, prefix: str, terms: str, flag: str, code: int = 0) -> str:
        return self.scribe("forget", "T-1", "--in", prefix, "--filter", terms, flag, code=code).stderr


def test_other_spellings_are_not_signed(stack: ExitStack, shared: Shop) -> None:
    users = Users(stack, shared)
    for prefix in users.prefixes:
        for column, written, stored, test in MISSPELT:
            wrong, suggested = f"{column}={written}", column + test
            users.is_not_signed(suggested, prefix, wrong)
            for terms in (suggested, f"{wrong} OR {suggested}", f'{column}="{stored}"', f'{column}=({written} OR "{stored}")'):
                count, summary = users.signed(prefix, terms)
                assert count == 1 and "store" not in summary, (prefix, terms, summary)
                assert users.found(prefix, terms)[0] == [users.ann], (prefix, terms)


def test_other_spellings_erase_nothing(stack: ExitStack, shared: Shop) -> None:
    users = Users(stack, shared)
    size = users.shop.ledger.size()
    for prefix in users.prefixes[:2]:
        for column, written, stored, test in MISSPELT:
            # The second filter also matches Bob's row, so there would be something to erase.
            for terms in (f"{column}={written}", f"{column}={written} OR email=bob"):
                refusal = users.forget(prefix, terms, "--yes", code=1)
                assert column + test in refusal, (prefix, terms, refusal)
            users.forget(prefix, f'{column}=({written} OR "{stored}")', "--dry-run")
    assert not [entry for entry in users.shop.ledger.entries("", size) if entry["kind"] in ("erase", "delete")]
    assert all("value" in entry for entry in users.shop.entries("public.users/"))

    users.forget(users.table, "is_admin=(true OR t)", "--yes")
    assert ["value" in entry for entry in users.shop.entries("public.users/")[:2]] == [False, True]
    users.forget(users.prefixes[1], "amount=(7 OR 7.00)", "--yes")
    assert not any("value" in entry for entry in users.shop.entries("public.users/"))


def test_other_spellings_behind_a_role_are_not_signed(stack: ExitStack, shared: Shop) -> None:
    users = Users(stack, shared)
    for column, written, stored, _test in MISSPELT:
        users.scribe("describe", users.table, "--time=seen", "--who", column)
        for prefix in users.prefixes:
            # Names are compared without the spaces that pad a `char` column.
            if stored.strip() == written:
                assert users.signed(prefix, "--who", written)[0] == 1, (prefix, column)
            else:
                users.is_not_signed(f"as “{stored}”", prefix, "--who", written)
            assert users.signed(prefix, "--who", written, "--who", stored)[0] == 1, (prefix, column)


def test_spellings_that_may_be_right_are_signed(stack: ExitStack, shared: Shop) -> None:
    users = Users(stack, shared)
    for prefix in users.prefixes:
        count, summary = users.signed(prefix, "id=ann OR email=ann")
        assert count == 1 and "store" not in summary, (prefix, summary)
        # A numeric without a scale keeps the digits that it was given, so the node cannot tell how 1.5 is stored.
        for results, summary in (users.signed(prefix, "score=1.5"), users.found(prefix, "score=1.5")):
            assert not results and "score>=1.5 score<=1.5" in summary, (prefix, summary)
