//! `scribe access apply`: the principals as a file, for Git and Kubernetes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use scribe_client::Client;
use scribe_client::wire::{Access, AccessChange, Principal, Public};
use serde::Deserialize;

use super::change::change;
use super::in_force;
use super::rights::sentence;
use crate::cli::output::{Failure, say};
use crate::world::files::read_text;

/// Longest file, in bytes: thousands of principals.
const FILE_LENGTH_MAX: u64 = 4 << 20;

/// Make the principals those of a TOML file
///
/// Principals that the file lacks are removed. A file has no secrets: a token stands there by its SHA-256. A principal
/// without `tokens` keeps those it has. With --dry-run, only the changes are shown.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example of a file:
  public = \"proofs\"

  [principals.shop]
  read = [\"orders/\"]
  write = [\"orders/\"]

  [principals.auditor]
  audit = true")]
pub(super) struct Arguments {
    /// The file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Show the changes and make none
    #[arg(long)]
    dry_run: bool,
    /// Take a file that names no principal, and remove all
    #[arg(long)]
    remove_all: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    #[serde(default)]
    public: Option<Public>,
    #[serde(default)]
    principals: BTreeMap<String, toml::Table>,
}

/// # Errors
/// The file is malformed, or breaks a rule.
pub(super) async fn run(arguments: &Arguments, client: &Client) -> Result<(), Failure> {
    let path = &arguments.file;
    let text =
        read_text(path, FILE_LENGTH_MAX).map_err(|error| Failure::file("read", path, &error))?;
    let mut lines = Vec::new();
    let (_, changed) = change(client, false, |access| {
        let changes = allowed_changes(arguments, &text, access)?;
        lines = changes.iter().map(|change| in_words(change, access)).collect();
        Ok(if arguments.dry_run { Vec::new() } else { changes })
    })
    .await?;
    if lines.is_empty() {
        say("nothing changes");
    }
    lines.into_iter().for_each(say);
    if !changed.indexes.is_empty() {
        say(in_force(&changed));
    }
    Ok(())
}

/// As [`changes`]; refuses a file that would remove all principals.
fn allowed_changes(
    arguments: &Arguments,
    text: &str,
    access: &Access,
) -> Result<Vec<AccessChange>, Failure> {
    let path = &arguments.file;
    let changes = changes(text, access)
        .map_err(|error| Failure::user(format!("`{}`: {error}", path.display())))?;
    // A failed template or redirect leaves such a file, and removed tokens do not come back.
    let removed =
        changes.iter().filter(|change| matches!(change, AccessChange::Remove { .. })).count();
    let adds = changes.iter().any(|change| matches!(change, AccessChange::Add(_)));
    if removed > 0 && removed == access.principals.len() && !adds && !arguments.remove_all {
        return Err(Failure::user(format!(
            "`{}` names no principal, so it would remove all {removed}",
            path.display()
        ))
        .hint("nothing was changed; if you mean that, pass --remove-all"));
    }
    Ok(changes)
}

fn in_words(change: &AccessChange, access: &Access) -> String {
    match change {
        AccessChange::Add(principal) => format!("add {}", sentence(principal)),
        AccessChange::Set { id, principal } => format!("change p{id}: {}", sentence(principal)),
        AccessChange::Remove { id } => {
            let known = access.principals.iter().find(|known| known.id == *id);
            format!("remove p{id}, `{}`", known.map_or("", |known| &known.principal.name))
        }
        AccessChange::Ledger { public, .. } => format!("public: {public:?}").to_lowercase(),
    }
}

/// What must change so that the principals are those of the file.
fn changes(text: &str, access: &Access) -> Result<Vec<AccessChange>, String> {
    let wanted: Wanted = toml::from_str(text).map_err(|error| error.to_string())?;
    let mut changes = Vec::new();
    for known in &access.principals {
        if !wanted.principals.contains_key(&known.principal.name) {
            changes.push(AccessChange::Remove { id: known.id });
        }
    }
    for (name, mut table) in wanted.principals {
        let keeps_tokens = !table.contains_key("tokens");
        table.insert("name".to_owned(), toml::Value::String(name.clone()));
        let mut principal: Principal =
            table.try_into().map_err(|error: toml::de::Error| format!("{name}: {error}"))?;
        match access.principals.iter().find(|known| known.principal.name == name) {
            None => changes.push(AccessChange::Add(principal)),
            Some(known) => {
                if keeps_tokens {
                    principal.tokens.clone_from(&known.principal.tokens);
                }
                if principal != known.principal {
                    changes.push(AccessChange::Set { id: known.id, principal });
                }
            }
        }
    }
    if let Some(public) = wanted.public
        && public != access.public
    {
        changes.push(AccessChange::Ledger { closed: true, public });
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use scribe_client::wire::{AccessToken, HexHash, KnownPrincipal};

    #[test]
    fn file_gives_the_difference_and_keeps_tokens() {
        let known = |id, name: &str| KnownPrincipal {
            id,
            principal: Principal {
                name: name.to_owned(),
                read_all: true,
                tokens: vec![AccessToken { sha256: HexHash([1; 32]), expires_ms: None }],
                ..Principal::default()
            },
        };
        let principals = vec![known(3, "gone"), known(4, "same"), known(5, "other")];
        let access = Access { closed: true, principals, ..Access::default() };
        let text = "public = \"proofs\"\n[principals.same]\nread_all = true\n[principals.other]\nwrite = [\"a/\"]\n\
                    [principals.new]\naudit = true";
        let found = changes(text, &access).unwrap();
        assert_eq!(found.len(), 4, "{found:?}");
        assert_eq!(found[0], AccessChange::Remove { id: 3 });
        assert!(matches!(&found[1], AccessChange::Add(new) if new.audit));
        assert!(
            matches!(&found[2], AccessChange::Set { id: 5, principal } if principal.tokens.len() == 1)
        );
        assert!(matches!(found[3], AccessChange::Ledger { public: Public::Proofs, .. }));
        assert!(changes("[principals.x]\nraed = [\"a/\"]", &access).unwrap_err().contains("raed"));
    }
}
