"""The processors that have packages. Builds the program for each, and runs that of another processor under qemu-user."""

import os
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Platform:
    """Linux with glibc on one processor, as each tool names it."""

    name: str
    machine: str
    debian: str
    npm: str
    elf_machine: int

    @property
    def target(self) -> str:
        return f"{self.machine}-unknown-linux-gnu"

    @property
    def is_native(self) -> bool:
        return (sys.platform, os.uname().machine) == ("linux", self.machine)

    def tool(self, name: str) -> str:
        return name if self.is_native else f"{self.machine}-linux-gnu-{name}"

    def require_tools(self) -> None:
        for tool in [] if self.is_native else [self.tool("gcc"), f"qemu-{self.machine}"]:
            if not shutil.which(tool):
                packages = f"gcc-{self.machine.replace('_', '-')}-linux-gnu libc6-dev-{self.debian}-cross qemu-user"
                sys.exit(f"error: {self.name} needs `{tool}` on this machine\nhint: apt-get install {packages}")

    def build(self, profile: str) -> Path:
        self.require_tools()
        command = ["cargo", "build", "--profile", profile, "--locked", "-p", "scribe-ledger", "--bin", "scribe"]
        directory, variables = ROOT / os.environ.get("CARGO_TARGET_DIR", "target"), dict(os.environ)
        if not self.is_native:
            library = subprocess.check_output(["rustc", "--print=target-libdir", "--target", self.target], cwd=ROOT, text=True)
            if not Path(library.strip()).is_dir():
                sys.exit(f"error: Rust has no standard library for {self.name}\nhint: rustup target add {self.target}")
            command += ["--target", self.target]
            directory /= self.target
            variables.setdefault(f"CARGO_TARGET_{self.target.upper().replace('-', '_')}_LINKER", self.tool("gcc"))
        subprocess.run(command, cwd=ROOT, env=variables, check=True)
        return directory / ("debug" if profile == "dev" else profile) / "scribe"


X86_64 = Platform("x86-64", machine="x86_64", debian="amd64", npm="x64", elf_machine=62)
ARM64 = Platform("arm64", machine="aarch64", debian="arm64", npm="arm64", elf_machine=183)
BY_NAME = {platform.name: platform for platform in (X86_64, ARM64)}
ALLOWED = f"Linux on {' or '.join(BY_NAME)}"


def here() -> Platform:
    for platform in BY_NAME.values():
        if platform.is_native:
            return platform
    sys.exit(f"error: this machine must run {ALLOWED}, found {sys.platform} on {os.uname().machine}")


def of_binary(binary: Path) -> Platform:
    try:
        with binary.open("rb") as file:
            header = file.read(20)
    except OSError as error:
        sys.exit(f"error: cannot read {binary}: {error.strerror}")
    for platform in BY_NAME.values():
        if header.startswith(b"\x7fELF\x02\x01") and int.from_bytes(header[18:], "little") == platform.elf_machine:
            return platform
    sys.exit(f"error: {binary} is not a program for {ALLOWED}")


def runnable(binary: Path, work: Path) -> Path:
    """The binary, or a script in `work` that emulates it. An emulated program cannot start itself, as `cluster up` does."""
    platform = of_binary(binary)
    if platform.is_native:
        return binary.resolve()
    platform.require_tools()
    command = [f"qemu-{platform.machine}", "-L", f"/usr/{platform.machine}-linux-gnu", "-0", "scribe"]
    if platform == ARM64:
        # The default processor authenticates pointers, which is slow to emulate.
        command += ["-cpu", "neoverse-n1"]
    wrapper = work / f"scribe-{platform.name}"
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join([*command, str(binary.resolve())])} "$@"\n')
    wrapper.chmod(0o755)
    return wrapper
