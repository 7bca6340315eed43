//! The files and pipes of a run without `--source`: checks them, and reads their events.

use std::collections::HashSet;
use std::fs::{File, Metadata};
use std::io::{self, BufRead, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use indicatif::ProgressBar;
use scribe_events::input::{self, Fault, InputFormat};
use scribe_events::review::{ContentCounts, InputWarning, excerpt};
use scribe_events::text::{self, Scrutiny};
use scribe_ship::appending::batches::Batches;
use scribe_ship::appending::stoppable::{Stop, Stoppable};
use scribe_ship::sources::preview::{FilePreview, Preview};

use crate::cli::output::{Failure, Output, ProgressUnit, progress, say};
use crate::world::blocking;

const WARNINGS_MAX: usize = 16;

/// A path, with what it was at the start if it can be read twice.
type Input = (PathBuf, Option<Metadata>);

pub(super) struct Inputs {
    files: Vec<Input>,
    format: InputFormat,
    pub(super) stop: Stop,
}

/// Prints each warning once.
pub(super) struct Warnings<'a> {
    bar: &'a ProgressBar,
    said: HashSet<InputWarning>,
}

impl<'a> Warnings<'a> {
    pub(super) fn new(bar: &'a ProgressBar) -> Warnings<'a> {
        Warnings { bar, said: HashSet::new() }
    }

    fn say(&mut self, warning: InputWarning) {
        let text = format!("warning: {warning}");
        if !warning.is_for_dry_run && self.said.len() < WARNINGS_MAX && self.said.insert(warning) {
            self.bar.suspend(|| text.lines().for_each(say));
        }
    }
}

impl Inputs {
    /// Starts to check and read the inputs.
    ///
    /// # Errors
    /// No thread can be started.
    pub(super) fn into_batches(
        self,
        bar: ProgressBar,
        events_max: usize,
        is_named: bool,
    ) -> Result<Batches<Failure>, Failure> {
        let batches = Batches::start(self.stop.clone(), events_max, is_named, move |queue| {
            let warnings = &mut Warnings::new(&bar);
            self.check(&bar, warnings)?;
            self.read_all(&bar, warnings, &mut |event| queue.push(event), &mut || queue.end_file())
        });
        batches.map_err(Failure::caused("cannot start a thread"))
    }

    /// # Errors
    /// A file is missing.
    pub(super) fn new(
        paths: &[PathBuf],
        format: InputFormat,
        stop: Stop,
    ) -> Result<Inputs, Failure> {
        let measure = |path: &PathBuf| {
            if is_stdin(path) {
                return Ok((path.clone(), None));
            }
            let about = path.metadata().map_err(|error| Failure::file("read", path, &error))?;
            // To check a directory gives its error before anything is written.
            Ok((path.clone(), (about.is_file() || about.is_dir()).then_some(about)))
        };
        let stdin = [PathBuf::from("-")];
        let paths = if paths.is_empty() { &stdin } else { paths };
        let files = paths.iter().map(measure).collect::<Result<_, Failure>>()?;
        Ok(Inputs { files, format, stop })
    }

    /// `None` if there is a pipe.
    pub(super) fn length(&self) -> Option<u64> {
        self.files.iter().map(|(_, about)| about.as_ref().map(Metadata::len)).sum()
    }

    /// Reads each file to its end, so that a fault shows before anything is written.
    pub(super) fn check(
        &self,
        bar: &ProgressBar,
        warnings: &mut Warnings<'_>,
    ) -> Result<(), Failure> {
        bar.set_message("checking; nothing is written yet");
        for input in self.files.iter().filter(|(_, about)| about.is_some()) {
            self.read(input, bar, true, &mut drop, &mut |warning| warnings.say(warning))
                .map_err(|failure| failure.hint("nothing was written"))?;
        }
        bar.reset();
        bar.set_message("");
        Ok(())
    }

    pub(super) fn read_all(
        &self,
        bar: &ProgressBar,
        warnings: &mut Warnings<'_>,
        take: &mut dyn FnMut(Bytes),
        end_of_file: &mut dyn FnMut(),
    ) -> Result<(), Failure> {
        for input @ (path, _) in &self.files {
            if is_stdin(path) && io::stdin().is_terminal() {
                bar.finish_and_clear();
                say("type one event on each line; Ctrl-D ends");
            }
            self.read(input, bar, false, take, &mut |warning| warnings.say(warning))?;
            if self.stop.has_begun() {
                break;
            }
            end_of_file();
        }
        Ok(())
    }

    /// `--dry-run`. It needs no ledger.
    pub(super) async fn preview(self, output: Output) -> Result<(), Failure> {
        let read = blocking::run(move || {
            let bar = progress(self.length(), ProgressUnit::Bytes);
            let files = self
                .files
                .iter()
                .map(|input| self.preview_file(input, &bar))
                .collect::<Result<_, _>>();
            bar.finish_and_clear();
            files.map_err(|failure| failure.hint("nothing was written"))
        });
        let files = read.await.map_err(Failure::unexpected)??;
        super::print_preview(output, &Preview { files, ..Preview::default() })
    }

    fn preview_file(&self, input: &Input, bar: &ProgressBar) -> Result<FilePreview, Failure> {
        let (mut contents, mut first, mut warnings) = (ContentCounts::default(), None, Vec::new());
        let take = &mut |event: Bytes| {
            first.get_or_insert_with(|| excerpt(&event));
            contents.add(&event, scribe_client::wire::event_content_type(&event));
        };
        let warn = &mut |warning: InputWarning| {
            if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        };
        self.read(input, bar, input.1.is_some(), take, warn)?;
        Ok(FilePreview {
            file: input.0.display().to_string(),
            events: contents.events,
            first,
            warnings: warnings
                .iter()
                .chain(&contents.warnings())
                .map(ToString::to_string)
                .collect(),
            noun: "event",
            ..FilePreview::default()
        })
    }

    fn read(
        &self,
        input @ (path, _): &Input,
        bar: &ProgressBar,
        is_strict: bool,
        take: &mut dyn FnMut(Bytes),
        warn: &mut dyn FnMut(InputWarning),
    ) -> Result<(), Failure> {
        let read = self.open(input, bar).map_err(Fault::Io).and_then(|mut text| {
            // A kind checks the first event itself, and can name the kind of other text.
            if self.format.csv.is_none()
                && !self.format.layout.only_lines
                && self.format.vendor.is_none()
            {
                let start = text.fill_buf().map_err(Fault::Io)?;
                input::expect_json(start)?;
            }
            input::read(text, &self.format, is_strict, take, warn)
        });
        read.map_err(|fault| match fault {
            Fault::Io(error) if error.kind() == io::ErrorKind::IsADirectory => {
                Failure::file("read", path, &error)
                    .hint("to read the files in a directory, use --source NAME")
            }
            Fault::Io(error) => Failure::file("read", path, &error),
            Fault::Content { rule, hint } => {
                Failure::user(format!("cannot read `{}`: {rule}", path.display())).hint(hint)
            }
        })
    }

    fn open(&self, (path, before): &Input, bar: &ProgressBar) -> io::Result<Box<dyn BufRead>> {
        let file = match is_stdin(path) {
            true => io::stdin().as_fd().try_clone_to_owned()?.into(),
            false => File::open(path)?,
        };
        let now = file.metadata()?;
        // A new file can get the inode of a deleted one, so the creation time is compared as well.
        let id = |about: &Metadata| (about.dev(), about.ino(), about.created().ok());
        if before.as_ref().is_some_and(|was| id(was) != id(&now) || was.len() > now.len()) {
            let rule = "it was replaced or cut since the command began, as by a rotation of logs";
            return Err(io::Error::other(rule));
        }
        let scrutiny = match self.format.layout.only_lines {
            true => Scrutiny::None,
            false if is_stdin(path) => Scrutiny::Pipe,
            false => Scrutiny::File,
        };
        let file = bar.wrap_read(Stoppable::new(file, self.stop.clone())?);
        Ok(text::open(file, self.format.encoding, scrutiny)?.text)
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn file_that_is_replaced_after_its_check_is_rejected_although_its_inode_is_reused() {
        let directory = tempfile::tempdir().unwrap();
        let paths = [directory.path().join("log")];
        std::fs::write(&paths[0], "old\n").unwrap();
        let inputs = Inputs::new(&paths, InputFormat::default(), Stop::in_runtime()).unwrap();
        assert!(inputs.open(&inputs.files[0], &ProgressBar::hidden()).is_ok());
        scribe_nodes::files::recreate(&paths[0]);
        let error = inputs.open(&inputs.files[0], &ProgressBar::hidden()).err().unwrap();
        assert!(error.to_string().contains("replaced or cut"), "{error}");
    }
}
