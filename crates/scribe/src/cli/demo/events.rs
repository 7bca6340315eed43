//! Invented audit events in the form of Kubernetes. They are the same in each run.

use std::ops::Range;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_proof::field::show_time;
use serde_json::json;

/// 2026-02-01T00:00:00Z, a Sunday.
pub(super) const FIRST_DAY_MS: u64 = 1_769_904_000_000;
/// February to April.
pub(super) const DAYS: u64 = 89;
pub(super) const HOUR_MS: u64 = 3_600_000;

/// From 9 to 15 March, one user reaches secrets from another network. A query can find that.
pub(super) const STRANGE_WEEK_MS: Range<u64> =
    FIRST_DAY_MS + 36 * 24 * HOUR_MS..FIRST_DAY_MS + 43 * 24 * HOUR_MS;

const USERS: [&str; 7] = [
    "u-1042",
    "u-1042",
    "u-1007",
    "u-1113",
    "u-1290",
    "system:serviceaccount:ci:deployer",
    "system:kube-scheduler",
];
const VERBS: [&str; 8] = ["get", "get", "list", "list", "create", "update", "patch", "delete"];
const RESOURCES: [&str; 6] = ["pods", "pods", "deployments", "configmaps", "secrets", "services"];
const NAMESPACES: [&str; 4] = ["payments", "checkout", "search", "staging"];
const NAMES: [&str; 5] = ["api", "worker", "gateway", "database", "cache"];

/// Each event as JSON, oldest first.
pub(super) fn invent() -> Vec<String> {
    let mut chance = SmallRng::seed_from_u64(1_042);
    let mut times = Vec::new();
    for day in 0..DAYS {
        let count = if matches!(day % 7, 0 | 6) {
            chance.random_range(3..12)
        } else {
            chance.random_range(30..80)
        };
        times.extend((0..count).map(|_| {
            FIRST_DAY_MS + 24 * HOUR_MS * day + chance.random_range(7 * HOUR_MS..19 * HOUR_MS)
        }));
    }
    times.sort_unstable();
    times.into_iter().map(|time_ms| event(&mut chance, time_ms)).collect()
}

fn event(chance: &mut SmallRng, time_ms: u64) -> String {
    let mut one_of = |all: &[&'static str]| all[chance.random_range(0..all.len())];
    let [user, verb, resource, namespace, name] =
        [&USERS[..], &VERBS, &RESOURCES, &NAMESPACES, &NAMES].map(&mut one_of);
    let code = match verb {
        _ if resource == "secrets" && namespace == "payments" => 403,
        "create" => 201,
        _ => 200,
    };
    // Addresses of the ranges that RFC 5737 keeps for examples.
    let address = match (user, resource) {
        ("u-1042", "secrets") if STRANGE_WEEK_MS.contains(&time_ms) => "203.0.113.7".to_owned(),
        _ => format!("192.0.2.{}", 10 + user.bytes().map(usize::from).sum::<usize>() % 200),
    };
    json!({
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": "Metadata",
        "auditID": format!("{:032x}", chance.random::<u128>()),
        "stage": "ResponseComplete",
        "verb": verb,
        "user": { "username": user, "groups": ["system:authenticated"] },
        "sourceIPs": [address],
        "objectRef": { "resource": resource, "namespace": namespace, "name": name },
        "responseStatus": { "code": code },
        "stageTimestamp": show_time(time_ms),
    })
    .to_string()
}
