//! The queue of the writer thread.

use std::collections::VecDeque;
use std::io;

use parking_lot::Mutex;

use super::state::{Cut, Placed};
use crate::store::error::StoreError;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::Vote;
use crate::world::worker::Bell;

/// A callback that is called once: when a write is on disk, or when it is unknown whether it will be.
pub struct Flushed(Option<Box<dyn FnOnce(io::Result<()>) + Send>>);

impl Flushed {
    /// Calls `f` with the outcome.
    pub fn new(f: impl FnOnce(io::Result<()>) + Send + 'static) -> Self {
        Self(Some(Box::new(f)))
    }

    /// Ignores the outcome.
    pub fn ignore() -> Self {
        Self(None)
    }

    /// Reports the outcome.
    pub fn complete(mut self, outcome: io::Result<()>) {
        if let Some(f) = self.0.take() {
            f(outcome);
        }
    }
}

impl Drop for Flushed {
    fn drop(&mut self) {
        if let Some(f) = self.0.take() {
            f(Err(io::Error::other("the store stopped before the write was known to be on disk")));
        }
    }
}

impl std::fmt::Debug for Flushed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Flushed")
    }
}

#[derive(Debug)]
pub(crate) enum Item {
    Append(VecDeque<Placed>, Flushed),
    Cut(Cut, Flushed),
    Vote(Vote, Flushed),
    /// Checked segments that replace all unsealed ones.
    Install(Vec<SealedSegment>, Flushed),
    Marks,
    Stop,
}

impl Item {
    fn fail(self, first: &str) {
        if let Self::Append(_, done)
        | Self::Cut(_, done)
        | Self::Vote(_, done)
        | Self::Install(_, done) = self
        {
            done.complete(Err(poisoned(first)));
        }
    }
}

/// The error of every call after the first failure.
pub(crate) fn poisoned(first: &str) -> io::Error {
    StoreError::Poisoned { first: first.to_owned() }.into()
}

#[derive(Debug, Default)]
struct QueueState {
    items: VecDeque<Item>,
    /// The first error. The queue is closed then.
    poison: Option<String>,
    stopping: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<QueueState>,
    pub(crate) bell: Bell,
}

#[derive(Debug)]
pub(crate) enum Work {
    Append(Group),
    Cut(Cut, Flushed),
    Vote(Vote, Flushed),
    Install(Vec<SealedSegment>, Flushed),
    Marks,
    Stop,
}

#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) frames: Vec<Placed>,
    pub(crate) bytes: usize,
    pub(crate) done: Vec<Flushed>,
}

impl Queue {
    /// Queues an item. If the queue is closed, the item's callback gets the error, too.
    pub(crate) fn push(&self, item: Item) -> io::Result<()> {
        let mut state = self.state.lock();
        let refused = match &state.poison {
            Some(first) => first.clone(),
            None if state.stopping => "the store was shut down".to_owned(),
            None => {
                state.stopping = matches!(item, Item::Stop);
                state.items.push_back(item);
                drop(state);
                self.bell.ring();
                return Ok(());
            }
        };
        drop(state);
        item.fail(&refused);
        Err(poisoned(&refused))
    }

    /// The error that poisoned the log, if there was one.
    pub(crate) fn first_error(&self) -> Option<String> {
        self.state.lock().poison.clone()
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        let state = self.state.lock();
        match &state.poison {
            Some(first) => Err(poisoned(first)),
            None if state.stopping => Err(poisoned("the store was shut down")),
            None => Ok(()),
        }
    }

    /// Closes the queue and fails the waiting items. Returns the first error, which may be an earlier one.
    pub(crate) fn set_poison(&self, error: &str) -> String {
        let mut state = self.state.lock();
        if state.poison.is_none() {
            tracing::error!(%error, "the store stops: a write or sync failed");
        }
        let first = state.poison.get_or_insert_with(|| error.to_owned()).clone();
        let items = std::mem::take(&mut state.items);
        drop(state);
        self.bell.ring();
        items.into_iter().for_each(|item| item.fail(&first));
        first
    }

    /// The next work for the writer: [`Work::Stop`] after an error, `None` if the queue is empty.
    pub(crate) fn take(&self, bytes_max: usize) -> Option<Work> {
        let mut state = self.state.lock();
        if state.poison.is_some() {
            return Some(Work::Stop);
        }
        if state.items.is_empty() {
            return None;
        }
        let mut group = Group::default();
        while let Some(item) = state.items.pop_front() {
            match item {
                Item::Append(mut frames, done) => {
                    while let Some(placed) = frames.pop_front() {
                        let length = placed.frame.length();
                        if group.bytes > 0 && group.bytes + length > bytes_max {
                            frames.push_front(placed);
                            state.items.push_front(Item::Append(frames, done));
                            return Some(Work::Append(group));
                        }
                        group.bytes += length;
                        group.frames.push(placed);
                    }
                    group.done.push(done);
                }
                other if !group.done.is_empty() => {
                    state.items.push_front(other);
                    break;
                }
                Item::Cut(cut, done) => return Some(Work::Cut(cut, done)),
                Item::Vote(vote, done) => return Some(Work::Vote(vote, done)),
                Item::Install(segments, done) => return Some(Work::Install(segments, done)),
                Item::Marks => return Some(Work::Marks),
                Item::Stop => return Some(Work::Stop),
            }
        }
        Some(Work::Append(group))
    }
}
