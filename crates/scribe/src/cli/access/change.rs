//! One change of the access rules: read them, decide, write. If another change came first, all three again.

use std::time::{Duration, Instant};

use scribe_client::wire::{
    ACCESS_VERSION, Access, AccessChange, AccessChanged, AccessRecord, AccessRequest, SignInChange,
    SignInRecord, SignInRequest, SignInRules,
};
use scribe_client::{Client, Error, ErrorCode};
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::SIGN_IN_SUBTYPE;

use super::issuers::sign_in_changes;
use crate::access::changes::{InvalidChange, check_changes, encode_sign_in, fold_entry};
use crate::access::rules::{Rules, encode};
use crate::cli::output::Failure;
use crate::limits;
use crate::world::World;

/// How long a command tries again while other changes come first.
const RACE_DEADLINE: Duration = Duration::from_secs(60);
const PAUSE_MAX_MS: u64 = 500;

/// What a subcommand has put in force, and whether the archive has it (`None` without an archive).
pub(super) enum Effect {
    /// The subcommand only reads.
    None,
    /// A total loss would only take this access away again. A rerun would not be harmless either, so the command succeeds.
    Grant { what: &'static str, archived: Option<bool> },
    /// A total loss could give access back, so the command succeeds only once this is archived.
    Restriction { what: &'static str, archived: Option<bool> },
}

/// The changes of one transaction.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) principals: Vec<AccessChange>,
    pub(super) sign_in: Vec<SignInChange>,
}

impl Changes {
    /// Makes the leader's checks, on a copy of these rules.
    pub(super) fn check(&self, access: &Access, now: &SignInRules) -> Result<(), Failure> {
        let refused = |InvalidChange { rule, hint }| Failure::user(rule).maybe_hint(hint);
        let of_access = |change| {
            encode(&AccessRecord { version: ACCESS_VERSION, node: 0, uid: 0, change })
                .map_err(Failure::user)
        };
        let of_sign_in = |change| encode_sign_in(&SignInRecord::new(0, 0, change)).map_err(refused);
        let mut rules = Rules::default();
        // A principal's id is the index of its entry. No other index matters.
        for known in &access.principals {
            rules.fold(
                LeafIndex::new(known.id),
                &of_access(AccessChange::Add(known.principal.clone()))?,
            );
        }
        let end = LeafIndex::new(access.epoch);
        rules.fold(
            end,
            &of_access(AccessChange::Ledger { closed: access.closed, public: access.public })?,
        );
        for change in sign_in_changes(&now.issuers, &now.identities, &SignInRules::default()) {
            fold_entry(&mut rules, end, SIGN_IN_SUBTYPE, &of_sign_in(change)?);
        }
        let bodies = self
            .principals
            .iter()
            .cloned()
            .map(of_access)
            .chain(self.sign_in.iter().cloned().map(of_sign_in));
        let bodies: Vec<_> = bodies.collect::<Result<_, _>>()?;
        // The node keeps one place for the change that enables authentication.
        if bodies.len() >= limits::ACCESS_CHANGES_MAX {
            let (most, found) = (limits::ACCESS_CHANGES_MAX - 1, bodies.len());
            return Err(Failure::user(format!(
                "one call makes at most {most} changes, found {found}"
            )));
        }
        check_changes(&rules, bodies.iter().map(|body| &body[..])).map_err(refused)
    }
}

/// Whether the archive has the rules that a command wanted. If nothing was sent, an earlier run may have made the change
/// without seeing it archived, so this waits again.
pub(super) async fn archived(
    client: &Client,
    changed: &AccessChanged,
) -> Result<Option<bool>, Failure> {
    match changed.indexes.is_empty() {
        true => wait_for_archive(client).await,
        false => Ok(changed.archived),
    }
}

/// Waits for the archive to hold all changes so far, including those of erase permissions.
pub(super) async fn wait_for_archive(client: &Client) -> Result<Option<bool>, Failure> {
    let access = client.access_when_archived().await.map_err(|error| {
        Failure::from(error)
            .after("the rules are in force, but the node did not say whether they are archived")
    })?;
    Ok(access.archived)
}

/// As [`change_with_sign_in`], for principals alone.
pub(super) async fn change(
    client: &Client,
    keep_open: bool,
    mut decide: impl FnMut(&Access) -> Result<Vec<AccessChange>, Failure>,
) -> Result<(Access, AccessChanged), Failure> {
    let decide =
        async |access: &Access| Ok(Changes { principals: decide(access)?, sign_in: Vec::new() });
    change_with_sign_in(client, keep_open, decide).await
}

/// Makes the changes that `decide` wants for the current rules. Returns the rules before them, and the node's response.
/// If `decide` wants none, nothing is sent and the response has no index.
pub(super) async fn change_with_sign_in(
    client: &Client,
    keep_open: bool,
    mut decide: impl AsyncFnMut(&Access) -> Result<Changes, Failure>,
) -> Result<(Access, AccessChanged), Failure> {
    let deadline = Instant::now() + RACE_DEADLINE;
    let mut pause_ms = 10;
    loop {
        let access = client.access().await?;
        let Changes { principals, sign_in } = decide(&access).await?;
        if principals.is_empty() && sign_in.is_empty() {
            let nothing = AccessChanged {
                indexes: vec![],
                epoch: access.epoch,
                in_force: vec![],
                unsure: vec![],
                archived: None,
            };
            return Ok((access, nothing));
        }
        let sent = if sign_in.is_empty() {
            client
                .change_access(&AccessRequest {
                    if_epoch: access.epoch,
                    changes: principals,
                    keep_open,
                })
                .await
        } else {
            let mut request = SignInRequest::default();
            request.if_epoch = access.epoch;
            request.changes = principals;
            request.sign_in = sign_in;
            client.change_sign_in(&request).await
        };
        match sent {
            Err(Error::Server(problem))
                if problem.error_code() == Some(ErrorCode::ConditionFailed) => {}
            Err(Error::OutcomeUnknown { last, .. }) => {
                return Err(Failure::unexpected(format!(
                    "the outcome is unknown, the change may have been made: {last}"
                ))
                .hint("`scribe access log` shows it if so; a token that was not printed is lost"));
            }
            changed => return Ok((access, changed?)),
        }
        if Instant::now() > deadline {
            let seconds = RACE_DEADLINE.as_secs();
            return Err(Failure::unexpected(format!(
                "for {seconds} s, other changes of access came first"
            ))
            .hint("nothing was changed: try again"));
        }
        // By chance, so that commands that lost together do not return together.
        pause_ms = PAUSE_MAX_MS.min(pause_ms * 2);
        let pause_ms = u64::from_le_bytes(World::real().random()) % pause_ms;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}
