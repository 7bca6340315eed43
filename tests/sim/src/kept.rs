//! Checks that a node still has after a start what was on its disk before. Clients would not notice a loss as long as
//! the other nodes make up for it.

use scribe_node::node::Node;

#[derive(Debug, Default)]
pub struct Kept {
    /// Number of the process at the last check.
    life: u64,
    /// Last log entry that was applied and on disk. It is committed, so it must stay.
    log_index: u64,
    term: u64,
    sealed: usize,
}

impl Kept {
    /// Checks the node of process number `life`. The error says what is missing.
    ///
    /// If its files were `damaged`, it may have lost data that it noticed. If a sync was `misdirected`, it may have
    /// lost its newest writes without noticing.
    pub fn check(
        &mut self,
        life: u64,
        node: &Node,
        damaged: bool,
        misdirected: bool,
    ) -> Result<(), String> {
        let had = std::mem::replace(&mut self.life, life);
        let sealed = node.sealed_list().len();
        if had != life {
            if misdirected {
                self.log_index = 0;
            }
            self.began(node, damaged)?;
        } else if sealed < self.sealed && !damaged {
            return Err(format!("had {} sealed segments and has {sealed}", self.sealed));
        }
        self.sealed = sealed;
        let term = node.kept_term();
        if term < self.term && !damaged {
            return Err(format!(
                "had voted in term {} and has no vote after term {term} on its disk",
                self.term
            ));
        }
        self.term = term;
        // While it resyncs, its log may still be short.
        if !node.is_restoring() {
            self.log_index = self.log_index.max(node.kept_log_index());
        }
        Ok(())
    }

    fn began(&mut self, node: &Node, damaged: bool) -> Result<(), String> {
        let log = &node.open_report().log;
        let last = log.last.map_or(0, |id| id.index.0);
        if damaged {
            // This start has cut the log, or an earlier one that did not finish.
            if node.is_restoring() {
                self.log_index = 0;
            }
        } else if let Some(lost) = &log.lost {
            return Err(format!("takes its log for damaged, and no bit of it was changed: {lost}"));
        } else if let Some(damage) = log.sealed_damage.first() {
            return Err(format!(
                "takes its sealed segment {} for damaged, and no bit of it was changed: {}",
                damage.segment, damage.reason
            ));
        } else if log.sealed.len() < self.sealed {
            return Err(format!(
                "had {} sealed segments before it was started and has {}",
                self.sealed,
                log.sealed.len()
            ));
        }
        if last < self.log_index {
            return Err(format!(
                "had the log up to index {} on its disk before it was started, and has it up to {last}",
                self.log_index
            ));
        }
        Ok(())
    }
}
