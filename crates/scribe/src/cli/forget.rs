//! `scribe forget`: shows a plan, asks, erases, waits, and writes one file. The node makes each decision.

mod who;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::time::Duration;

use scribe_client::Client;
use scribe_client::order_file::{OrderVerifier, day_of};
use scribe_client::wire::{
    ForgetPlan, ForgetRequest, OrderFileRequest, OrderRequest, OrderState, OrderStatus,
    RemainingValues,
};
use scribe_proof::filter::Field;
use scribe_proof::readable;
use serde_json::json;

use super::args::{key_bytes, parse_duration};
use super::common::draft::Draft;
use super::common::erasure::ages::parse_period_end;
use super::common::erasure::covers::show_keys;
use super::common::erasure::erasing::wait;
use super::common::erasure::erasures::NodeArgs;
use super::common::erasure::orders::{
    call_failed, is_confirmed, progress_bar, show_exception, show_order,
};
use super::common::searching::filter::parse_filter;
use super::common::searching::search::counted;
use super::common::verifying::signers::Signers;
use super::output::{Failure, ProgressUnit, progress, say, show_time};

/// Permanently erase a person's data, and write a file that proves the erasure
///
/// The command shows what will be erased and what will remain, and asks for confirmation. It then erases every selected
/// value that is not under a legal hold, waits until the data is gone from all nodes and the archive, and writes
/// REFERENCE-DATE.jsonl for `scribe verify`. Keys, timestamps and authors are never erased. Without a terminal, the command
/// only shows the plan unless you pass --yes. Read replicas erase automatically, and the command does not wait for them.
///
/// To resume the erasure order after a crash or a confirmation, rerun the command. The order remembers the values that
/// holds have kept: after a hold has ended, the reference alone is enough to erase them. Existing files are
/// never overwritten. Each file lists the erasures of all runs so far, and what remains in the keys that its own run covered.
///
/// Exit code 1 means that the request was rejected, or that values remain that are not under a hold. Exit code 2 means
/// that the order is not complete yet; if an erasure guard is set, it is waiting for `scribe erasure confirm REFERENCE`.
///
/// You must be an operator or have erase permission for the keys. --in also requires read permission.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: erase a customer's keys, and that customer's events in shared streams
  $ scribe forget T-17 --prefix customers/1042/ --in audit/ --filter user.id=u-1042

Example: erase the values that a hold had kept from that order
  $ scribe forget T-17

Example: erase all events in a stream from before 2020
  $ scribe forget old-logs --in logs/app --filter @kind:put --time at --until 2020-01-01"
)]
pub(crate) struct Arguments {
    /// ID of the erasure order, such as a ticket number: up to 64 characters (A-Z a-z 0-9 - _ .). It is stored
    /// permanently, so do not include a person's name
    #[arg(value_name = "REFERENCE")]
    reference: String,
    /// Erase all versions of this key, and delete it; can be repeated
    #[arg(long, value_name = "KEY")]
    key: Vec<OsString>,
    /// Erase and delete all keys under this prefix, which must end in /; can be repeated
    #[arg(long, value_name = "PREFIX/")]
    prefix: Vec<String>,
    /// Erase the events that match --filter in this stream, or in all keys under a prefix ending in /; can be repeated
    #[arg(long = "in", value_name = "NAME")]
    within: Vec<String>,
    /// Filter, as in `scribe query`. Specify either one for all --in options, or one for each in the same order
    #[arg(long, value_name = "FILTER", allow_hyphen_values = true)]
    filter: Vec<String>,
    /// Always rejected, with the flags to use instead.
    #[arg(long, value_name = "NAME", hide = true)]
    who: Vec<String>,
    /// Field that holds the event's timestamp, such as @timestamp [default: the time the event was appended]
    #[arg(long, value_name = "FIELD", value_parser = Field::parse)]
    time: Option<Field>,
    /// Zone of timestamps in that field that do not have their own: a name such as Europe/Berlin, UTC, or an offset such as
    /// +05:30. Without it, such events are not erased if some zone would put them outside the time range
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, requires = "time")]
    zone: Option<String>,
    /// Only events at or after this date, time or age. A time range can be used only with --in
    #[arg(long, value_name = "TIME", value_parser = parse_period_end)]
    from: Option<u64>,
    /// Only events before this date, time or age, such as 18mo
    #[arg(long, value_name = "TIME", value_parser = parse_period_end)]
    until: Option<u64>,
    /// Accept this field in a filter even if it occurs in no event; can be repeated
    #[arg(long, value_name = "FIELD", value_parser = Field::parse)]
    may_lack: Vec<Field>,
    /// Exit with code 0 even if unreadable versions remain. Review them first; the file still counts them
    #[arg(long)]
    keep_undecided: bool,
    /// Erase without asking for confirmation
    #[arg(long)]
    yes: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Erase nothing more; only write the file for what this order has erased so far
    #[arg(long, conflicts_with = "dry_run")]
    file_only: bool,
    /// How long to wait for the data to be physically removed
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "2h")]
    wait: Duration,
    /// Write the file to this directory [default: the current directory]
    #[arg(long, value_name = "DIR")]
    out_dir: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

impl Arguments {
    /// Refuses each flag that would be ignored: without it, more would go.
    fn request(&self) -> Result<ForgetRequest, Failure> {
        let (places, filters) = (self.within.len(), self.filter.len());
        if filters != places && (filters != 1 || places == 0) {
            let rule = format!(
                "give one --filter for all --in, or one for each; found {places} --in and {filters} --filter"
            );
            return Err(Failure::user(rule)
                .hint("a filter narrows only --in. --key and --prefix select all versions"));
        }
        let has_period = self.time.is_some() || self.from.or(self.until).is_some();
        if has_period && !(self.key.is_empty() && self.prefix.is_empty()) {
            return Err(Failure::user("--time, --from and --until narrow only --in, and --key and --prefix select all versions")
                .hint("for a period, use --in NAME --filter @kind:put. For both, run two commands with the same reference"));
        }
        let mut request = ForgetRequest::new(&self.reference);
        request.may_lack = self.may_lack.iter().map(ToString::to_string).collect();
        request.prefixes.clone_from(&self.prefix);
        for key in &self.key {
            request = request.key(key_bytes(key, false)?);
        }
        for (name, filter) in self.within.iter().zip(self.filter.iter().cycle()) {
            request = request.search(name, parse_filter(filter)?.as_str());
        }
        for search in &mut request.searches {
            search.time = self.time.as_ref().map(ToString::to_string);
            search.zone.clone_from(&self.zone);
            search.from_ms = self.from;
            search.until_ms = self.until;
        }
        Ok(request)
    }

    /// Finds a directory that cannot be written, before anything is erased.
    fn prepare_file(&self) -> Result<(), Failure> {
        if let Some(directory) = &self.out_dir {
            std::fs::create_dir_all(directory)
                .map_err(|error| Failure::file("create", directory, &error))?;
        }
        Draft::create(&self.file_name(1)).map(drop)
    }

    fn file_name(&self, number: u64) -> PathBuf {
        let today = day_of(jiff::Timestamp::now().as_millisecond().unsigned_abs());
        let number = if number > 1 { format!("-{number}") } else { String::new() };
        self.out_dir
            .clone()
            .unwrap_or_default()
            .join(format!("{}-{today}{number}.jsonl", self.reference))
    }
}

/// # Errors
/// A refusal, or values stay that no hold keeps (exit 1). The order waits (exit 2).
pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    if !arguments.who.is_empty() {
        return Err(
            who::rejection(&arguments.node.connect()?, &arguments.within, &arguments.who).await
        );
    }
    let request = arguments.request()?;
    let (client, output, reference) =
        (arguments.node.connect()?, arguments.node.output(), &arguments.reference);
    let mut plan = client.plan_forget(&request, &progress_bar()).await.map_err(call_failed)?;
    let acts =
        arguments.yes || arguments.file_only || !arguments.dry_run && io::stdin().is_terminal();
    if arguments.file_only {
        say(show_order(&plan.earlier));
    } else if acts && output.is_json() {
        say(show_plan(&request, &plan));
    } else {
        output.print(show_plan(&request, &plan), &plan)?;
    }
    plan.notes.iter().for_each(|note| say(readable::line(note)));
    if !acts {
        say("nothing was erased; use --yes to apply this plan");
        return Ok(());
    }
    arguments.prepare_file()?;
    if arguments.file_only {
        return finish(&client, &arguments, &plan.earlier, OrderFileRequest::new(request, 0)).await;
    }
    if !arguments.yes && !plan.parts.is_empty() {
        ask(reference, plan.guarded)?;
    }
    let order = OrderRequest::erase(reference, std::mem::take(&mut plan.parts));
    let status =
        client.send_order(&order, &progress_bar()).await.map_err(call_failed).map_err(again)?;
    drop(order);
    if !status.waiting.is_empty() {
        output.print(show_order(&status), &json!({"complete": false, "order": status}))?;
        return Err(waiting(&status));
    }
    finish(&client, &arguments, &status, OrderFileRequest::new(request, plan.since)).await
}

fn again(failure: Failure) -> Failure {
    failure.hint("to resume the erasure, rerun the command")
}

/// Waits until the order's erasures are done, and writes its file.
async fn finish(
    client: &Client,
    arguments: &Arguments,
    status: &OrderStatus,
    asked: OrderFileRequest,
) -> Result<(), Failure> {
    let output = arguments.node.output();
    let has_places = asked.request != ForgetRequest::new(&arguments.reference);
    let finishing = async {
        if let Some(newest) = status.newest {
            wait(client, client.erasure(newest).await?, arguments.wait).await?;
        }
        write_file(client, arguments, asked).await
    };
    let (file, remains) = finishing.await.map_err(again)?;
    let outcome = expect_complete(arguments, file.is_some(), &remains);
    let word = match outcome {
        Err(_) => "not complete",
        Ok(()) if status.newest.is_none() => {
            "nothing was erased, because legal holds cover every value"
        }
        Ok(()) if status.partial => {
            "done with your part; the order has other keys, so the file is partial"
        }
        Ok(()) if !has_places => &format!(
            "done with the values that holds had kept{}",
            show_exception(remains.held_values)
        ),
        Ok(()) if remains.other_places => {
            "done with these places; for a file that lists everything retained, specify all places of the order"
        }
        Ok(()) => &format!("done{}", show_exception(remains.held_values)),
    };
    if file.is_some() || output.is_json() {
        let told = json!({"complete": outcome.is_ok(), "file": file, "values": status.values, "partial": status.partial, "remains": remains});
        output.print(format_args!("{word}: wrote {}", file.unwrap_or_default()), &told)?;
    }
    outcome
}

fn show_plan(request: &ForgetRequest, plan: &ForgetPlan) -> String {
    let mut lines = Vec::from_iter(
        (plan.earlier.state != OrderState::None)
            .then(|| format!("so far: {}", show_order(&plan.earlier))),
    );
    // The plan shows the time that an age has become.
    if let Some(search) = request.searches.first().filter(|it| it.from_ms.or(it.until_ms).is_some())
    {
        let ends = [(" from ", search.from_ms), (" before ", search.until_ms)];
        let ends =
            ends.iter().filter_map(|(word, ms)| Some(format!("{word}{}", show_time((*ms)?))));
        let zone = search
            .zone
            .iter()
            .map(|zone| format!(", with local times in {}", readable::line(zone)));
        lines.push(format!("only: events{}", ends.chain(zone).collect::<String>()));
    }
    let mut goes =
        format!("to erase: {} in {}", counted(plan.values, "value"), counted(plan.keys, "key"));
    if plan.would_delete > 0 {
        goes += &format!("; to delete: {}", counted(plan.would_delete, "key"));
    }
    lines.push(goes);
    lines.extend(show_keys(&plan.first_keys, plan.keys).map(|keys| format!("keys: {keys}")));
    lines.extend(plan.held.iter().map(|held| format!("to keep: {held}")));
    let undecided = Vec::from_iter(plan.first_undecided.iter().map(u64::to_string));
    lines.extend(show_keys(&undecided, plan.undecided).map(|entries| {
        format!(
            "to keep: {} that the filter cannot rule out: entry {entries}",
            counted(plan.undecided, "version")
        )
    }));
    lines.join("\n")
}

fn ask(reference: &str, is_guarded: bool) -> Result<(), Failure> {
    let effect =
        if is_guarded { "request their erasure" } else { "erase these values permanently" };
    if is_confirmed(reference, effect) {
        return Ok(());
    }
    Err(Failure::user(format!("nothing was erased: the answer was not {reference}")))
}

fn waiting(OrderStatus { reference, state, newest, .. }: &OrderStatus) -> Failure {
    if *state == OrderState::Requested {
        return Failure::unexpected(format!("not done: the ledger has a guard, so order {reference} is awaiting confirmation"))
            .hint(format!("the approver runs `scribe erasure confirm {reference}`. Then rerun this command to write the file"))
            .maybe_hint(newest.map(|_| "--file-only writes the file of what is erased so far".to_owned()));
    }
    Failure::unexpected(format!(
        "not done: another run of order {reference}, with other places, is not finished"
    ))
    .hint(format!("rerun that command, or cancel it with `scribe erasure cancel {reference}`"))
}

/// Verifies the file as it comes. There is none if the order has no erase entry, and nothing is held.
async fn write_file(
    client: &Client,
    arguments: &Arguments,
    mut asked: OrderFileRequest,
) -> Result<(Option<String>, RemainingValues), Failure> {
    client.want_witnesses();
    let signers = Signers::of(client, None).await?;
    let wrong = |error| {
        Failure::verification(format!("the node's file is not valid, and was not written: {error}"))
    };
    let mut draft = Draft::create(&arguments.file_name(1))?;
    let mut verifier = OrderVerifier::default();
    let mut lines = 0;
    let bar = progress(None, ProgressUnit::Entries);
    let remains = loop {
        let page = client.order_file(&asked, &|_| bar.tick()).await?;
        for line in page.text.lines() {
            verifier.line(line.as_bytes(), &signers).map_err(wrong)?;
            lines += 1;
        }
        draft.write(page.text.as_bytes())?;
        bar.set_position(lines);
        match page.remains {
            Some(remains) if lines == 0 => return Ok((None, remains)),
            Some(remains) => break remains,
            None => asked.cursor = page.next,
        }
    };
    let verdict = verifier.finish().map_err(wrong)?;
    if verdict.reference != arguments.reference {
        return Err(Failure::verification(
            "the node's file is of another order, and was not written",
        ));
    }
    signers.warn();
    if verdict.may_keep_versions {
        say(
            "warning: the archive's store may keep older versions of its objects, with these values; delete those versions",
        );
    }
    let path = draft.finish_as_new(|number| arguments.file_name(number))?;
    Ok((Some(path.display().to_string()), remains))
}

fn expect_complete(
    arguments: &Arguments,
    has_file: bool,
    remains: &RemainingValues,
) -> Result<(), Failure> {
    if remains.left > 0 {
        let rule = format!(
            "not erased: {} that no hold keeps. They came after the plan, have left a hold since, are only requested, or are under the pause of retention after a recovery",
            counted(remains.left, "value")
        );
        return Err(Failure::user(rule)
            .hint("stop any program that still writes them, and end such a pause with `scribe hold end`; a rerun then erases them"));
    }
    if remains.undecided > 0 && !arguments.keep_undecided {
        let rule = format!(
            "not erased: {} that could match. A filter never erases what is unreadable or untimed, nor a version of a row that names someone else",
            counted(remains.undecided, "version")
        );
        return Err(Failure::user(rule).hint("`scribe query NAME FILTER --undecided` lists such events; the plan names such rows").hint(format!(
            "`scribe erase KEY --index N --no-delete --reference {} --yes` erases one. Rerun this command with --keep-undecided to keep the rest",
            arguments.reference
        )));
    }
    has_file.then_some(()).ok_or_else(|| {
        Failure::user("nothing was erased, and no file was written: these places have no value")
    })
}
