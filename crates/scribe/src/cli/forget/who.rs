//! Rejects `scribe forget --who`, and spells out the plain searches that it would stand for.

use scribe_client::Client;
use scribe_proof::description::Description;
use scribe_proof::filter::Role;

use crate::cli::common::searching::described::{descriptions_for, literal};
use crate::cli::output::{Failure, shell_word};

/// An erasure never uses descriptions, because editing one would change what an order erases.
pub(super) async fn rejection(client: &Client, places: &[String], names: &[String]) -> Failure {
    let mut failure = Failure::user(
        "nothing was erased: an erasure does not use descriptions, so it has no --who",
    );
    let whole_ledger = [String::new()];
    let mut searches = Vec::new();
    for place in if places.is_empty() { &whole_ledger } else { places } {
        match descriptions_for(client, place).await {
            Ok(all) => searches.extend(all.iter().filter_map(|it| search(it, place, names))),
            Err(unread) => {
                failure = failure.hint(format!("cannot read the descriptions: {}", unread.message))
            }
        }
    }
    match searches.is_empty() {
        true => failure.hint("give each log its own search: --in STREAM --filter FIELD:NAME"),
        false => failure
            .hint(format!("give each log its own search:\n  {}", searches.join(" \\\n  ")))
            .hint("these find only the actor of an event. Add the fields that name the person as its object, and each log without a description")
.hint("a plain filter does not enter JSON inside a string; search the whole string instead, as in AuditData:*NAME*"),
    }
}

fn search(description: &Description, place: &str, names: &[String]) -> Option<String> {
    let fields = description.fields(Role::Who).iter();
    let terms = Vec::from_iter(
        fields.flat_map(|field| names.iter().map(move |name| format!("{field}:{}", literal(name)))),
    );
    // A description may enclose the place.
    let keys = if description.keys().len() > place.len() { description.keys() } else { place };
    (!terms.is_empty())
        .then(|| format!("--in {} --filter {}", shell_word(keys), shell_word(terms.join(" OR "))))
}
