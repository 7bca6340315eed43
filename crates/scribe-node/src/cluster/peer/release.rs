//! Refuses a member whose release is too old to work with this one.
//!
//! Every release up to 0.1.5 speaks protocol 1, so its hello does not tell them apart. The status does. A caller therefore
//! asks for it on each new connection of that protocol, and a server calls back before it answers such a hello.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use super::connection::{Connection, Dial, Patience};
use super::{CallError, Lane, RefusalCode, Wait};
use crate::cluster::messages::{StatusAnswer, kind};
use crate::world::task::spawn;

/// The oldest release that may be a member.
const OLDEST: [u64; 3] = [0, 1, 5];
/// The pause before a member that has withheld its status is asked again.
const PAUSE: Duration = Duration::from_secs(1);

/// Checks the release at the other end of a new connection.
pub(super) async fn check(connection: &Arc<Connection>, dial: &Dial) -> Result<(), CallError> {
    if !connection.has_first_protocol() {
        return Ok(());
    }
    let wait = Wait::Deadline(dial.timeouts.handshake());
    match ask(connection, wait).await {
        // A node shows its status only to the members that it knows, and a new node learns of them from Raft's messages.
        // It takes forwarded writes only from those members, too.
        Err(CallError::Remote { .. }) if dial.lane != Lane::Forward => {
            let connection = Arc::downgrade(connection);
            spawn(async move {
                loop {
                    tokio::time::sleep(PAUSE).await;
                    let Some(open) = connection.upgrade().filter(|it| it.stands()) else { return };
                    match ask(&open, wait).await {
                        Ok(()) => return,
                        Err(CallError::Refused { text, .. }) => return open.close(&text),
                        Err(_) => {}
                    }
                }
            });
            Ok(())
        }
        // The caller's own request was not sent, whatever became of this one.
        Err(error) if !matches!(error, CallError::Refused { .. }) => {
            Err(CallError::unreachable(format!("it did not report its version: {error}")))
        }
        checked => checked,
    }
}

async fn ask(connection: &Connection, wait: Wait) -> Result<(), CallError> {
    let body = connection.call(kind::STATUS, Vec::new(), Patience::from(wait)).await?;
    let status = StatusAnswer::decode(body).map_err(|it| CallError::unreachable(it.to_string()))?;
    if is_supported(&status.version) {
        return Ok(());
    }
    let text = format!(
        "a member of version {} cannot work with version {}; upgrade every member to 0.1.5 first, or stop all members \
         and upgrade them together (docs/upgrading.md)",
        status.version.escape_debug(),
        env!("CARGO_PKG_VERSION")
    );
    Err(CallError::Refused { code: RefusalCode::Protocol, text })
}

fn is_supported(version: &str) -> bool {
    let numbers: Result<Vec<u64>, _> = version.split('.').map(str::parse).collect();
    numbers.is_ok_and(|numbers| numbers[..] >= OLDEST[..])
}
