"""A new site of Wagtail runs all its migrations while it is followed. No comparison may raise an alarm."""

import os
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from rig.postgres import Postgres
from shops import Ledger, Shop, directory, run

# Names each migration when it is done, and waits for a line.
MIGRATE = """
import django
from django.core.management import call_command
from django.core.management.commands.migrate import Command

class Stepwise(Command):
    def migration_progress_callback(self, action, migration=None, fake=False):
        if action == "apply_success":
            print(migration, flush=True)
            input()

django.setup()
call_command(Stepwise(), verbosity=0, skip_checks=True)
"""
TABLES = """SELECT string_agg(oid::text, ',' ORDER BY oid) FROM pg_class
    WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace"""
# A new site has no revision, and a later migration makes `jsonb` of this text.
REVISION = """INSERT INTO wagtailcore_pagerevision (submitted_for_moderation, created_at, content_json, page_id)
    SELECT false, now(), '{"title":"Root",   "content_type":1}', min(id) FROM wagtailcore_page"""


def main() -> int:
    programs = Path(sys.argv[1], "bin")
    with ExitStack() as stack:
        shop, site = Shop(stack, postgres := Postgres(stack), Ledger(stack)), directory(stack)
        run(programs / "wagtail", "start", "shop", site)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": shop.database, "USER": "admin"}
        database |= {"HOST": str(postgres.home), "PORT": str(postgres.port)}
        (site / "shop/settings/local.py").write_text(f"DATABASES = {{'default': {database!r}}}")
        variables, tables, count = os.environ | {"DJANGO_SETTINGS_MODULE": "shop.settings.dev"}, "", 0
        alarms: list[str] = []
        command, pipe = [str(programs / "python"), "-c", MIGRATE], subprocess.PIPE
        with subprocess.Popen(command, cwd=site, env=variables, stdin=pipe, stdout=pipe, text=True) as django:
            assert django.stdin and django.stdout
            for migration in django.stdout:
                count += 1
                if migration.startswith("wagtailcore.0040_"):
                    shop.sql(REVISION)
                # As a deployment does: `setup` after each migration that makes a table.
                if tables != (tables := shop.sql(TABLES)):
                    shop.setup_with_text_keys(("--schema=public",))
                    if not shop.process:
                        shop.follow()
                    alarms += [f"after {migration.strip()}: {line}" for line in shop.compare()]
                print(file=django.stdin, flush=True)
        assert django.returncode == 0, "a migration failed"
        done = shop.scribe("compare", code=None)
        marks = Counter(entry.get("metadata", {}).get("source-migration") for entry in shop.entries("public."))
        print(run(programs / "wagtail", "--version").stdout.strip())
        print(f"{count} migrations, {tables.count(',') + 1} tables, {len(alarms)} alarms", *alarms, sep="\n")
        print(f"versions of a migration, by its columns: { {columns: n for columns, n in marks.items() if columns} }")
        print(f"compare exits with {done.returncode}: {done.stdout.strip()}")
    return int(bool(alarms or done.returncode))


if __name__ == "__main__":
    sys.exit(main())
