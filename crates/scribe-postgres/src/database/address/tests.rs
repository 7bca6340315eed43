use std::os::unix::fs::PermissionsExt as _;

use super::*;

fn parse(text: &str, variables: &[(&str, &str)]) -> Result<Address> {
    let variable = |name: &str| variables.iter().find(|(known, _)| *known == name);
    Address::parse(text, &|name| variable(name).map(|(_, value)| (*value).to_owned()))
}

/// `user@host:port=password,…/database`.
fn summary(text: &str, variables: &[(&str, &str)]) -> String {
    let Address { hosts, user, database, .. } = parse(text, variables).unwrap();
    let host =
        |host: Host| format!("{}:{}={}", host.name, host.port, host.password.unwrap_or_default());
    format!("{user}@{}/{database}", hosts.into_iter().map(host).collect::<Vec<_>>().join(","))
}

#[test]
fn each_form_of_an_address_is_read() {
    let me = [("USER", "me")];
    for (text, expected) in [
        ("postgresql://u:p%40%2F@h:6/d%20b", "u@h:6=p@//d b"),
        ("postgres://h", "me@h:5432=/me"),
        ("postgresql://u:a?b@[::1]:7,other/d", "u@::1:7=a?b,other:5432=a?b/d"),
        ("postgresql://%2Fsock/d?port=9&user=q", "q@/sock:9=/d"),
        ("postgresql:///d?host=/sock", "me@/sock:5432=/d"),
        (r"host=a,b port = 3 password='x \' y' dbname=d\ b", "me@a:3=x ' y,b:3=x ' y/d b"),
        ("hostaddr=10.0.0.1", "me@10.0.0.1:5432=/me"),
    ] {
        assert_eq!(summary(text, &me), expected, "{text}");
    }
    assert_eq!(summary("shop", &me), format!("me@{}:5432=/shop", default_socket()));
    assert_eq!(parse("", &me).unwrap().tls.mode, SslMode::Prefer);
}

#[test]
fn the_address_wins_over_the_service_and_that_over_variables() {
    let home = tempfile::tempdir().unwrap();
    let services =
        "[other]\nhost=no\n\n[shop]\n# a comment\nhost=filed\r\nport=1\n[last]\nuser=no\n";
    std::fs::write(home.path().join(".pg_service.conf"), services).unwrap();
    let variables = [
        ("HOME", home.path().to_str().unwrap()),
        ("PGSERVICE", "shop"),
        ("PGHOST", "variable"),
        ("PGUSER", "u"),
        ("PGPASSWORD", "p"),
        ("PGDATABASE", "d"),
    ];
    assert_eq!(summary("port=2", &variables), "u@filed:2=p/d");
    assert!(parse("service=none", &variables).is_err());
}

#[test]
fn the_first_matching_line_of_a_private_password_file_is_used() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join(".pgpass");
    std::fs::write(
        &path,
        "#h:*:*:*:no\n\\*:*:*:*:no\nh:1:*:u:a\\:b\r\nlocalhost:*:*:*:socket\n*:*:*:*:last\n",
    )
    .unwrap();
    let variables = [("HOME", home.path().to_str().unwrap()), ("PGUSER", "u")];
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert!(parse("host=h", &variables).unwrap_err().message.contains("only its owner"));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(summary("host=h,h port=1,2", &variables), "u@h:1=a:b,h:2=last/u");
    assert!(summary("", &variables).contains("=socket"));
}

#[test]
fn a_wrong_address_is_refused_without_its_password() {
    for text in [
        "postgresql://u:my/secret@h/d",
        "postgresql://u:my@secret@h/d",
        "postgresql://u:secret",
        "mysql://u:secret@h/d",
        "password=my secret",
        "password=my secret=1",
        "password='secret",
        "password=secret sslmode=yes",
        "password=secret sslmode=verify-full",
        "password=secret sslmode=require sslrootcert=system",
        "password=secret require_auth=scram-sha-256",
        "password=secret gssencmode=require",
        "password=secret ssl_min_protocol_version=TLS1.3",
        "password=secret ssl_max_protocol_version=TLSv1.1",
        "password=secret sslcertmode=require",
        "password=secret host=a,b port=1,2,3",
    ] {
        let error = parse(text, &[("USER", "me")]).unwrap_err();
        assert!(!format!("{error:?}").contains("secret"), "{text}: {error:?}");
    }
    let address = parse("user=u password=secret", &[]).unwrap();
    assert!(!format!("{address:?}").contains("secret"));
}
