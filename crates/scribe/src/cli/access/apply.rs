//! `scribe access apply`: the principals as a file, for Git and Kubernetes.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use scribe_client::Client;
use scribe_client::wire::{
    Access, AccessChange, AccessChanged, Identity, Issuer, Principal, Public, SignInRules,
};
use scribe_proof::query::counted;
use serde::Deserialize;

use super::change::{Changes, Effect, archived, change_with_sign_in};
use super::in_force;
use super::issuers::{self, IdentityTable, IssuerTable};
use super::permissions::sentence;
use crate::cli::common::erasure::orders::is_confirmed;
use crate::cli::common::files::read_text;
use crate::cli::output::{Failure, say};
use scribe_store::ledger::level::FormatLevel;

/// Longest file, in bytes: thousands of principals.
const FILE_LENGTH_MAX: u64 = 4 << 20;

/// Set the principals and issuers from a TOML file
///
/// Principals that are not in the file are removed, after a confirmation if the command runs in a terminal. The file
/// contains no secrets: it identifies a token by its SHA-256. A principal without `tokens` keeps its current ones.
///
/// The file also defines JWT issuers and each principal's identities (see docs/sign-in.md). A file without `issuers`
/// leaves both unchanged. The first issuer permanently raises the ledger's format level to 7.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example of a file:
  public = \"proofs\"

  [principals.shop]
  read = [\"orders/\"]
  write = [\"orders/\"]

  [principals.auditor]
  audit = true

Example: staff of the group `security` sign in to the console
  [issuers.company]
  url = \"https://login.example.com\"
  audience = \"ledger-console\"
  console = true

  [principals.security]
  read = [\"orders/\"]
  identities = [{ issuer = \"company\", claims = { \"/groups\" = \"security\" } }]")]
pub(super) struct Arguments {
    /// The file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Accept a file without principals, which removes all of them
    #[arg(long)]
    remove_all: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AccessFile {
    #[serde(default)]
    public: Option<Public>,
    issuers: Option<BTreeMap<String, IssuerTable>>,
    #[serde(default)]
    principals: BTreeMap<String, toml::Table>,
}

/// The rules that a file wants.
#[derive(Debug, Default)]
struct Wanted {
    public: Option<Public>,
    /// By name, and whether each keeps the tokens that it has.
    principals: BTreeMap<String, (Principal, bool)>,
    /// `None` leaves issuers and identities alone.
    issuers: Option<Vec<Issuer>>,
    /// Of each principal.
    identities: BTreeMap<String, Vec<Identity>>,
}

impl Wanted {
    /// `directory` has the files that the text names.
    fn parse(text: &str, directory: &Path) -> Result<Self, Failure> {
        let file: AccessFile = toml::from_str(text).map_err(Failure::user)?;
        let read = |all: BTreeMap<String, IssuerTable>| {
            all.into_iter().map(|(name, table)| table.into_issuer(name, directory)).collect()
        };
        let mut wanted = Self {
            public: file.public,
            issuers: file.issuers.map(read).transpose()?,
            ..Self::default()
        };
        for (name, mut table) in file.principals {
            let malformed = |error: toml::de::Error| Failure::user(format!("{name}: {error}"));
            let tables =
                table.remove("identities").map(toml::Value::try_into::<Vec<IdentityTable>>);
            let tables = tables.transpose().map_err(malformed)?;
            if tables.is_some() && wanted.issuers.is_none() {
                return Err(Failure::user(format!("`{name}` has `identities`, but the file has no `issuers`"))
                    .hint("add a table such as [issuers.company]; an empty [issuers] removes all issuers and identities"));
            }
            let identities = tables.into_iter().flatten().map(|table| table.into_identity(&name));
            wanted.identities.insert(name.clone(), identities.collect::<Result<_, _>>()?);
            let keeps_tokens = !table.contains_key("tokens");
            table.insert("name".to_owned(), toml::Value::String(name.clone()));
            let principal = table.try_into().map_err(malformed)?;
            wanted.principals.insert(name, (principal, keeps_tokens));
        }
        Ok(wanted)
    }
}

/// # Errors
/// The file is malformed, or breaks a rule.
pub(super) async fn run(arguments: &Arguments, client: &Client) -> Result<Effect, Failure> {
    let path = &arguments.file;
    let wanted = Wanted::parse(&read_text(path, FILE_LENGTH_MAX)?, path.parent().unwrap_or(path))
        .map_err(|failure| Failure {
        message: format!("`{}`: {}", path.display(), failure.message),
        ..failure
    })?;
    let raises_level = wanted.issuers.as_ref().is_some_and(|all| !all.is_empty())
        && client.ledger().await?.format.level < FormatLevel::SIGN_IN.get();
    let mut lines = Vec::new();
    let (_, changed) = change_with_sign_in(client, false, async |access: &Access| {
        let mut changes = Changes {
            principals: allowed_changes(arguments, &wanted, access)?,
            sign_in: Vec::new(),
        };
        let now = client.sign_in_rules().await?;
        if let Some(all) = &wanted.issuers {
            changes.sign_in = issuers::sign_in_changes(all, &wanted.identities, &now);
        }
        if arguments.dry_run {
            changes.check(access, &now)?;
        }
        lines = changes.principals.iter().map(|change| in_words(change, access)).collect();
        if !arguments.dry_run {
            confirm_removals(&changes.principals, access)?;
        }
        lines.extend(changes.sign_in.iter().map(issuers::change_in_words));
        Ok(if arguments.dry_run { Changes::default() } else { changes })
    })
    .await?;
    if lines.is_empty() {
        say("nothing changes");
    }
    if raises_level {
        lines.push(format!(
            "raise the format level to {} permanently: older versions of scribe cannot open this ledger afterwards",
            FormatLevel::SIGN_IN.get()
        ));
    }
    lines.into_iter().for_each(say);
    let rules = client.sign_in_rules().await;
    if !changed.indexes.is_empty() {
        say(summary(&changed, rules.as_ref().ok().filter(|_| wanted.issuers.is_some())));
    }
    let rules = rules.map_err(|error| {
        Failure::from(error).after("the file was read, but the issuers cannot be listed")
    })?;
    if wanted.issuers.is_none() && !rules.issuers.is_empty() {
        say(
            "note: the file has no `issuers`, so issuers and identities stay as they are; an empty [issuers] removes all",
        );
    }
    issuers::warn_of_keys(&rules);
    wanted.issuers.iter().flatten().for_each(issuers::warn_of_short_life);
    if arguments.dry_run {
        return Ok(Effect::None);
    }
    Ok(Effect::Restriction { what: "the file", archived: archived(client, &changed).await? })
}

fn summary(changed: &AccessChanged, rules: Option<&SignInRules>) -> String {
    let Some(rules) = rules else { return in_force(changed) };
    let identities = match rules.identities.values().map(Vec::len).sum::<usize>() {
        1 => "1 identity".to_owned(),
        count => format!("{count} identities"),
    };
    format!(
        "{} and {identities} are {}",
        counted(rules.issuers.len() as u64, "issuer"),
        in_force(changed)
    )
}

/// As [`changes`]; refuses a file that would remove all principals.
fn allowed_changes(
    arguments: &Arguments,
    wanted: &Wanted,
    access: &Access,
) -> Result<Vec<AccessChange>, Failure> {
    let path = &arguments.file;
    let changes = changes(wanted, access);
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

/// Asks before principals are removed, because their tokens cannot be brought back. A script is not asked.
fn confirm_removals(changes: &[AccessChange], access: &Access) -> Result<(), Failure> {
    let removals = changes.iter().filter(|change| matches!(change, AccessChange::Remove { .. }));
    let removals = Vec::from_iter(removals.map(|change| in_words(change, access))).join("; ");
    if removals.is_empty() || !std::io::stdin().is_terminal() || is_confirmed("yes", &removals) {
        return Ok(());
    }
    Err(Failure::user("nothing was changed").hint("to keep a principal, add it to the file"))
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
fn changes(wanted: &Wanted, access: &Access) -> Vec<AccessChange> {
    let mut changes = Vec::new();
    for known in &access.principals {
        if !wanted.principals.contains_key(&known.principal.name) {
            changes.push(AccessChange::Remove { id: known.id });
        }
    }
    for (name, (principal, keeps_tokens)) in &wanted.principals {
        let mut principal = principal.clone();
        match access.principals.iter().find(|known| known.principal.name == *name) {
            None => changes.push(AccessChange::Add(principal)),
            Some(known) => {
                if *keeps_tokens {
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
    changes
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
        let found = changes(&Wanted::parse(text, Path::new("")).unwrap(), &access);
        assert_eq!(found.len(), 4, "{found:?}");
        assert_eq!(found[0], AccessChange::Remove { id: 3 });
        assert!(matches!(&found[1], AccessChange::Add(new) if new.audit));
        assert!(
            matches!(&found[2], AccessChange::Set { id: 5, principal } if principal.tokens.len() == 1)
        );
        assert!(matches!(found[3], AccessChange::Ledger { public: Public::Proofs, .. }));
        let mistyped = Wanted::parse("[principals.x]\nraed = [\"a/\"]", Path::new(""));
        assert!(mistyped.unwrap_err().message.contains("raed"));
    }
}
