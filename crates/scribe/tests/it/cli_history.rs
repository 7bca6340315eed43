//! `scribe history --values` fetches many values per request, and shows each one on the line of its version.

use serde_json::{Value, json};

use crate::cli_erase::run;
use crate::cli_files::expect;
use crate::cli_node::Served;

/// Writes one transaction with these versions of `key`, each followed by a version of another key. Every seventh is a delete.
fn write(node: &Served, key: &Value, numbers: std::ops::Range<u64>) {
    let operations = numbers.flat_map(|number| {
        let mut own = key.clone();
        if number % 7 == 6 {
            return [json!({"delete": own}), json!({"put": {"key": "log/x", "value": "other"}})];
        }
        own["metadata"] = json!({"number": number.to_string()});
        own["value"] = json!(format!("value {number}"));
        [json!({"put": own}), json!({"put": {"key": "log/x", "value": "other"}})]
    });
    let body = json!({"operations": Vec::from_iter(operations)});
    std::fs::write(node.path("transaction"), body.to_string()).unwrap();
    run(node, 0, "transaction --file transaction");
}

/// The index of each line, and its columns of metadata and value.
fn history(node: &Served, arguments: &str) -> Vec<(u64, String)> {
    let line = format!("history {arguments} --values --metadata number");
    let printed = node.ok(&Vec::from_iter(line.split(' ')));
    let columns = |line: &str| {
        let cells = Vec::from_iter(line.split('\t'));
        (cells[0].parse().unwrap(), cells[cells.len() - 2..].join("|"))
    };
    printed.lines().map(columns).collect()
}

fn contents(lines: &[(u64, String)]) -> Vec<&str> {
    lines.iter().map(|line| line.1.as_str()).collect()
}

/// What [`history`] shows of the first `count` versions of [`write`].
fn expected(count: u64) -> Vec<String> {
    let columns = |number| match number % 7 {
        6 => "|".to_owned(),
        _ => format!("{number}|value {number}"),
    };
    (0..count).rev().map(columns).collect()
}

fn requests(node: &Served) -> u64 {
    expect(node, 0, "", "curl -sS --noproxy '*' $SCRIBE_SERVER/metrics >metrics");
    let metrics = std::fs::read_to_string(node.path("metrics")).unwrap();
    let counts = metrics.lines().filter(|line| line.starts_with("scribe_http_requests_total{"));
    counts.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn a_long_history_has_every_value_and_takes_few_requests() {
    let node = Served::start();
    for first in (0..1_200).step_by(100) {
        write(&node, &json!({"key": "log"}), first..first + 100);
    }
    let all = history(&node, "log --all");
    assert_eq!(contents(&all), expected(1_200));
    run(&node, 0, &format!("erase log --index {} --yes", all[20].0));
    let mut wanted = expected(1_200);
    wanted[20] = "|".to_owned();
    let end_of_first_transaction = all[1_100].0 + 2;
    let reader = node.ok(&["access", "add", "reader", "--read", "log", "--keep-open", "--url"]);
    let proved = format!("--vkey {}", node.vkey);
    let included = format!("{proved} --included --server {}", reader.trim());
    for how in ["--author", &proved, &included] {
        let before = requests(&node);
        assert_eq!(contents(&history(&node, &format!("log --all {how}"))), wanted, "{how}");
        let spent = requests(&node) - before;
        assert!(spent < 50, "{how}: {spent} requests");
        assert_eq!(contents(&history(&node, &format!("log --limit 30 {how}"))), wanted[..30]);
    }
    for how in ["--author", &proved] {
        let old = history(&node, &format!("log --all --at {end_of_first_transaction} {how}"));
        assert_eq!(contents(&old), expected(100), "{how}");
    }
}

#[test]
fn a_key_that_no_query_can_name_has_its_values() {
    let node = Served::start();
    for (key, name) in
        [(json!({"key": "log/"}), "log/"), (json!({"key_base64": "/w=="}), "base64:/w==")]
    {
        write(&node, &key, 0..20);
        assert_eq!(contents(&history(&node, name)), expected(20), "{name}");
    }
}
