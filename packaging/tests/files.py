"""Checks that rules, dashboard, runbook and manifests agree with each other and with the program."""
import json
import os
import re
import sys
from pathlib import Path

import yaml
from common import PACKAGING, ROOT, run

scribe, work = map(Path, sys.argv[1:])
groups = [yaml.safe_load(path.read_text())["groups"][0] for path in PACKAGING.glob("monitoring/*.rules.yml")]
rules = [rule for group in groups for rule in group["rules"] if "alert" in rule]
tests = "".join(path.read_text() for path in PACKAGING.glob("tests/*.rules.test.yml"))
for rule in rules:
    name = rule["alert"]
    assert rule["annotations"]["runbook_url"].endswith(f"docs/monitoring.md#{name.lower()}"), name
    assert f"\n### {name}\n" in (ROOT / "docs/monitoring.md").read_text(), f"{name} has no paragraph"
    assert name in tests, f"{name} has no test"

panels = json.loads((PACKAGING / "monitoring/scribe.dashboard.json").read_text())["panels"]
targets = [target for panel in panels for target in panel.get("targets", [])]
metrics = {name for item in rules + targets for name in re.findall(r"\b(?:scribe|process)_\w+", item["expr"])}
# Some metrics need a cluster, an archive or a witness; alerts.py reads those from running nodes.
program = scribe.read_bytes()
unknown = [name for name in metrics if name.encode() not in program]
assert not unknown, f"the program has no such metrics: {unknown}"

unit = (PACKAGING / "systemd/scribe.service").read_text()
assert re.search(r"^ExecReload=.*kill -HUP", unit, re.M) and "\nStartLimitIntervalSec=0\n" in unit
assert "\nReadOnlyPaths=/etc/scribe\n" in unit

manifests = {item["kind"]: item.get("spec") for item in yaml.safe_load_all((PACKAGING / "kubernetes/scribe.yaml").read_text())}
network, pod = manifests["NetworkPolicy"], manifests["StatefulSet"]["template"]
own_pods = {"podSelector": {"matchLabels": pod["metadata"]["labels"]}}
ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
sources = {port["port"]: rule.get("from") for rule in network["ingress"] for port in rule["ports"]}
assert network["podSelector"] == own_pods["podSelector"] and sources == {ports["https"]: None, ports["raft"]: [own_pods]}, sources

settings = os.environ | {"SCRIBE_CONFIG": str(PACKAGING / "kubernetes/scribe.toml")}
run(scribe, "check-config", cwd=work, env=settings)
print(f"{len(rules)} alerts have a paragraph and a test; the program has all {len(metrics)} metrics, and takes the pods' settings")
