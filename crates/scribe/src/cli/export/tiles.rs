//! `scribe export --tiles`: checkpoint, tiles, leaves and, on demand, values as plain files.

use std::path::Path;

use scribe_audit::exporting::directory::Directory;
use scribe_audit::exporting::tiles::update_directory;

use super::super::common::searching::summary::say_gone;
use super::super::common::verifying::trust::trust;
use super::super::output::{Failure, ProgressUnit, progress, say, show_in};
use super::source::SignedNode;
use super::{Arguments, expect_values, offline};

/// Updates the export in `path` to the newest checkpoint.
///
/// # Errors
/// A node that cannot be reached, a directory that cannot be written, or anything that does not hold (exit 3).
pub(super) async fn run(arguments: &Arguments, path: &Path) -> Result<(), Failure> {
    let trusted = trust(arguments.vkey.as_deref(), arguments.policy.as_deref())?;
    let directory = Directory::open(path)?;
    let has_values = directory.has_openings();
    let bar = progress(Some(0), ProgressUnit::Entries);
    let (trusted, values, show) = (trusted.as_deref(), arguments.values, show_in(&bar));
    let exported = if arguments.directory.data_dir.is_some() {
        let node = SignedNode::of(offline(&arguments.directory).await?).await?;
        let exported = update_directory(&node, directory, trusted, values, &show).await;
        node.close().await;
        exported
    } else {
        update_directory(&arguments.client.connect()?, directory, trusted, values, &show).await
    };
    bar.finish_and_clear();
    let exported = exported?;
    let signatures = match exported.verified {
        true => "the signatures are valid",
        false => "the signatures were not checked: --vkey or --policy does",
    };
    say(format_args!(
        "{} entries of {}, {} files written\nroot hash {}, as in the checkpoint; {signatures}",
        exported.tree_size, exported.origin, exported.files_written, exported.root_hash
    ));
    say_gone(0, exported.missing.recorded);
    let output = arguments.client.output();
    if output.is_json() {
        output.print("", &exported)?;
    }
    // Only now, because the run must remove erased values, and must not publish others unasked.
    if has_values && !arguments.values {
        let problem = format!("`{}` has values, but this run added none", path.display());
        return Err(Failure::user(problem).hint(
            "`scribe audit` fails on a directory that has only some values. Add --values, or delete its openings/",
        ));
    }
    expect_values(exported.missing)
}
