//! An invented CloudTrail log, in which a user hides behind a role session and then stops the logging for a week.

use std::ops::Range;

use scribe_proof::field::show_time;
use serde_json::{Value, json};

use super::events::{DAYS, FIRST_DAY_MS, HOUR_MS};

/// 15 March, as a day of the demo.
const SESSION_DAY: u64 = 42;
/// 16 to 22 March.
const SILENT_DAYS: Range<u64> = SESSION_DAY + 1..SESSION_DAY + 8;
const SESSION_KEY: &str = "ASIAEXAMPLE7";
/// The account that AWS uses in examples.
const ACCOUNT: &str = "111122223333";

/// Each event as JSON, oldest first.
pub(super) fn invent() -> Vec<String> {
    let mut all = Vec::new();
    for day in (0..DAYS).filter(|day| !SILENT_DAYS.contains(day)) {
        let mut add = |hour: u64, identity: Value, name: &str, mut event: Value| {
            event["eventTime"] = show_time(FIRST_DAY_MS + HOUR_MS * (24 * day + hour)).into();
            event["eventName"] = name.into();
            event["userIdentity"] = identity;
            all.push(event.to_string());
        };
        if day == SILENT_DAYS.end {
            add(1, user("u-1007"), "StartLogging", trail());
        }
        add(2, role("Backup", "nightly", "ASIAEXAMPLE1"), "CreateSnapshot", json!({}));
        // Single sign-on names the session after the person.
        if day % 7 == 2 {
            add(9, role("ReadOnly", "u-1042", "ASIAEXAMPLE2"), "DescribeInstances", json!({}));
        }
        if day == SESSION_DAY {
            let membership =
                json!({"requestParameters": {"userName": "u-1042", "groupName": "admins"}});
            add(10, user("u-1113"), "AddUserToGroup", membership);
            let opened = json!({"responseElements": {"credentials": {"accessKeyId": SESSION_KEY}}});
            add(20, user("u-1042"), "AssumeRole", opened);
            // Nothing in these events names the user.
            let session = || role("Admin", "maintenance", SESSION_KEY);
            add(
                21,
                session(),
                "GetObject",
                json!({"resources": [{"ARN": "arn:aws:s3:::payroll"}]}),
            );
            add(22, session(), "StopLogging", trail());
        }
    }
    all
}

fn user(name: &str) -> Value {
    json!({"type": "IAMUser", "userName": name, "arn": format!("arn:aws:iam::{ACCOUNT}:user/{name}")})
}

fn role(name: &str, session: &str, key: &str) -> Value {
    let arn = format!("arn:aws:sts::{ACCOUNT}:assumed-role/{name}/{session}");
    json!({"type": "AssumedRole", "arn": arn, "accessKeyId": key})
}

fn trail() -> Value {
    json!({"resources": [{"ARN": format!("arn:aws:cloudtrail:eu-west-1:{ACCOUNT}:trail/main")}]})
}
