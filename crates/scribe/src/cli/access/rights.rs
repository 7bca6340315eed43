//! Rights as flags and as words.

use scribe_client::wire::Principal;

use crate::access::reach::{check_name, in_words};
use crate::cli::settings::units::{format_bytes, parse_bytes};

/// The rights of a principal. A name that ends in / means all keys below it, any other name exactly that key.
#[derive(Debug, clap::Args)]
pub(super) struct Rights {
    /// Let it read these keys, such as orders/; can be repeated
    #[arg(long, value_name = "NAME")]
    read: Vec<String>,
    /// Let it put and delete these keys, such as orders/; can be repeated
    #[arg(long, value_name = "NAME")]
    write: Vec<String>,
    /// Let it erase values of these keys for good, and delete them; can be repeated
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub(super) erase: Vec<String>,
    /// Let it read all keys
    #[arg(long, conflicts_with = "read")]
    read_all: bool,
    /// Let it write all keys
    #[arg(long, conflicts_with = "write")]
    write_all: bool,
    /// Let it read all keys, authors and times, but no values: for audits and monitors
    #[arg(long)]
    audit: bool,
    /// Let it read metrics and the cluster's state
    #[arg(long)]
    status: bool,
    /// Most requests a second, at each node
    #[arg(long, value_name = "N")]
    requests: Option<u32>,
    /// Most bytes that it may write in 24 hours, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    write_bytes: Option<u64>,
}

fn parse_name(text: &str) -> Result<String, String> {
    match text {
        "" => Err("an empty name would let it erase the whole ledger".to_owned()),
        name => check_name(name).map(|()| name.to_owned()),
    }
}

fn parse_size(text: &str) -> Result<u64, String> {
    parse_bytes(text).map_err(|error| error.to_string())
}

impl Rights {
    /// Makes these the principal's rights, and no others.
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

/// Name and rights: `` `shop`, reads below `orders/`, writes nothing ``.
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
