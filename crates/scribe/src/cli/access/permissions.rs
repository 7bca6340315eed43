//! Permissions as flags and as words.

use scribe_client::wire::Principal;

use crate::access::reach::{check_name, in_words};
use crate::cli::settings::units::{format_bytes, parse_bytes};

/// The rights of a principal. A name that ends in / means all keys below it, any other name exactly that key.
#[derive(Debug, clap::Args)]
pub(super) struct Permissions {
    /// Allow reading this key, or all keys under a prefix ending in /, such as orders/; can be repeated
    #[arg(long, value_name = "NAME")]
    read: Vec<String>,
    /// Allow writing and deleting this key, or all keys under a prefix ending in /; can be repeated
    #[arg(long, value_name = "NAME")]
    write: Vec<String>,
    /// Allow permanently erasing and deleting this key, or all keys under a prefix ending in /; can be repeated
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub(super) erase: Vec<String>,
    /// Allow reading all keys
    #[arg(long, conflicts_with = "read")]
    read_all: bool,
    /// Allow writing all keys
    #[arg(long, conflicts_with = "write")]
    write_all: bool,
    /// Allow reading all keys, authors and timestamps, but no values; intended for audits and monitors
    #[arg(long)]
    audit: bool,
    /// Allow reading metrics and the cluster status
    #[arg(long)]
    status: bool,
    /// Maximum number of requests per second on each node
    #[arg(long, value_name = "N")]
    requests: Option<u32>,
    /// Maximum number of bytes written in 24 hours, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    write_bytes: Option<u64>,
}

fn parse_name(text: &str) -> Result<String, String> {
    match text {
        "" => Err("an empty name would let it erase the whole ledger".to_owned()),
        name => check_name(name).map(|()| name.to_owned()),
    }
}

impl Permissions {
    /// Makes these the principal's permissions, and no others.
    pub(super) fn give(&self, principal: &mut Principal) {
        principal.read.clone_from(&self.read);
        principal.write.clone_from(&self.write);
        principal.read_all = self.read_all;
        principal.write_all = self.write_all;
        principal.audit = self.audit;
        principal.status = self.status;
        principal.requests_per_second = self.requests;
        principal.write_bytes_per_day = self.write_bytes;
    }
}

/// Name and permissions: `` `shop`, reads below `orders/`, writes nothing ``.
pub(super) fn sentence(principal: &Principal) -> String {
    let mut words = vec![
        format!("`{}`", principal.name),
        format!("reads {}", in_words(principal.read_all, &principal.read)),
        format!("writes {}", in_words(principal.write_all, &principal.write)),
    ];
    if principal.audit {
        words.push("audits".to_owned());
    }
    if principal.status {
        words.push("sees the cluster's state".to_owned());
    }
    if let Some(requests) = principal.requests_per_second {
        words.push(format!("sends at most {requests} requests a second"));
    }
    if let Some(bytes) = principal.write_bytes_per_day {
        words.push(format!("writes at most {} a day", format_bytes(bytes)));
    }
    words.join(", ")
}
