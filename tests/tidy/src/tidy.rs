//! Rules of the source tree that the compiler does not check: libraries, purity, file lengths, documents and links.
//! Each test lists every violation.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Longer source files must be split.
const FILE_LINES_MAX: usize = 900;
/// Directories without source files, at any depth.
const SKIPPED: [&str; 7] =
    [".git", "target", "scribe-data", "scribe-keys", "scribe-cluster", "node_modules", "snapshots"];

pub(crate) const PACKAGES: [&str; 13] = [
    "crates/scribe",
    "crates/scribe-events",
    "crates/scribe-ship",
    "crates/scribe-http",
    "crates/scribe-audit",
    "crates/scribe-node",
    "crates/scribe-store",
    "crates/scribe-proof",
    "crates/scribe-protocol",
    "crates/scribe-client",
    "crates/scribe-convert",
    "crates/scribe-postgres",
    "tests/oracle",
];
/// The sources of `scribe` and its inner crates. A directory's name is in one of them only.
pub(crate) const NODE_SOURCES: [&str; 7] = [
    "crates/scribe/src",
    "crates/scribe-events/src",
    "crates/scribe-ship/src",
    "crates/scribe-http/src",
    "crates/scribe-audit/src",
    "crates/scribe-node/src",
    "crates/scribe-store/src",
];

/// A library, and the places in [`NODE_SOURCES`] that may name it.
struct Fence {
    library: &'static str,
    allowed: &'static [&'static str],
}

const FENCES: [Fence; 9] = [
    Fence { library: "openraft", allowed: &["consensus/"] },
    Fence {
        library: "axum",
        // The load generator compares with a plain server on the same HTTP library.
        allowed: &["http/", "cli/bench/hello.rs"],
    },
    Fence { library: "clap", allowed: &["cli/"] },
    Fence { library: "object_store", allowed: &["archive/"] },
    Fence { library: "fjall", allowed: &["store/view/index/"] },
    // One module decides which nodes to trust. One proves the node's identity to clients.
    Fence { library: "rustls", allowed: &["cluster/peer/", "http/server/tls.rs", OWN_CA] },
    Fence { library: "tokio_rustls", allowed: &["cluster/peer/", "http/server/tls.rs"] },
    Fence { library: "rcgen", allowed: &["cluster/peer/", OWN_CA] },
    Fence { library: "x509_parser", allowed: &["cluster/peer/", "http/server/tls.rs"] },
];

/// Makes certificates for clients.
const OWN_CA: &str = "http/server/own_ca.rs";

/// A replica that used these could decide differently from another.
const IMPURE: [&str; 9] = [
    "async",
    "await",
    "tokio",
    "rand",
    "std::time",
    "std::fs",
    "std::net",
    "std::env",
    "std::thread",
];

#[test]
fn libraries_stay_behind_their_fences() {
    let mut broken = Report::new("only these modules may name these libraries (ARCHITECTURE.md)");
    for file in node_files() {
        for fence in &FENCES {
            if fence.allowed.iter().any(|place| file.is_in(place)) {
                continue;
            }
            for (number, code) in file.code() {
                // The index module for a database may carry the database's name.
                let code = code.replace("index::fjall", "");
                if names(&code, fence.library) {
                    broken.at(
                        &file,
                        number,
                        format!("`{}` outside {:?}", fence.library, fence.allowed),
                    );
                }
            }
        }
    }
    broken.check();
}

#[test]
fn ledger_and_access_are_pure() {
    let mut broken = Report::new(
        "ledger/ and access/ decide without a clock, a disk, a socket, chance or waiting",
    );
    let mut files = rust_files("crates/scribe-store/src/ledger");
    assert!(!files.is_empty(), "ledger/ has moved: tell this test where");
    files.extend(rust_files("crates/scribe-store/src/access"));
    for file in &files {
        for (number, code) in file.code() {
            for word in IMPURE {
                if names(&code, word) {
                    broken.at(file, number, format!("`{word}`"));
                }
            }
        }
    }
    broken.check();
}

#[test]
fn the_oracle_is_pure() {
    let mut broken =
        Report::new("scribe-oracle judges without a clock, a disk, a socket, chance or waiting");
    let files = rust_files("tests/oracle/src");
    assert!(!files.is_empty(), "the oracle has moved: tell this test where");
    for file in files.iter().filter(|file| !file.is_test()) {
        for (number, code) in file.code() {
            for word in IMPURE {
                if names(&code, word) {
                    broken.at(file, number, format!("`{word}`"));
                }
            }
        }
    }
    broken.check();
}

#[test]
fn only_the_state_machine_asks_the_ledger() {
    let mut broken = Report::new(
        "only consensus/raft/state_machine.rs both asks the ledger and writes its effects",
    );
    for file in node_files() {
        let inside = file.is_in("ledger/") || file.is_in("consensus/raft/state_machine.rs");
        for (number, code) in file.code() {
            if !inside && (code.contains("ledger::apply(") || code.contains("apply::apply(")) {
                broken.at(&file, number, "asks the ledger".to_owned());
            }
        }
    }
    broken.check();
}

#[test]
fn crates_keep_apart() {
    let mut broken = Report::new("nothing points back");
    for (package, never) in [
        ("crates/scribe-proof", ["scribe_client", "scribe::"]),
        ("crates/scribe-protocol", ["scribe_client", "scribe::"]),
        ("crates/scribe-client", ["scribe::", "openraft"]),
        // The oracle shares only hashes and trees with the ledger.
        ("tests/oracle", ["scribe_client", "scribe::"]),
    ] {
        for file in rust_files(&format!("{package}/src")) {
            for (number, code) in file.code() {
                for name in never {
                    if names(&code, name.trim_end_matches(':')) && code.contains(name) {
                        broken.at(&file, number, format!("uses `{name}`"));
                    }
                }
            }
        }
    }
    broken.check();
}

#[test]
fn openraft_is_pinned_also_without_our_lock_file() {
    let workspace = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    assert!(workspace.contains("\nopenraft = { version = \"="), "openraft has no pin");
}

/// CI lints with the feature `targets`, so it would not notice a fuzz target that breaks `cargo build --workspace`.
#[test]
fn a_plain_build_of_the_workspace_skips_each_fuzz_target() {
    let manifest = fs::read_to_string(root().join("tests/fuzz/Cargo.toml")).unwrap();
    let targets: Vec<&str> = manifest.split("[[bin]]").skip(1).collect();
    assert!(!targets.is_empty(), "the manifest has no fuzz target");
    let requirement = r#"required-features = ["targets"]"#;
    let unguarded: String = targets.into_iter().filter(|it| !it.contains(requirement)).collect();
    assert!(unguarded.is_empty(), "these fuzz targets lack `{requirement}`:\n{unguarded}");
}

#[test]
fn time_and_chance_come_through_one_door() {
    // The simulation replaces these, and tokio's timers. It runs no command, and so no source.
    let doors = ["world/", "keys/", "cli/", "sources/", "http/"];
    let mut broken =
        Report::new("wall clock and randomness come from `world/` (keys are made by the system's)");
    for file in node_files() {
        if file.is_test() || doors.iter().any(|door| file.is_in(door)) {
            continue;
        }
        for (number, code) in file.code() {
            for word in ["SystemTime", "rand"] {
                if names(&code, word) {
                    broken.at(&file, number, format!("`{word}`"));
                }
            }
        }
    }
    broken.check();
}

#[test]
fn the_disk_has_one_door() {
    let mut broken =
        Report::new("store/ reaches files through `Disk` alone (the index database has its own)");
    for file in rust_files("crates/scribe-store/src/store") {
        if file.is_test() {
            continue;
        }
        let door =
            ["view/index/"].iter().any(|door| file.within("crates/scribe-store/src/store", door));
        for (number, code) in file.code() {
            if !door && (code.contains("std::fs") || code.contains("tokio::fs")) {
                broken.at(&file, number, "opens files by itself".to_owned());
            }
        }
    }
    broken.check();
}

#[test]
fn files_stay_readable() {
    let mut broken = Report::new(&format!(
        "a file has at most {FILE_LINES_MAX} lines: split it along a concept"
    ));
    for file in rust_files(".") {
        let lines = file.text.lines().count();
        if lines > FILE_LINES_MAX {
            broken.at(&file, lines, format!("{lines} lines"));
        }
    }
    broken.check();
}

#[test]
fn comments_name_the_actor() {
    let mut broken = Report::new("a comment says who acts: client, leader, writer, file");
    for file in rust_files("crates") {
        for (at, line) in file.text.lines().enumerate() {
            let comment = line.split_once("//").map_or("", |(_, comment)| comment);
            for word in ["nobody", "somebody", "whoever"] {
                if names(&comment.to_lowercase(), word) {
                    broken.at(&file, at + 1, format!("`{word}`"));
                }
            }
        }
    }
    broken.check();
}

#[test]
fn nothing_is_left_unfinished() {
    // In two halves, so that this file does not find itself.
    let macros = [concat!("to", "do!("), concat!("unimpl", "emented!("), concat!("db", "g!(")];
    let mut broken = Report::new("no unfinished code, no debugging output");
    for file in rust_files(".") {
        for (number, code) in file.code() {
            for name in macros {
                if code.contains(name) {
                    broken.at(&file, number, format!("`{name}…)`"));
                }
            }
        }
    }
    broken.check();
}

#[test]
fn only_the_command_line_prints() {
    let macros = ["print!(", "println!(", "eprint!(", "eprintln!("];
    let mut broken = Report::new(
        "libraries do not print: data goes through cli/output.rs, talk through tracing",
    );
    for package in PACKAGES {
        let source = format!("{package}/src");
        for file in rust_files(&source) {
            if file.within(&source, "cli/") || file.is_test() {
                continue;
            }
            for (number, code) in file.code() {
                if macros.iter().any(|name| code.contains(name)) {
                    broken.at(&file, number, "prints".to_owned());
                }
            }
        }
    }
    broken.check();
}

#[test]
fn no_path_of_one_machine_is_written_down() {
    let paths = [
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("/ho", "me/"),
        concat!("/Us", "ers/"),
    ];
    let mut broken = Report::new("no absolute path of one machine");
    for path in tracked(&root(), &|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let extension = path.extension().unwrap_or_default().to_string_lossy();
        ["rs", "toml", "md", "yml", "yaml", "sh", "json", "txt"].contains(&&*extension)
            || ["justfile", "run", "readme-walk", ".gitignore"].contains(&&*name)
    }) {
        let Ok(text) = fs::read_to_string(&path) else {
            continue;
        };
        let file = SourceFile { path, text };
        for (number, line) in file.text.lines().enumerate() {
            if paths.iter().any(|path| line.contains(path)) {
                broken.at(&file, number + 1, line.trim().to_owned());
            }
        }
    }
    broken.check();
}

#[test]
fn documents_can_be_found_and_links_lead_somewhere() {
    let mut broken = Report::new(
        "each document is linked from README.md, ARCHITECTURE.md or a README.md in docs/, and each link resolves",
    );
    let root = root();
    let mut linked = BTreeSet::new();
    let documents =
        tracked(&root, &|path| path.extension().is_some_and(|extension| extension == "md"));
    for path in &documents {
        let Ok(text) = fs::read_to_string(path) else {
            continue;
        };
        let entry = ["README.md", "ARCHITECTURE.md", "docs/README.md", "docs/decisions/README.md"]
            .iter()
            .any(|name| *path == root.join(name));
        let file = SourceFile { path: path.clone(), text };
        for (number, target) in links(&file.text) {
            let target = target.split('#').next().unwrap_or_default();
            if target.is_empty() || target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let found = normalized(&path.parent().unwrap_or(&root).join(target));
            if !found.exists() {
                broken.at(&file, number, format!("links to `{target}`, which does not exist"));
            }
            if entry {
                linked.insert(found);
            }
        }
    }
    for path in documents.iter().filter(|path| path.starts_with(root.join("docs"))) {
        if !linked.contains(path) {
            let file = SourceFile { path: path.clone(), text: String::new() };
            broken.at(
                &file,
                1,
                "is linked from neither README.md nor ARCHITECTURE.md nor a README.md in docs/"
                    .to_owned(),
            );
        }
    }
    broken.check();
}

#[test]
fn the_readme_and_ci_run_the_same_tests() {
    let root = root();
    let readme = fs::read_to_string(root.join("README.md")).unwrap();
    let ci = fs::read_to_string(root.join(".ci/run")).unwrap();
    let command = "cargo test --workspace";
    assert!(
        readme.contains(&format!("```sh\n{command}\n```")),
        "README.md no longer says `{command}`"
    );
    assert!(ci.lines().any(|line| line.trim() == command), ".ci/run no longer runs `{command}`");
}

#[test]
fn a_name_is_a_whole_word() {
    assert!(names("use openraft::Raft;", "openraft"));
    assert!(names("async fn run()", "async"));
    assert!(names("pub(crate) async", "async"));
    assert!(!names("let brand = 1;", "rand"));
    assert!(!names("asynchronous(x)", "async"));
    assert!(!names("rand_like()", "rand"));
    let file = SourceFile {
        path: PathBuf::new(),
        text: "//! says rand\nlet a = 1; // rand\n/// tokio\nlet url = \"http://rand\";\n"
            .to_owned(),
    };
    let code: Vec<_> = file.code().collect();
    assert_eq!(code, [(2, "let a = 1;".to_owned()), (4, "let url = \"http://rand\";".to_owned())]);
    let found: Vec<_> =
        links("see [a](b.md#c) and [d](https://e)\n```\n[no](link)\n```\n").collect();
    assert_eq!(found, [(1, "b.md#c".to_owned()), (1, "https://e".to_owned())]);
}

pub(crate) struct SourceFile {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

impl SourceFile {
    /// Whether the file is at or below `place` of `base`: a file, or a directory with a final slash. `sequencer.rs`
    /// counts as part of `sequencer/`.
    fn within(&self, base: &str, place: &str) -> bool {
        let base = root().join(base);
        match place.strip_suffix('/') {
            Some(directory) => {
                self.path.starts_with(base.join(directory))
                    || self.path == base.join(format!("{directory}.rs"))
            }
            None => self.path == base.join(place),
        }
    }

    fn is_in(&self, place: &str) -> bool {
        NODE_SOURCES.iter().any(|source| self.within(source, place))
    }

    /// Whether the file has unit tests, which may open files, use random numbers and print.
    pub(crate) fn is_test(&self) -> bool {
        let names = |name: &std::ffi::OsStr| {
            name == "tests.rs" || name.to_string_lossy().ends_with("tests")
        };
        // The top directory `tests/` does not count: the oracle's source is held to the product's rules.
        self.path.strip_prefix(root()).unwrap_or(&self.path).iter().skip(1).any(names)
    }

    /// Numbered lines without comments. A `//` after a space ends a line; block comments are not used.
    pub(crate) fn code(&self) -> impl Iterator<Item = (usize, String)> + '_ {
        self.text.lines().enumerate().filter_map(|(number, line)| {
            let line = line.trim();
            if line.starts_with("//") {
                return None;
            }
            let code = line.split(" // ").next().unwrap_or_default().trim_end();
            (!code.is_empty()).then(|| (number + 1, code.to_owned()))
        })
    }
}

/// Violations of one rule.
pub(crate) struct Report {
    rule: String,
    places: String,
}

impl Report {
    pub(crate) fn new(rule: &str) -> Self {
        Self { rule: rule.to_owned(), places: String::new() }
    }

    pub(crate) fn at(&mut self, file: &SourceFile, line: usize, what: String) {
        let path = file.path.strip_prefix(root()).unwrap_or(&file.path);
        writeln!(self.places, "  {}:{line}: {what}", path.display()).unwrap();
    }

    pub(crate) fn check(self) {
        assert!(self.places.is_empty(), "\nthe rule: {}\n{}", self.rule, self.places);
    }
}

pub(crate) fn root() -> PathBuf {
    normalized(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
}

/// Removes `.` and `..` without a look at the disk.
fn normalized(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => {
                out.pop();
            }
            Component::CurDir => {}
            other => out.push(other),
        }
    }
    out
}

fn node_files() -> Vec<SourceFile> {
    NODE_SOURCES.into_iter().flat_map(rust_files).collect()
}

pub(crate) fn rust_files(below: &str) -> Vec<SourceFile> {
    tracked(&normalized(&root().join(below)), &|path| {
        path.extension().is_some_and(|extension| extension == "rs")
    })
    .into_iter()
    .map(|path| SourceFile { text: fs::read_to_string(&path).unwrap(), path })
    .collect()
}

/// Source files below a directory, sorted.
fn tracked(directory: &Path, wanted: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).unwrap() {
            let entry = entry.unwrap();
            let kind = entry.file_type().unwrap();
            let name = entry.file_name();
            if kind.is_dir() && !SKIPPED.iter().any(|skipped| name == *skipped) {
                directories.push(entry.path());
            } else if kind.is_file() && wanted(&entry.path()) {
                found.push(entry.path());
            }
        }
    }
    found.sort();
    found
}

/// Whether `word` stands in `code` as a word of its own.
fn names(code: &str, word: &str) -> bool {
    let part_of_name = |character: char| character.is_alphanumeric() || character == '_';
    code.match_indices(word).any(|(start, found)| {
        let before = code[..start].chars().next_back();
        let after = code[start + found.len()..].chars().next();
        !before.is_some_and(part_of_name) && !after.is_some_and(part_of_name)
    })
}

/// Targets of inline links outside code blocks, with their lines.
fn links(text: &str) -> impl Iterator<Item = (usize, String)> + '_ {
    let mut fenced = false;
    text.lines().enumerate().flat_map(move |(number, line)| {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
            return Vec::new();
        }
        if fenced {
            return Vec::new();
        }
        line.match_indices("](")
            .filter_map(|(start, _)| {
                let rest = &line[start + 2..];
                rest.split_once(')').map(|(target, _)| (number + 1, target.to_owned()))
            })
            .collect()
    })
}
