//! Finds and reads frames, from memory or from segment files.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::shared::Shared;
use crate::compress::file::plain;
use crate::store::damage::corrupt;
use crate::store::paths::file_path;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SPARSE_BYTES};
use crate::store::segment::frame::{Frame, FramePosition, LogIndex};
use crate::store::segment::reader::Scanner;
use crate::world::disk::{DiskFile, Open};

/// How often a read starts again because frames were cut meanwhile.
const READ_ATTEMPTS: usize = 8;

impl Shared {
    /// The file of a segment. Opens it if necessary; an unsealed one for writing, too, because it gets a footer.
    pub(crate) fn file(&self, number: u32, first: LogIndex) -> io::Result<Arc<dyn DiskFile>> {
        let changes = {
            let mut files = self.files.lock();
            if let Some(file) = files.get(number) {
                return Ok(file);
            }
            files.changes()
        };
        if let Some(file) = self.evicted_file(number)? {
            self.files.lock().keep(number, file.clone());
            return Ok(file);
        }
        let sealed = self.state.lock().sealed.last().map(|last| last.number);
        let path = file_path(&self.log_dir, first);
        let opened = match sealed >= Some(number) {
            true => (self.disk.open(&path, Open::READ))
                .and_then(|file| plain(file, &path, Some(&self.blocks))),
            false => self.disk.open(&path, Open::READ_WRITE),
        };
        let file = match opened {
            Ok(file) => file,
            // It may have been evicted meanwhile, which is no damage.
            Err(error) => return self.evicted_file(number)?.ok_or(error),
        };
        let state = self.state.lock();
        let mut files = self.files.lock();
        // If the file was replaced meanwhile, only this reader may use the handle.
        if state.first_of(number) == Some(first) && files.changes() == changes {
            files.keep(number, file.clone());
        }
        Ok(file)
    }

    pub(crate) fn segment_file(&self, number: u32) -> io::Result<Arc<dyn DiskFile>> {
        let first = self.state.lock().first_of(number);
        let Some(first) = first else {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("there is no segment {number}"),
            ));
        };
        self.file(number, first)
    }

    /// Finds a frame of a sealed segment: reads headers from the nearest sparse entry on.
    pub(crate) fn sealed_position(&self, index: LogIndex) -> io::Result<Option<FramePosition>> {
        let Some(run) = self.run_of(index) else {
            return Ok(None);
        };
        let file = self.file(run.number, run.first)?;
        let mut scanner = Scanner::with_read_length(&file, run.end, run.read_length);
        let mut offset = run.offset;
        while offset < run.end {
            let header = scanner.header(offset)?.map_err(|error| {
                corrupt(format!("segment {} at byte {offset}: {error}", run.number))
            })?;
            let length = header.total_length();
            if header.log_id.index == index {
                let (offset, length) = (offset as u32, length as u32);
                return Ok(Some(FramePosition { segment: run.number, offset, length }));
            }
            offset += length as u64;
        }
        Ok(None)
    }

    /// Where to read a frame from disk; `None` if it is not on disk.
    fn run_of(&self, index: LogIndex) -> Option<Run> {
        let state = self.state.lock();
        if let Some(sealed) = state.sealed_segment_of(index).cloned() {
            drop(state);
            let table = self.sparse_table(&sealed);
            let behind = table.partition_point(|entry| entry.log_index <= index);
            let entry = behind.checked_sub(1).and_then(|at| table.get(at));
            let start = SEGMENT_HEADER_LENGTH as u32;
            return Some(Run {
                number: sealed.number,
                first: sealed.first_log_index,
                offset: u64::from(entry.map_or(start, |entry| entry.offset)),
                end: sealed.body_length,
                read_length: SPARSE_BYTES as usize,
            });
        }
        if state.flushed.is_none_or(|flushed| flushed.index < index) {
            return None;
        }
        let open = state.open_segment_of(index)?;
        let flushed = state.flushed.filter(|flushed| flushed.index <= open.last_index());
        let end = flushed.and_then(|flushed| open.meta(flushed.index)).map(|meta| meta.end());
        let meta = open.meta(index)?;
        Some(Run {
            number: open.number,
            first: open.first,
            offset: u64::from(meta.offset),
            end: u64::from(end.unwrap_or_else(|| open.end())),
            read_length: usize::MAX,
        })
    }

    pub(crate) fn read(
        &self,
        range: Range<u64>,
        bytes_max: usize,
        cache: bool,
    ) -> io::Result<Vec<Frame>> {
        let mut outcome = Ok(Vec::new());
        for _ in 0..READ_ATTEMPTS {
            let cuts = self.state.lock().cuts();
            outcome = self.read_once(range.clone(), bytes_max, cache);
            // Frames that were cut and replaced during the read may look damaged, or be of two histories.
            if self.state.lock().cuts() == cuts {
                break;
            }
        }
        outcome
    }

    pub(crate) fn read_cached(&self, range: Range<u64>, bytes_max: usize) -> Vec<Frame> {
        let mut out = Batch::new(bytes_max);
        let mut index = range.start;
        self.push_cached(&mut index, range.end, &mut out);
        out.frames
    }

    /// Adds cached frames from `index` on, and moves `index` behind them. `false` if the batch is full.
    fn push_cached(&self, index: &mut u64, end: u64, out: &mut Batch) -> bool {
        let state = self.state.lock();
        while *index < end
            && let Some(cached) = state.cache.get(LogIndex(*index))
        {
            if !out.push(cached.frame.clone()) {
                return false;
            }
            *index += 1;
        }
        true
    }

    fn read_once(
        &self,
        range: Range<u64>,
        bytes_max: usize,
        cache: bool,
    ) -> io::Result<Vec<Frame>> {
        let mut out = Batch::new(bytes_max);
        let mut index = range.start;
        while index < range.end {
            if cache && !self.push_cached(&mut index, range.end, &mut out) {
                return Ok(out.frames);
            }
            if index >= range.end {
                break;
            }
            let Some(run) = self.run_of(LogIndex(index)) else {
                break;
            };
            let file = self.file(run.number, run.first)?;
            let wanted = (bytes_max - out.bytes.min(bytes_max)).min(run.read_length);
            let mut scanner = Scanner::with_read_length(&file, run.end, wanted);
            let mut offset = run.offset;
            let from = index;
            while index < range.end && offset < run.end {
                let damage =
                    |error| corrupt(format!("segment {} at byte {offset}: {error}", run.number));
                let header = scanner.header(offset)?.map_err(damage)?;
                if header.log_id.index.0 >= index {
                    if header.log_id.index.0 != index {
                        return Err(corrupt(format!(
                            "segment {} at byte {offset}: log index is {}, allowed {index}",
                            run.number, header.log_id.index
                        )));
                    }
                    let parsed = scanner.frame(offset)?.map_err(damage)?;
                    if !out.push(parsed.frame) {
                        return Ok(out.frames);
                    }
                    index += 1;
                    if cache && self.state.lock().cache.get(LogIndex(index)).is_some() {
                        break;
                    }
                }
                offset += header.total_length() as u64;
            }
            if index == from {
                return Err(corrupt(format!("segment {} has no frame {index}", run.number)));
            }
        }
        Ok(out.frames)
    }
}

struct Run {
    number: u32,
    first: LogIndex,
    offset: u64,
    end: u64,
    read_length: usize,
}

struct Batch {
    frames: Vec<Frame>,
    bytes: usize,
    bytes_max: usize,
}

impl Batch {
    fn new(bytes_max: usize) -> Batch {
        Batch { frames: Vec::new(), bytes: 0, bytes_max }
    }

    /// Adds a frame unless the batch is full.
    fn push(&mut self, frame: Frame) -> bool {
        let length = frame.length();
        if !self.frames.is_empty() && self.bytes + length > self.bytes_max {
            return false;
        }
        self.bytes += length;
        self.frames.push(frame);
        true
    }
}
