"""Each `sslmode` and each way to log in. `psql` gets the same address, and must succeed or fail alike."""

import os
from contextlib import ExitStack
from pathlib import Path

from rig import free_port
from rig.postgres import Postgres, give_away
from shops import Shop, run

PASSWORD, IN_URL = "pä ss/w@rd'", "p%C3%A4%20ss%2Fw%40rd%27"
RULES = """local all admin trust
hostssl all follower 127.0.0.1/32 scram-sha-256
hostnossl all plain 127.0.0.1/32 scram-sha-256
host all old 127.0.0.1/32 md5
hostssl all clear 127.0.0.1/32 password
hostssl all holder 127.0.0.1/32 cert
"""


def certify(home: Path, name: str, subject: str, *extensions: str, signer: str = "") -> None:
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-sha384"]
    command += ["-subj", f"/CN={subject}", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
    if signer:
        command += ["-CA", f"{signer}.crt", "-CAkey", f"{signer}.key", "-addext", "basicConstraints=CA:FALSE"]
    run(*command, *(f"-addext={extension}" for extension in extensions), cwd=home)


def use(postgres: Postgres, certificate: str) -> None:
    home = postgres.home
    postgres.stop()
    give_away(home)
    postgres.settings |= {"ssl": "on", "ssl_ca_file": home / "ca.crt"}
    postgres.settings |= {"ssl_cert_file": home / f"{certificate}.crt", "ssl_key_file": home / f"{certificate}.key"}
    postgres.start()


def test_tls_passwords_urls_and_variables(stack: ExitStack, shared: Shop) -> None:
    shop = Shop(stack, postgres := Postgres(stack), shared.ledger)
    home, own, quoted = postgres.home, shop.log.parent, PASSWORD.replace("'", "''")
    shop.sql(f"""CREATE TABLE t (id int PRIMARY KEY); ALTER ROLE follower PASSWORD '{quoted}'; CREATE ROLE holder LOGIN;
        CREATE ROLE plain LOGIN PASSWORD '{quoted}'; CREATE ROLE clear LOGIN PASSWORD '{quoted}';
        SET password_encryption = md5; CREATE ROLE old LOGIN PASSWORD '{quoted}'""")
    shop.setup("t")
    base = {"PGHOST": "db.test", "PGHOSTADDR": "127.0.0.1", "PGPORT": str(postgres.port), "PGDATABASE": shop.database}
    base |= {"PGUSER": "follower", "PGPASSWORD": PASSWORD}

    def check(address: str, refusal: str = "", **variables: str) -> None:
        shop.dsn, shop.variables = address, {name: value for name, value in (base | variables).items() if value}
        done = shop.scribe("setup", code=1 if refusal else 0)
        assert refusal in done.stderr and PASSWORD not in done.stderr, f"{address}: {done.stderr}"
        run("psql", "-Xwc", "", *filter(None, [address]), env=os.environ | shop.variables, code=2 if refusal else 0)

    check("sslmode=prefer")
    check("sslmode=require", "ssl = off")
    certify(home, "ca", "ca")
    certify(home, "stranger", "db.test")
    # psql 14 looks for an address among the DNS names.
    certify(home, "server", "unused", "subjectAltName=DNS:db.test,IP:127.0.0.1,DNS:127.0.0.1", signer="ca")
    certify(home, "holder", "holder", signer="ca")
    for file in "holder.crt", "holder.key":
        (home / file).rename(own / file)
    (postgres.data / "pg_hba.conf").write_text(RULES)
    use(postgres, "server")
    ca, stranger = f"sslrootcert={home}/ca.crt", f"sslrootcert={home}/stranger.crt"
    check("sslmode=disable", "no pg_hba.conf entry")
    for mode in "allow", "prefer", "require":
        check(f"sslmode={mode} channel_binding=require" if mode != "allow" else "sslmode=allow")
        check(f"sslmode={mode} user=plain", "no pg_hba.conf entry" if mode == "require" else "")
    check("sslmode=disable user=plain")
    check("sslmode=disable user=plain channel_binding=require", "channel_binding")
    check(f"sslmode=require {stranger}", "TLS with the database failed")
    check("sslmode=verify-ca", "needs a CA's certificate")
    check(f"sslmode=verify-ca {ca} host=other.test")
    check(f"sslmode=verify-ca {stranger} host=other.test", "TLS with the database failed")
    check(f"sslmode=verify-full {ca}")
    check(f"sslmode=verify-full {ca} host=127.0.0.1")
    check(f"{ca} host=other.test", "not valid for name", PGSSLMODE="verify-full")
    check("user=old")
    check("user=clear")
    check("user=clear channel_binding=require", "channel_binding")
    check("user=holder sslmode=require", "certificate")
    check(f"user=holder sslcert={own}/holder.crt sslkey={own}/holder.key")
    # Before OpenSSL 3.2, this makes a certificate of version 1.
    run("openssl", "req", "-new", "-key", own / "holder.key", "-subj", "/CN=holder", "-out", "holder.csr", cwd=home)
    run("openssl", "x509", "-req", "-in", "holder.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-out", own / "v1.crt", cwd=home)
    check(f"user=holder sslcert={own}/v1.crt sslkey={own}/holder.key")
    check(f"sslcert={own}/missing.crt ssl_max_protocol_version=TLSv1.2 krbsrvname=postgres sslpassword=unused")
    check("ssl_min_protocol_version=TLS1.3", "a version of TLS")
    check("", "password authentication failed", PGPASSWORD="wrong")
    check("", "asks for the password", PGPASSWORD="")
    (own / ".pgpass").write_text(f"db.test:*:*:follower:{PASSWORD}\n")
    (own / ".pgpass").chmod(0o600)
    check("", PGPASSWORD="", PGPASSFILE=str(own / ".pgpass"))
    (own / "services").write_text("[shop]\nuser=plain\n")
    check("service=shop sslmode=disable", PGSERVICEFILE=str(own / "services"))
    # One certificate that signs itself and has only a common name, as PostgreSQL's manual makes it.
    use(postgres, "stranger")
    check(f"sslmode=verify-full {stranger}")
    check(f"sslmode=verify-full {stranger} host=other.test", "not valid for name")
    # The common name counts unless the certificate has another name of the host's kind.
    for other, refusal in ("IP:127.0.0.1", ""), ("DNS:other.test", "not valid for name"):
        certify(home, "mixed", "db.test", f"subjectAltName={other}", signer="ca")
        use(postgres, "mixed")
        check(f"sslmode=verify-full {ca}", refusal)
    # The manual's other way makes a certificate of version 1.
    run("openssl", "req", "-new", "-key", "server.key", "-subj", "/CN=db.test", "-out", "first.csr", cwd=home)
    run("openssl", "x509", "-req", "-in", "first.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-out", "first.crt", cwd=home)
    run("cp", "server.key", "first.key", cwd=home)
    use(postgres, "first")
    check("sslmode=require channel_binding=require")
    use(postgres, "server")
    (home / "revoked").touch()
    (home / "number").write_text("01")
    (home / "ca.conf").write_text("[ca]\ndefault_ca = ca\ndatabase = revoked\ncrlnumber = number\ndefault_md = sha256\n")
    authority = ["openssl", "ca", "-config", "ca.conf", "-cert", "ca.crt", "-keyfile", "ca.key"]
    for revoked, refusal in (own / "holder.crt", ""), (home / "server.crt", "Revoked"):
        run(*authority, "-revoke", revoked, cwd=home)
        run(*authority, "-gencrl", "-crldays", "1", "-out", "ca.crl", cwd=home)
        check(f"sslmode=verify-ca {ca} sslcrl={home}/ca.crl", refusal)
    servers = f"127.0.0.1:{free_port()},127.0.0.1:{postgres.port}"
    base = {"SCRIBE_SERVER": shop.ledger.url}
    check(f"postgresql://follower:{IN_URL}@{servers}/{shop.database}?sslmode=verify-full&{ca}")
    shop.follow()
    shop.sql("INSERT INTO t SELECT generate_series(1, 2000)")
    shop.same()
    assert shop.process
    shown = Path(f"/proc/{shop.process.pid}/cmdline").read_text() + shop.log.read_text()
    assert "follow" in shown and IN_URL not in shown and PASSWORD not in shown, "the password can be seen"
