//! What a newcomer types and reads: the short help, other programs' words, and the shortest way to a verified file.

use crate::cli_erase::{run, says};
use crate::cli_files::expect;
use crate::cli_node::Served;

const MAIN_COMMANDS: &str =
    "serve demo put get delete history list watch append query describe prove verify";

#[test]
fn short_help_fits_one_screen_and_its_examples_parse() {
    let node = Served::start();
    let overview = node.ok(&["-h"]);
    let listed = overview.split("\n\n").find_map(|part| part.strip_prefix("Commands:\n")).unwrap();
    let names = Vec::from_iter(listed.lines().filter_map(|line| line.split_whitespace().next()));
    assert_eq!(names.join(" "), MAIN_COMMANDS);
    assert_eq!(node.ok(&["help"]), overview);
    assert_eq!(node.ok(&["help", "hold", "add"]), node.ok(&["hold", "add", "--help"]));
    let mut all = vec![overview.clone()];
    all.extend(names.iter().map(|name| node.ok(&[name, "-h"])));
    for help in &all {
        let fits = help.lines().all(|line| line.chars().count() <= 100);
        assert!(fits && help.lines().count() <= 40, "{help}");
        let examples = help.lines().filter_map(|line| line.strip_prefix("  $ "));
        for example in examples {
            expect(&node, 0, "", &format!("{} --help", example.trim_end_matches('&')));
        }
    }
    insta::assert_snapshot!("short-help", all.join("\n"));
}

#[test]
fn three_commands_give_a_verified_file_and_replace_none() {
    let node = Served::start();
    run(&node, 0, "put ../in/7 paid");
    expect(&node, 0, "", "scribe vkey >vkey");
    says(&node, 0, "prove ../in/7 --values", "written to in-7@3.proof");
    says(&node, 0, "verify in-7@3.proof --vkey vkey", "value  paid");
    says(&node, 0, "prove ../in/7", "written to in-7@3.2.proof");
    says(&node, 0, "verify in-7@3.proof --vkey vkey", "with its value");
}

#[test]
fn naming_whom_to_trust_verifies() {
    let (node, other) = (Served::start(), Served::start());
    run(&node, 0, "put a/1 x");
    for line in ["put b y", "get a/1", "get a/1 --included", "history a/1", "list", "query a/"] {
        run(&node, 0, &format!("{line} --vkey {}", node.vkey));
        run(&node, 3, &format!("{line} --vkey {}", other.vkey));
    }
    says(&node, 1, "get a/1 --pin pin", "pass --vkey or --policy");
    for line in ["query a/ --count-by n", "find a/ n=1 --limit 1", "import none --dry-run"] {
        says(&node, 1, &format!("{line} --vkey {}", node.vkey), "cannot be used with");
    }
}

#[test]
fn words_of_other_programs_mean_the_same() {
    let node = Served::start();
    for line in ["set a/1 -5", r#"put a/1 {"n":1} --metadata by=ann"#, "put a/10 x", "del a/10"] {
        run(&node, 0, line);
    }
    run(&node, 0, "put b y");
    let lines = |line: &str| node.ok(&Vec::from_iter(line.split(' ')));
    for (typed, released) in [
        ("ls a/", "list --prefix a/"),
        ("watch a/ --until-now", "watch --prefix a/ --until-now"),
        ("watch a/ --since 1h --limit 2", "watch --prefix a/ --from 0 --limit 2"),
        ("search a/ --filter n=1", "query a/ n=1"),
        ("query a/ --where n=1 --since 1h", "query a/ n=1"),
        ("history a/1 --meta by", "history a/1 --metadata by"),
        ("txn -h", "transaction -h"),
        ("receipt -h", "prove -h"),
        ("status -h", "cluster status -h"),
        ("version", "--version"),
    ] {
        assert_eq!(lines(typed), lines(released), "{typed}");
    }
    assert_eq!(lines("query a/ --since 2999-01-01"), "");
    says(&node, 1, "query a/ --since 1h --from 2h", "--from and --since cannot be used together");
    for trust in [String::new(), format!(" --vkey {}", node.vkey)] {
        let old = lines(&format!("history a/1 --values --at 4{trust}"));
        assert!(old.starts_with("3\t") && old.ends_with("\t-5\n"), "{old}");
        let json = lines(&format!("history a/10 --values --output json{trust}"));
        assert_eq!(json.matches(r#""value":"#).count(), 1, "{json}");
    }
    run(&node, 0, "erase a/1 --index 3 --yes");
    says(&node, 0, "history a/1 --values", "erased by");
}

#[test]
fn permission_for_one_key_is_enough_to_watch_it() {
    let node = Served::start();
    for line in ["put a/1 x", "put a/10 y", "put a/1 z"] {
        run(&node, 0, line);
    }
    let url = node.ok(&["access", "add", "shop", "--read", "a/1", "--url"]);
    for flags in
        ["--until-now", "--since 1h --limit 2", &format!("--until-now --vkey {}", node.vkey)]
    {
        let watch = format!("scribe watch a/1 {flags} --server '{}'", url.trim());
        expect(&node, 0, "<3,5>", &format!("echo \"<$({watch} | cut -f1 | paste -sd,)>\""));
    }
}

#[test]
fn checkpoint_covers_the_write_before_it() {
    let node = Served::start();
    for size in ["4", "5"] {
        run(&node, 0, &format!("put a {size}"));
        assert_eq!(node.ok(&["checkpoint"]).lines().nth(1), Some(size));
    }
}

#[test]
fn either_file_of_a_saved_pair_names_the_whole_command() {
    let node = Served::start();
    let save = "printf {} >o.json; scribe put o {}; scribe vkey >vkey; scribe prove o --out o.json.tlog-proof";
    expect(&node, 0, "", save);
    says(&node, 3, "verify o.json --vkey vkey", "there is a receipt next to it");
    says(&node, 0, "verify o.json.tlog-proof --vkey vkey", "`o.json` as --value");
    says(&node, 0, "verify o.json.tlog-proof --value o.json --vkey vkey", "valid");
}
