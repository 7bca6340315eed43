"""A real PostgreSQL. Its programs must be on the PATH."""

import functools
import os
import shutil
import signal
import subprocess
import tempfile
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .processes import Failed, Process, free_port

# PostgreSQL refuses to run as root.
OWNER: dict[str, Any] = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.getuid() == 0 else {}
TEMPLATE_LOCK = threading.Lock()


def give_away(path: str | Path) -> None:
    if OWNER:
        subprocess.run(["chown", "-R", f"{OWNER['user']}:{OWNER['group']}", path], check=True)


@functools.cache
def template() -> tempfile.TemporaryDirectory[str]:
    """A copy of it is made faster than `initdb` runs."""
    directory = tempfile.TemporaryDirectory(prefix="scribe-")
    give_away(directory.name)
    command = ["initdb", directory.name, "-Uadmin", "-Atrust", "-EUTF8", "--no-locale", "--no-sync"]
    subprocess.run(command, cwd="/", stdout=subprocess.DEVNULL, check=True, **OWNER)
    return directory


class Postgres:
    """A server that ends with the stack. `admin` may do all, and `follower` may only log in."""

    def __init__(self, stack: ExitStack, variables: dict[str, str] | None = None, **settings: object) -> None:
        self.variables = variables or {}
        self.home, self.port = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="scribe-"))), free_port()
        self.data = self.home / "data"
        self.settings = {"wal_level": "logical", "fsync": "off", "max_replication_slots": 99, "max_wal_senders": 40} | settings
        with TEMPLATE_LOCK:
            shutil.copytree(template().name, self.data)
        give_away(self.home)
        self.start()
        stack.callback(self.stop)
        self.version = int(self.sql("CREATE ROLE follower LOGIN; SHOW server_version_num")) // 10_000

    def start(self) -> None:
        settings = [f"--{name}={value}" for name, value in self.settings.items()]
        command = ["postgres", "-D", self.data, "-k", self.home, "-h", "127.0.0.1", "-p", self.port, *settings]
        self.process = Process(command, self.home, variables=self.variables, **OWNER)
        ready = ["pg_isready", "-qd", self.dsn("postgres")]
        self.process.wait_for("PostgreSQL starts", lambda: subprocess.run(ready).returncode == 0, 120)

    def stop(self, how: signal.Signals = signal.SIGQUIT) -> None:
        """SIGQUIT ends all its processes without a checkpoint, as a crash does."""
        self.process.stop(how, 120)

    def copy_files(self) -> Path:
        """Restarts, and returns a copy of the files in between, with the slots."""
        self.stop(signal.SIGINT)
        copy = Path(shutil.copytree(self.data, tempfile.mkdtemp(dir=self.home), dirs_exist_ok=True))
        self.start()
        return copy

    def promote_again(self, data: Path | None = None) -> None:
        """Restarts as a standby, from other files if they are given, and takes a new timeline."""
        self.stop(signal.SIGINT)
        self.data = data or self.data
        (self.data / "standby.signal").touch()
        give_away(self.home)
        self.start()
        self.sql("SELECT pg_promote()")

    def dsn(self, database: str, user: str = "admin") -> str:
        return f"host={self.home} port={self.port} dbname={database} user={user}"

    def sql(self, text: str, database: str = "postgres", user: str = "admin", code: int | None = 0) -> str:
        command = ["psql", "-XAtq", "-vON_ERROR_STOP=1", self.dsn(database, user)]
        done = subprocess.run(command, input=text, capture_output=True, text=True)
        if code not in (None, done.returncode):
            raise Failed(f"psql exits with {done.returncode}, not {code}:\n{done.stdout}{done.stderr}")
        return done.stdout.strip() if code == 0 else done.stderr
