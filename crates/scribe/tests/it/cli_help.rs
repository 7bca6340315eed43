//! The help text of every command, at a width of 100 columns.

fn help_of(verbs: &[&str]) -> String {
    let mut command = scribe::command().term_width(100);
    command.build();
    let mut found = &mut command;
    for verb in verbs {
        found = found.find_subcommand_mut(verb).expect("verb");
    }
    found.clone().term_width(100).render_long_help().to_string()
}

#[test]
fn help_of_every_verb() {
    let command = scribe::command();
    let names = |command: &clap::Command| -> Vec<String> {
        command.get_subcommands().map(|verb| verb.get_name().to_owned()).collect()
    };
    let verbs = names(&command);
    assert_eq!(
        verbs.join(" "),
        "put get delete transaction append history list query describe find watch prove verify vkey checkpoint policy audit monitor witness \
         forget erase erasure hold retention serve demo check-config access index cluster archive restore repair diagnose convert import export postgres forward top bench keygen completions man"
    );
    insta::assert_snapshot!("help", help_of(&[]));
    for verb in &verbs {
        let help = help_of(&[verb]);
        assert!(help.contains("Example"), "`scribe {verb} --help` has no example");
        insta::assert_snapshot!(format!("help-{verb}"), help);
    }
    let cluster = names(command.find_subcommand("cluster").expect("verb"));
    assert_eq!(
        cluster.join(" "),
        "init up status token promote remove replace transfer rotate-key raise-level renew"
    );
    for verb in &cluster {
        let help = help_of(&["cluster", verb]);
        assert!(help.contains("Example"), "`scribe cluster {verb} --help` has no example");
        insta::assert_snapshot!(format!("help-cluster-{verb}"), help);
    }
    let access = names(command.find_subcommand("access").expect("verb"));
    assert_eq!(access.join(" "), "add change token revoke list can log apply public close open");
    for verb in &access {
        insta::assert_snapshot!(format!("help-access-{verb}"), help_of(&["access", verb]));
    }
    for group in ["postgres", "erasure", "hold", "retention"] {
        for verb in &names(command.find_subcommand(group).expect("verb")) {
            let help = help_of(&[group, verb]);
            assert!(help.contains("Example"), "`scribe {group} {verb} --help` has no example");
            insta::assert_snapshot!(format!("help-{group}-{verb}"), help);
        }
    }
    let policy = names(command.find_subcommand("policy").expect("verb"));
    assert_eq!(policy.join(" "), "show check sign update");
    for verb in &policy {
        let help = help_of(&["policy", verb]);
        assert!(help.contains("Example"), "`scribe policy {verb} --help` has no example");
        insta::assert_snapshot!(format!("help-policy-{verb}"), help);
    }
}
