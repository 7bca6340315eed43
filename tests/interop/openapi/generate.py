"""generate.py SCRIBE TOOLS: the steps of tests/interop/openapi/run."""

import shutil
import subprocess
import sys
from pathlib import Path

from rig import Binary, Node, workplace

HERE = Path(__file__).parent


def run(work: Path, *command: str | Path) -> str:
    done = subprocess.run(command, cwd=work, capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        sys.exit(f"error: {command[0]} exits with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def python_receipt(work: Path, tools: Path, *ledger: str) -> str:
    # The hooks only format the code.
    (work / "config.json").write_text('{"package_name_override": "generated", "post_hooks": []}')
    run(work, tools / "bin/openapi-python-client", "generate", "--path=openapi.json", "--meta=none", "--config=config.json")
    return run(work, tools / "bin/python", shutil.copy(HERE / "test_client.py", work), *ledger)


def typescript_receipt(work: Path, tools: Path, *ledger: str) -> str:
    (work / "node_modules").symlink_to(tools / "node_modules")
    run(work, "node_modules/.bin/openapi-typescript", "openapi.json", "--output=generated.d.ts")
    program = shutil.copy(HERE / "client.test.mjs", work)
    options = "--noEmit --strict --allowJs --checkJs --skipDefaultLibCheck --target es2022 --module preserve"
    run(work, "node_modules/.bin/tsc", *options.split(), program)
    call = "import('./client.test.mjs').then((test) => test.receipt(...process.argv.slice(1))).then(console.log)"
    return run(work, "node", "--eval", call, *ledger)


def main() -> None:
    scribe = Binary(Path(sys.argv[1]))
    tools = Path(sys.argv[2])
    with workplace() as work:
        node = Node(work).start(scribe)
        node.publish()
        vkey = node.ask(scribe, "checkpoint", "--print", "vkey").strip()
        description = node.require("GET", "/openapi.json")
        (work / "openapi.json").write_bytes(description.body)
        (work / "value").write_text("paid")
        for name, receipt in (("python", python_receipt), ("typescript", typescript_receipt)):
            token = node.ask(scribe, "access", "add", name, f"--read={name}/", f"--write={name}/").strip()
            (work / "receipt").write_text(receipt(work, tools, node.url, token))
            node.ask(scribe, "verify", "receipt", f"--vkey={vkey}", f"--entry-key={name}/order 7", "--value=value")
            print(f"openapi: the {name} client puts, appends, queries and fetches a valid receipt")
        for methods in description.json()["paths"].values():
            for operation in methods.values():
                name = operation["operationId"]
                if not (work / f"generated/api/default/{name}.py").exists():
                    sys.exit(f"error: openapi-python-client leaves out the operation {name}")
                if bare := [one["name"] for one in operation.get("parameters", []) if "description" not in one]:
                    sys.exit(f"error: {name} does not describe {bare}; hint: add them to routes/openapi/parameters.rs")


if __name__ == "__main__":
    main()
