"""kubernetes.py SCRIBE WORK: a workload writes with a service account token of a real kube-apiserver."""

import json
import ssl
import subprocess
import sys
import urllib.request
from pathlib import Path

from company import Company
from rig import Process, free_port

ACCESS = """
[issuers.cluster]
url = "{url}"
audience = "ledger"
{more}

[principals.shop]
write = ["t/"]
[[principals.shop.identities]]
issuer = "cluster"
sub = "system:serviceaccount:default:shop"
claims = {{ "/kubernetes.io/serviceaccount/uid" = "{uid}" }}
"""
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


class Kubernetes:
    def __init__(self, work: Path) -> None:
        certificate = """req -x509 -newkey rsa:2048 -nodes -keyout kube.key -out kube.crt -subj /CN=kube
            -addext subjectAltName=IP:127.0.0.1"""
        subprocess.run(["openssl", *certificate.split()], cwd=work, check=True, capture_output=True)
        self.tls = ssl.create_default_context(cafile=work / "kube.crt")
        etcd, peer, port = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", free_port()
        flags = f"""--listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer}
            --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"""
        Process(["etcd", *flags.split()], work, log="etcd.log")
        (work / "users.csv").write_text("secret,tester,1,system:masters\n")
        self.url = f"https://127.0.0.1:{port}"
        flags = f"""--etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={port} --advertise-address=127.0.0.1
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 --token-auth-file=users.csv
            --authorization-mode=RBAC --tls-cert-file=kube.crt --tls-private-key-file=kube.key
            --service-account-issuer={self.url} --service-account-key-file=kube.crt
            --service-account-signing-key-file=kube.key"""
        server = Process(["kube-apiserver", *flags.split()], work, log="kube.log")
        server.wait_for(
            "kube-apiserver is ready", lambda: self.ask("GET", "/readyz") and self.ask("GET", "/api/v1/namespaces/default")
        )

    def ask(self, method: str, path: str, body: object = None) -> bytes:
        headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls) as response:
            return bytes(response.read())

    def account(self, name: str, *audiences: str) -> tuple[str, str]:
        """Makes a service account. Returns its uid, and a token."""
        uid = json.loads(self.ask("POST", ACCOUNTS, {"metadata": {"name": name}}))["metadata"]["uid"]
        made = self.ask("POST", f"{ACCOUNTS}/{name}/token", {"spec": {"audiences": audiences, "expirationSeconds": 600}})
        return uid, json.loads(made)["status"]["token"]


def main(scribe: str, work: Path) -> None:
    kubernetes, company = Kubernetes(work), Company(scribe, work, "kubernetes")
    uid, token = kubernetes.account("shop", "ledger")
    (work / "node-token").write_text(kubernetes.account("scribe")[1])
    with_ca = 'ca_file = "../kube.crt"'
    for more, words in (("", "invalid peer certificate"), (with_ca, "`node_token_file` names a token")):
        said = company.apply(ACCESS.format(url=kubernetes.url, uid=uid, more=more))
        assert words in said, said
    said = company.apply(ACCESS.format(url=kubernetes.url, uid=uid, more=f'{with_ca}\nnode_token_file = "{work}/node-token"'))
    assert "warning" not in said, said

    def append(token: str) -> subprocess.CompletedProcess[str]:
        (work / "token").write_text(token)
        return company.binary.run("append", "t/a", "--token-file=token", f"--server={company.node.url}", cwd=work, stdin="{}\n")

    assert append(token).returncode == 0
    assert "`aud` is" in append((work / "node-token").read_text()).stderr
    kubernetes.ask("DELETE", f"{ACCOUNTS}/shop")
    assert "matches no identity" in append(kubernetes.account("shop", "ledger")[1]).stderr
    assert company.values("t/a") == ["{}"]
    print("sign-in: a service account of kube-apiserver writes; a later one with its name does not")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
