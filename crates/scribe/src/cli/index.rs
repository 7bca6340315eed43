//! `scribe index`: adds, lists and drops field indexes.

use scribe_client::Client;
use scribe_client::wire::IndexView;
use scribe_proof::field_index::Rule;

use super::args::OperatorArgs;
use super::common::searching::advice::warn_of_a_slash;
use super::common::searching::search::{grouped, wait_for_build};
use super::output::{Failure, say, shell_word, show_key};

/// Add, list or drop field indexes, which are used to search JSON values by field
///
/// An index covers one field of all values under a prefix, including existing values. Use `scribe find` to search it,
/// and `scribe prove --where` to prove that no result is missing. An index does not make writes more expensive.
///
/// Only operators can add and drop indexes. The first index raises the ledger's format level to 4, so every member must
/// run a version that supports indexes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: who did what, and when
  $ scribe index add audit/k8s user.username --time stageTimestamp
  $ scribe find audit/k8s user.username=u-1042 --all --from 2026-03-01 --until 2026-04-01")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Add an index, and wait until the node has built it
    ///
    /// Values that do not have the field are not searched, and each search reports how many there are. A ledger is
    /// limited to 16 indexes. If the index already exists, the command only waits for it to be built.
    #[command(after_help = "Example: all keys under registrations/
  $ scribe index add registrations/ owners.primary")]
    Add {
        #[command(flatten)]
        name: Name,
        /// Field that holds the event's timestamp, in RFC 3339 format [default: the time the entry was appended]
        #[arg(long, value_name = "FIELD")]
        time: Option<String>,
        /// Do not wait for the index to be built
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        node: OperatorArgs,
    },
    /// List the indexes with their prefix, field, time field and the number of entries processed
    #[command(after_help = "Example:
  $ scribe index list")]
    List {
        #[command(flatten)]
        node: OperatorArgs,
    },
    /// Drop an index; no entries are lost, and evidence files remain valid
    #[command(after_help = "Example:
  $ scribe index drop registrations/ owners.primary")]
    Drop {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        node: OperatorArgs,
    },
}

#[derive(Debug, clap::Args)]
struct Name {
    /// A prefix ending in / for all keys under it, or a single key such as a stream
    #[arg(value_name = "PREFIX")]
    prefix: String,
    /// A dotted path such as user.name or items.0.id, or a JSON Pointer such as /attributes/user.id
    #[arg(value_name = "FIELD")]
    field: String,
}

fn print(node: &OperatorArgs, index: &IndexView) -> Result<(), Failure> {
    let [prefix, field, time] =
        [&index.prefix, &index.field, index.time_field.as_deref().unwrap_or("-")]
            .map(|text| show_key(text.as_bytes()));
    let state = match (&index.problem, index.building) {
        (Some(problem), _) => format!("; {problem}"),
        (None, true) => "; being built".to_owned(),
        (None, false) => String::new(),
    };
    node.client.output().print(
        format_args!(
            "{prefix}\t{field}\t{time}\t{} entries read{state}",
            grouped(index.indexed_size)
        ),
        index,
    )
}

/// # Errors
/// The caller is no operator, the index breaks a rule (exit 1), or the node cannot build it.
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.verb {
        Verb::Add { name, time, no_wait, node } => {
            add(&name, time.as_deref(), no_wait, &node).await
        }
        Verb::List { node } => {
            let indexes = node.connect()?.indexes().await?.indexes;
            if indexes.is_empty() {
                say(
                    "there is no index that you may search: `scribe index add PREFIX FIELD` adds one",
                );
            }
            indexes.iter().try_for_each(|index| print(&node, index))
        }
        Verb::Drop { name, node } => {
            let dropped = node.connect()?.drop_index(&name.prefix, &name.field).await?;
            if node.client.output().is_json() {
                return print(&node, &dropped);
            }
            say("the index is dropped");
            Ok(())
        }
    }
}

async fn add(
    name: &Name,
    time: Option<&str>,
    no_wait: bool,
    node: &OperatorArgs,
) -> Result<(), Failure> {
    let (client, Name { prefix, field }) = (node.connect()?, name);
    let mut index = client.add_index(prefix, field, time).await?;
    if !no_wait {
        let built = wait_for_build(&client, prefix, field).await?;
        index = built
            .ok_or_else(|| Failure::unexpected("the index was dropped while the node built it"))?;
        if let Some(problem) = &index.problem {
            return Err(Failure::unexpected(problem)
                .hint("the index is declared; the same command tries to build it again"));
        }
    }
    let (shown_prefix, shown_field) = (show_key(prefix.as_bytes()), show_key(field.as_bytes()));
    say(format_args!(
        "The index on {shown_field} for {shown_prefix} is {}. Try: scribe find {} {}{}",
        if no_wait { "being built" } else { "ready" },
        shell_word(&shown_prefix),
        shell_word(format!("{shown_field}=VALUE")),
        if prefix.ends_with('/') { "" } else { " --all" }
    ));
    // Scripts read the columns.
    if node.client.output().is_json() || !std::io::IsTerminal::is_terminal(&std::io::stdout()) {
        print(node, &index)?;
    }
    warn_of_a_slash(&client, prefix).await;
    warn_of_a_sample(&client, &index).await;
    Ok(())
}

/// A mistyped field finds nothing, and a time without a zone files each event under the ledger's time.
async fn warn_of_a_sample(client: &Client, index: &IndexView) -> Option<()> {
    let page = client.list().prefix(&index.prefix).limit(1).send().await.ok()?;
    let key = page
        .keys
        .first()?
        .key
        .as_ref()
        .filter(|key| index.prefix.ends_with('/') || **key == index.prefix)?;
    let rule = Rule::new([0; 16], &index.prefix, &index.field, index.time_field.as_deref()).ok()?;
    let value = client.get(key).send().await.ok()??;
    let (path, needs) = match (rule.read(&value.bytes), &index.time_field) {
        (None, _) => (
            &index.field,
            "A search finds only JSON values with a string, a number, true or false there. A list needs a position, \
             like ips.0, and a name with a dot a JSON Pointer, like /attributes/user.id",
        ),
        (Some(fields), Some(time)) if fields.time_ms.is_none() => (
            time,
            "A time is a string with a zone, like 2026-03-01T09:00:00Z; else the ledger's time counts",
        ),
        _ => return None,
    };
    say(format_args!(
        "note: the newest value of {} has no readable {}. {needs}",
        show_key(key.as_bytes()),
        show_key(path.as_bytes())
    ));
    Some(())
}
