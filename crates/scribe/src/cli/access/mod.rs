//! `scribe access`: who may do what. Talks to a node of this machine, through the socket beside its keys.

mod apply;
mod change;
mod erasers;
mod issuers;
mod permissions;
mod revoke;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::PathBuf;

use scribe_client::token::without_tokens;
use scribe_client::wire::{
    Access, AccessChange, AccessChanged, AccessToken, Identity, Issuer, KnownPrincipal, Principal,
    Public, SignInRules,
};
use scribe_client::{Client, Token};
use scribe_http::http::server::operators::SOCKET_FILE;

use self::change::{Effect, archived, change, wait_for_archive};
use self::erasers::Erasers;
use self::permissions::{Permissions, sentence};
use super::args::{OutputArgs, read_key, socket_client};
use super::common::archived::{expect_archived_with, unarchived};
use super::output::{Failure, Output, print_raw, say, shell_word, show_key, show_time};
use super::settings::{self, Flags};
use crate::access::reach::{may_read, may_write};
use crate::world::World;

/// Manage principals, permissions and tokens
///
/// A new ledger has authentication disabled: local programs have full access, and other machines have none. Adding the
/// first principal enables authentication on every node. A principal is a service or a team. Its permissions and tokens
/// are recorded in the ledger, so every change can be proved. Its name is permanent and visible to auditors, so use the
/// name of a service rather than a person.
///
/// All subcommands connect to the local node that uses --key-dir, and must be run as that node's user or as root.
///
/// A change takes effect immediately, and then waits for the ledger's archive, if it has one. If the archive does not
/// confirm it, revoke, change, apply, close and public exit with code 2; rerun the command to wait again.
#[derive(Debug, clap::Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "Example: an application that writes from another machine, and an auditor who cannot read values
  $ scribe access add shop --write orders/ --read orders/ --url > shop.url
  $ scribe access add auditor --audit --expires 90d --url > auditor.url
  on the other machine, with the file copied there:
  $ export SCRIBE_SERVER=$(cat shop.url)
  $ scribe put orders/7 paid

Example: revoke the application's permissions
  $ scribe access revoke shop"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
    /// Key directory of the node on this machine [default: ./scribe-keys]
    #[arg(long, value_name = "DIR", global = true)]
    key_dir: Option<String>,
    /// Read settings from this file [default: ./scribe.toml if it exists]
    #[arg(long, value_name = "FILE", env = "SCRIBE_CONFIG", hide_env_values = true, global = true)]
    config: Option<PathBuf>,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Add a principal and print its token
    Add {
        /// Name of the principal, such as shop
        name: String,
        #[command(flatten)]
        permissions: Permissions,
        #[command(flatten)]
        token: TokenArgs,
        /// If authentication is disabled, leave it disabled until you run `scribe access close`
        #[arg(long)]
        keep_open: bool,
    },
    /// Replace a principal's permissions; its tokens remain valid
    Change {
        /// Name of the principal
        name: String,
        #[command(flatten)]
        permissions: Permissions,
    },
    /// Create an additional token for a principal; existing tokens remain valid
    Token {
        /// Name of the principal
        name: String,
        #[command(flatten)]
        token: TokenArgs,
    },
    /// Revoke all of a principal's permissions, or one of its tokens
    Revoke {
        /// Name of the principal; NAME/TOKEN with the 8-digit token ID from `scribe access list`; or the leaked token itself
        #[arg(value_name = "NAME[/TOKEN]")]
        name: String,
    },
    /// List the principals with their permissions, tokens and identities, and the JWT issuers
    List {
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Check whether a principal may read, write or erase a key (exit code 0 if so, 1 if not)
    Can {
        /// Name of the principal
        name: String,
        /// The action to check
        action: Action,
        /// The key
        key: OsString,
    },
    /// List all access changes, newest first, with the indexes of the entries that record them
    Log {
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Update the principals and issuers to match a TOML file
    Apply(apply::Arguments),
    /// Set what can be read without a token when authentication is enabled
    Public {
        /// nothing; proofs (checkpoints and hashes); or names (also keys, authors, timestamps and access rules)
        level: Level,
    },
    /// Enable authentication: reject requests without a token
    Close,
    /// Disable authentication: give every program on the nodes' machines full access
    Open {
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
struct TokenArgs {
    /// Expire the token after this long, such as 90d
    #[arg(long, value_name = "DURATION", value_parser = super::args::parse_duration)]
    expires: Option<std::time::Duration>,
    /// Print a value for SCRIBE_SERVER that combines the node's URL, the token and the fingerprint of the node's CA
    #[arg(long)]
    url: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Action {
    Read,
    Write,
    Erase,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Level {
    Nothing,
    Proofs,
    Names,
}

impl From<Level> for Public {
    fn from(level: Level) -> Public {
        match level {
            Level::Nothing => Public::Nothing,
            Level::Proofs => Public::Proofs,
            Level::Names => Public::Names,
        }
    }
}

/// # Errors
/// No node runs here, a rule is broken (exit 1), there is no leader, or the change is not archived.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let of_server = super::args::key_dir_of_server().filter(|_| arguments.config.is_none());
    let key_dir = arguments.key_dir.or(of_server).map(|key_dir| ("key_dir", key_dir));
    let flags: Flags = key_dir.into_iter().collect();
    let config = settings::load(&flags, arguments.config.as_deref())?;
    let socket = config.key_dir.join(SOCKET_FILE);
    // The client would try again for 10 s.
    if let Err(error) = std::fs::metadata(&socket) {
        return Err(match error.kind() {
            ErrorKind::NotFound => {
                Failure::user(format!("no node is running here: `{}` is missing", socket.display()))
                    .hint("--key-dir names the key directory of the node on this machine")
            }
            _ => Failure::file("open", &socket, &error)
                .hint("only the node's own user or root can change permissions"),
        });
    }
    let server = shell_word(format_args!("unix:{}", socket.display()));
    let status = format!("scribe archive status --server {server}");
    match carry_out(arguments.verb, &socket_client(&socket)?).await? {
        Effect::Restriction { what, archived } => {
            return expect_archived_with(archived, what, &status);
        }
        Effect::Grant { what, archived: Some(false) } => {
            say(format_args!("warning: {}\nhint: `{status}` shows why", unarchived(what)));
        }
        Effect::Grant { .. } | Effect::None => {}
    }
    Ok(())
}

async fn carry_out(verb: Verb, client: &Client) -> Result<Effect, Failure> {
    match verb {
        Verb::Add { name, permissions, token, keep_open } => {
            let mut principal = Principal { name, ..Principal::default() };
            permissions.give(&mut principal);
            let (secret, stored) = new_token(&token)?;
            principal.tokens.push(stored.clone());
            let add = |_: &Access| Ok(vec![AccessChange::Add(principal.clone())]);
            let (access, changed) = change(client, keep_open, add).await?;
            let (name, said) = (&principal.name, sentence(&principal));
            let closes = !access.closed && !keep_open;
            print_token(&secret, &token, &access).map_err(|failure| {
                let closed = if closes { " and authentication is enabled" } else { "" };
                lost(
                    failure.after(format!("`{name}` is admitted{closed}, but its token is lost")),
                    name,
                    &stored,
                )
            })?;
            let id = changed.indexes.first().copied().unwrap_or_default();
            say(format_args!("p{id} is {said}"));
            say(in_force(&changed));
            if closes {
                say(
                    "authentication is now enabled: every request needs a token, even from this machine",
                );
            }
            let archived = match permissions.erase.is_empty() {
                true => changed.archived,
                false => give_erase(client, (id, name), &permissions, &changed).await?,
            };
            Ok(Effect::Grant {
                what: if closes { "authentication" } else { "the new principal" },
                archived,
            })
        }
        Verb::Change { name, permissions } => {
            let (mut said, mut found) = (String::new(), 0);
            let (_, changed) = change(client, true, |access| {
                let (id, before) = find(access, &name)?;
                let mut principal = before.clone();
                permissions.give(&mut principal);
                (said, found) = (format!("p{id} is {}", sentence(&principal)), id);
                Ok(Vec::from_iter(
                    (principal != before).then_some(AccessChange::Set { id, principal }),
                ))
            })
            .await?;
            say(said);
            if !changed.indexes.is_empty() {
                say(in_force(&changed));
            }
            let archived = give_erase(client, (found, &name), &permissions, &changed).await?;
            Ok(Effect::Restriction { what: "the change", archived })
        }
        Verb::Token { name, token } => {
            let (secret, stored) = new_token(&token)?;
            let (access, changed) = change(client, true, |access| {
                let (id, mut principal) = find(access, &name)?;
                // Tokens that have ended must not count against the limit.
                let now_ms = World::real().now_ms();
                principal.tokens.retain(|old| old.expires_ms.is_none_or(|end_ms| end_ms > now_ms));
                principal.tokens.push(stored.clone());
                Ok(vec![AccessChange::Set { id, principal }])
            })
            .await?;
            print_token(&secret, &token, &access).map_err(|failure| {
                lost(
                    failure.after(format!("`{name}` has a new token, but it is lost")),
                    &name,
                    &stored,
                )
            })?;
            say(format_args!("the new token is {name}/{}", short(&stored)));
            say(in_force(&changed));
            Ok(Effect::Grant { what: "the new token", archived: changed.archived })
        }
        Verb::Revoke { name } => revoke::run(client, &name).await,
        Verb::List { output } => {
            let (access, erasers) = (client.access().await?, Erasers::read(client).await?);
            list(&access, &erasers, &client.sign_in_rules().await?, Output::new(output.output))?;
            Ok(Effect::None)
        }
        Verb::Can { name, action, key } => {
            let (id, principal) = find(&client.access().await?, &name)?;
            let key = read_key(&key)?;
            let (may, verb) = match action {
                Action::Read => (may_read(&principal, &key), "read"),
                Action::Write => (may_write(&principal, &key), "write"),
                Action::Erase => {
                    (Erasers::read(client).await?.of(id).any(|(_, keys)| keys.has(&key)), "erase")
                }
            };
            let key = show_key(&key);
            match may {
                true => {
                    print_raw(format!("yes: `{name}` may {verb} `{key}`\n")).map(|()| Effect::None)
                }
                false => Err(Failure::user(format!("no: `{name}` may not {verb} `{key}`"))),
            }
        }
        Verb::Log { output } => {
            log(client, Output::new(output.output)).await.map(|()| Effect::None)
        }
        Verb::Apply(arguments) => apply::run(&arguments, client).await,
        Verb::Public { level } => {
            let archived = set_ledger(client, None, Some(level.into())).await?;
            Ok(Effect::Restriction { what: "the public level", archived })
        }
        Verb::Close => {
            let archived = set_ledger(client, Some(true), None).await?;
            Ok(Effect::Restriction { what: "authentication", archived })
        }
        Verb::Open { yes } => {
            if !yes {
                return Err(Failure::user(
                    "without authentication, every program on the nodes' machines can read and write everything",
                )
                .hint("use --yes to disable authentication anyway"));
            }
            let archived = set_ledger(client, Some(false), None).await?;
            Ok(Effect::Grant { what: "the change", archived })
        }
    }
}

/// Sets a principal's erase permissions after its other ones, which `changed` reports. Returns whether all are archived.
async fn give_erase(
    client: &Client,
    (id, name): (u64, &str),
    permissions: &Permissions,
    changed: &AccessChanged,
) -> Result<Option<bool>, Failure> {
    let has_changed = erasers::give(client, id, &permissions.erase).await.map_err(|failure| {
        failure
            .after(format!(
                "`{name}` has its other permissions, but the erase permissions were not set"
            ))
            .hint(format!("to retry, run `scribe access change {name}` with all its permissions"))
    })?;
    // After one wait has failed, another would only delay the error.
    match has_changed && changed.archived == Some(true) {
        true => wait_for_archive(client).await,
        false => archived(client, changed).await,
    }
}

/// Enables or disables authentication, or sets what is public. What is `None` stays. Returns whether that is archived.
async fn set_ledger(
    client: &Client,
    closed: Option<bool>,
    public: Option<Public>,
) -> Result<Option<bool>, Failure> {
    let (_, changed) = change(client, true, |access| {
        let (closed, public) = (closed.unwrap_or(access.closed), public.unwrap_or(access.public));
        let differs = (closed, public) != (access.closed, access.public);
        Ok(Vec::from_iter(differs.then_some(AccessChange::Ledger { closed, public })))
    })
    .await?;
    match changed.indexes.is_empty() {
        true => say("nothing changes"),
        false => say(in_force(&changed)),
    }
    archived(client, &changed).await
}

fn find(access: &Access, name: &str) -> Result<(u64, Principal), Failure> {
    let found = access.principals.iter().find(|known| known.principal.name == name);
    found.map(|known| (known.id, known.principal.clone())).ok_or_else(|| {
        Failure::user(format!("there is no principal `{}`", without_tokens(name)))
            .hint("`scribe access list` shows all principals")
    })
}

/// A new token, and what the ledger stores of it. Only its hash leaves this process.
fn new_token(arguments: &TokenArgs) -> Result<(Token, AccessToken), Failure> {
    let world = World::real();
    let token = std::iter::repeat_with(|| Token::from_random(&world.random::<64>()))
        .take(8)
        .flatten()
        .next()
        .ok_or_else(|| Failure::unexpected("the system gives no random numbers"))?;
    let expires_ms = arguments.expires.map(|time| {
        world.now_ms().saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    });
    let stored = AccessToken { sha256: token.hash().into(), expires_ms };
    Ok((token, stored))
}

/// Adds the next steps after a token could not be printed.
fn lost(failure: Failure, name: &str, token: &AccessToken) -> Failure {
    failure.hint(format!(
        "`scribe access token {name}` prints another one, and `scribe access revoke {name}/{}` ends the lost one",
        short(token)
    ))
}

/// Prints the secret to stdout, and nothing else.
fn print_token(token: &Token, arguments: &TokenArgs, access: &Access) -> Result<(), Failure> {
    let token = token.reveal();
    if arguments.url && (access.server.contains("//127.") || access.server.contains("//localhost"))
    {
        say(
            "warning: this URL works only on this machine; for others, start the node with --http-addr 0.0.0.0:8001 \
             --http-advertise-addr HOST:8001 --http-tls-cert auto",
        );
    }
    let text = match (arguments.url, access.server.split_once("://")) {
        (true, Some((scheme, rest))) => format!("{scheme}://{token}@{rest}\n"),
        _ => format!("{token}\n"),
    };
    print_raw(text)
}

fn in_force(changed: &AccessChanged) -> String {
    let all = changed.in_force.len() + changed.unsure.len();
    let unsure: Vec<String> = changed.unsure.iter().map(u64::to_string).collect();
    match unsure.is_empty() {
        true => format!("in force on {all} of {all} nodes"),
        false => format!(
            "in force on {} of {all} nodes; node {} did not respond, and will apply it once it has the entry",
            changed.in_force.len(),
            unsure.join(", ")
        ),
    }
}

/// The name of a token in commands.
fn short(token: &AccessToken) -> String {
    token.sha256.to_string().chars().take(8).collect()
}

/// The rules as JSON, with the keys that each principal may erase.
#[derive(serde::Serialize)]
struct Listed<'a> {
    #[serde(flatten)]
    access: &'a Access,
    /// By the principal's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    erase: BTreeMap<&'a str, Vec<String>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    issuers: &'a [Issuer],
    /// By the principal's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    identities: &'a BTreeMap<String, Vec<Identity>>,
}

fn list(
    access: &Access,
    erasers: &Erasers,
    sign_in: &SignInRules,
    output: Output,
) -> Result<(), Failure> {
    issuers::warn_of_keys(sign_in);
    if output.is_json() {
        let all = access.principals.iter();
        let erase = all.map(|known| (known.principal.name.as_str(), erasers.names(known.id)));
        let erase = erase.filter(|(_, names)| !names.is_empty()).collect();
        return output.print(
            "",
            &Listed { access, erase, issuers: &sign_in.issuers, identities: &sign_in.identities },
        );
    }
    for KnownPrincipal { id, principal } in &access.principals {
        let (permissions, erases) = (sentence(principal), erasers.in_words(*id));
        output.print(format_args!("p{id}\t{permissions}{erases}"), &())?;
        for token in &principal.tokens {
            let end = match token.expires_ms {
                Some(expires_ms) => format!("ends {}", show_time(expires_ms)),
                None => "never expires".to_owned(),
            };
            output.print(format_args!("\ttoken {}\t{end}", short(token)), &())?;
        }
        for identity in sign_in.identities.get(&principal.name).into_iter().flatten() {
            output
                .print(format_args!("\tidentity\t{}", issuers::identity_in_words(identity)), &())?;
        }
    }
    for issuer in &sign_in.issuers {
        output.print(format_args!("issuer\t{}", issuers::issuer_in_words(issuer)), &())?;
    }
    let public = match access.public {
        Public::Nothing => "nothing",
        Public::Proofs => "proofs",
        Public::Names => "proofs and names",
    };
    say(match access.closed {
        true => format!("authentication is enabled; public: {public}"),
        false => {
            "authentication is disabled: programs on the nodes' machines need no token".to_owned()
        }
    });
    Ok(())
}

async fn log(client: &Client, output: Output) -> Result<(), Failure> {
    for entry in client.access_log().await?.changes {
        let what = match (&entry.record, &entry.sign_in) {
            (None, None) => "a change that this version does not know".to_owned(),
            (None, Some(record)) => {
                format!(
                    "node {}, user {}\t{}",
                    record.node,
                    record.uid,
                    issuers::change_in_words(&record.sign_in)
                )
            }
            (Some(record), _) => {
                let what = match &record.change {
                    AccessChange::Add(principal) => {
                        format!("added p{}: {}", entry.index, sentence(principal))
                    }
                    AccessChange::Set { id, principal } => {
                        format!("changed p{id}: {}", sentence(principal))
                    }
                    AccessChange::Remove { id } => format!("removed p{id}"),
                    AccessChange::Ledger { closed: true, public } => {
                        format!("closed the ledger, public: {public:?}").to_lowercase()
                    }
                    AccessChange::Ledger { closed: false, .. } => "opened the ledger".to_owned(),
                };
                format!("node {}, user {}\t{what}", record.node, record.uid)
            }
        };
        let time = show_time(entry.timestamp_ms);
        output.print(format_args!("{}\t{time}\t{what}", entry.index), &entry)?;
    }
    Ok(())
}
