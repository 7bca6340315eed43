//! The commands that read an archive find that it has moved.

use crate::cli_erase::{run, says};
use crate::cli_node::Served;

#[test]
fn check_and_restore_of_a_moved_archive_name_its_new_place() {
    let [home, old, new] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [old_url, new_url] = [&old, &new].map(|dir| format!("file://{}", dir.path().display()));
    let node = Served::start_with(
        home,
        ".",
        &["serve", "--http-addr", "127.0.0.1:0", "--archive", &old_url],
    );
    run(&node, 0, "put a b --wait archived");
    run(&node, 0, &format!("archive copy {old_url} {new_url} --move"));
    let warning = format!("has moved to {new_url}");
    says(&node, 0, &format!("archive check {old_url}"), &warning);
    says(&node, 0, &format!("restore {old_url} --data-dir drill --key-dir none"), &warning);
}
