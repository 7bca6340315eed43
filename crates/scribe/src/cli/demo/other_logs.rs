//! Two more invented logs, which name and write their times and actors differently. They are the same in each run.

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use super::events::{DAYS, FIRST_DAY_MS, HOUR_MS, STRANGE_WEEK_MS};

/// What `scribe describe` would store for these two logs and that of Kubernetes.
pub(super) const DESCRIPTIONS: &str = r#"[
{"keys":"audit/k8s","time":"stageTimestamp","who":["user.username"],"what":["verb"],"object":["objectRef.resource"]},
{"keys":"audit/payments","time":"Posted","format":"%m/%d/%Y %I:%M %p","zone":{"name":"UTC","offsets":[[0,0]]},"who":["Approver"],"what":["Type"],"object":["Account"]},
{"keys":"audit/sign-in","time":"ts","who":["actor.id"],"what":["event"],"object":["app"]}
]"#;

const PEOPLE: [&str; 4] = ["u-1042", "u-1007", "u-1113", "u-1290"];

/// Each stream with its events as JSON, oldest first.
pub(super) fn invent() -> [(&'static str, Vec<String>); 2] {
    let mut chance = SmallRng::seed_from_u64(1_007);
    let (mut sign_ins, mut payments) = (Vec::new(), Vec::new());
    for day in (0..DAYS).filter(|day| !matches!(day % 7, 0 | 6)) {
        let midnight_ms = FIRST_DAY_MS + 24 * HOUR_MS * day;
        for (person, turn) in PEOPLE.into_iter().zip(0..) {
            let mut time_after = |hour| {
                midnight_ms
                    + hour * HOUR_MS
                    + turn * HOUR_MS / 4
                    + chance.random_range(0..HOUR_MS / 4)
            };
            let (morning_ms, afternoon_ms) = (time_after(6), time_after(14));
            let is_strange = person == "u-1042" && STRANGE_WEEK_MS.contains(&morning_ms);
            sign_ins.push(sign_in(morning_ms, person, is_strange));
            if is_strange || chance.random_ratio(1, 3) {
                payments.push(payment(&mut chance, afternoon_ms, person, is_strange));
            }
        }
    }
    [("audit/sign-in", sign_ins), ("audit/payments", payments)]
}

fn sign_in(time_ms: u64, person: &str, is_strange: bool) -> String {
    json!({
        "ts": time_ms / 1_000,
        "event": if is_strange { "session.start.new_device" } else { "session.start" },
        "actor": { "id": person, "ip": if is_strange { "203.0.113.7" } else { "192.0.2.20" } },
        "app": "admin-console",
    })
    .to_string()
}

/// A row of a spreadsheet.
fn payment(chance: &mut SmallRng, time_ms: u64, person: &str, is_strange: bool) -> String {
    let time = jiff::Timestamp::from_millisecond(time_ms as i64).unwrap_or_default();
    json!({
        "Posted": time.strftime("%-m/%-d/%Y %-I:%M %p").to_string(),
        "Approver": person,
        "Type": if is_strange { "Change payee" } else { "Refund" },
        "Account": format!("acct-{}", chance.random_range(100..140)),
        "Amount": format!("{}.{:02}", chance.random_range(5..900), chance.random_range(0..100)),
    })
    .to_string()
}
