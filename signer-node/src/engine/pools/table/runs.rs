//! Preprocessing runs in progress, and the messages for those that have not started here.

use std::collections::BTreeSet;

use quorate_core::ecdsa::PoolEntry;
use quorate_core::id::NodeId;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::PoolTable;
use crate::engine::pools::wire::{RunHeader, RunMessage};

/// Maximum number of buffered messages per peer for runs that have not started here: the first
/// round of [`OWN_RUNS`](super::planning::OWN_RUNS) full runs, twice.
const MAX_EARLY: usize = 256;

/// Maximum total size of those messages, in bytes.
const MAX_EARLY_BYTES: usize = 16 << 20;

/// A message for a run's task.
pub(crate) struct RunInput {
    pub(crate) from: NodeId,
    /// The entry that it is for.
    pub(crate) number: u8,
    pub(crate) envelope: Vec<u8>,
}

/// A preprocessing run in progress.
pub(super) struct Run {
    pub(super) signers: BTreeSet<NodeId>,
    pub(super) header: RunHeader,
    /// Set if this node started the run.
    pub(super) own: bool,
    /// Set if it began before the latest refresh, so that its entries must be discarded.
    pub(super) is_obsolete: bool,
    inbox: mpsc::Sender<RunInput>,
    /// The messages that a run for one entry has sent, resent when a peer session is replaced.
    sent: Vec<(NodeId, Vec<u8>)>,
}

impl Run {
    pub(super) const fn new(
        signers: BTreeSet<NodeId>,
        header: RunHeader,
        own: bool,
        inbox: mpsc::Sender<RunInput>,
    ) -> Self {
        Self { signers, header, own, is_obsolete: false, inbox, sent: Vec::new() }
    }

    fn deliver(&self, from: NodeId, message: RunMessage) {
        let input = RunInput { from, number: message.number, envelope: message.envelope };
        if message.run == self.header
            && let Err(TrySendError::Full(_)) = self.inbox.try_send(input)
        {
            tracing::warn!(peer = %from, "preprocessing message queue is full");
        }
    }
}

/// The fate of a run's message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// Its run is under way.
    Passed,
    /// Its run has not started here.
    Kept,
}

impl PoolTable {
    /// Passes a message to its run, or keeps it until the run starts.
    pub(crate) fn deliver(&mut self, from: NodeId, message: RunMessage) -> Delivery {
        if let Some(run) = self.runs.get(&message.run.id) {
            run.deliver(from, message);
            return Delivery::Passed;
        }

        self.early.push_back((from, message));
        let mut count = 0_usize;
        let mut bytes = 0_usize;
        let mut kept = core::mem::take(&mut self.early);
        // The newest messages of the sender are kept.
        while let Some((sender, message)) = kept.pop_back() {
            if sender == from {
                count = count.saturating_add(1);
                bytes = bytes.saturating_add(message.envelope.len());
            }
            if sender != from || (count <= MAX_EARLY && bytes <= MAX_EARLY_BYTES) {
                self.early.push_front((sender, message));
            }
        }
        Delivery::Kept
    }

    /// Registers a run and passes it its early messages. Returns false if it is already under way.
    pub(crate) fn begin_run(
        &mut self,
        header: RunHeader,
        signers: &BTreeSet<NodeId>,
        own: bool,
        inbox: mpsc::Sender<RunInput>,
    ) -> bool {
        if self.runs.contains_key(&header.id) {
            return false;
        }

        let run = Run::new(signers.clone(), header, own, inbox);
        for (from, message) in core::mem::take(&mut self.early) {
            if message.run.id == header.id {
                run.deliver(from, message);
            } else {
                self.early.push_back((from, message));
            }
        }
        self.runs.insert(header.id, run);
        true
    }

    /// Notes messages that a run sends to a node. Returns false if the run is gone.
    pub(crate) fn note_sent(&mut self, id: &[u8; 32], to: NodeId, messages: &[Vec<u8>]) -> bool {
        let Some(run) = self.runs.get_mut(id) else {
            return false;
        };
        if run.header.count == 1 {
            run.sent.extend(messages.iter().map(|message| (to, message.clone())));
        }
        true
    }

    /// Ends a run that has succeeded, and adds its entries to their pool unless it is obsolete.
    pub(crate) fn complete_run(&mut self, id: &[u8; 32], entries: Vec<PoolEntry>, at_ms: u64) {
        let Some(run) = self.runs.remove(id).filter(|run| !run.is_obsolete) else {
            return;
        };

        self.add_entries(run.signers, entries, at_ms);
    }

    /// Removes the run with the id `pool` if its task has ended. A newer run with that id stays.
    pub(crate) fn end_run(&mut self, pool: &[u8; 32]) {
        self.runs.retain(|name, run| name != pool || !run.inbox.is_closed());
    }

    /// Returns the messages to send again in a new session with a node. Runs for several entries
    /// are cancelled instead: their messages exceed what a session buffers during its handshake.
    pub(crate) fn resume_runs(&mut self, node: &NodeId) -> Vec<Vec<u8>> {
        self.runs.retain(|_, run| run.header.count == 1 || !run.signers.contains(node));
        let sent = self.runs.values().flat_map(|run| &run.sent);
        sent.filter(|(to, _)| to == node).map(|(_, message)| message.clone()).collect()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.runs.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_capture::capture_log;

    #[test]
    fn a_run_that_spans_a_refresh_continues_but_adds_nothing_to_its_pool() {
        let signers = BTreeSet::new();
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        let [before, after] = [1, 2].map(|id| RunHeader { id: [id; 32], signers: 3, count: 1 });

        pools.begin_run(before, &signers, true, inbox.clone());
        pools.forget_entries();
        pools.begin_run(after, &signers, true, inbox);
        assert_eq!(pools.running(&signers), 2);

        pools.complete_run(&before.id, Vec::new(), 0);
        assert!(pools.changed.is_empty());
        pools.complete_run(&after.id, Vec::new(), 0);
        assert!(pools.changed.contains(&signers) && pools.is_idle());
    }

    #[test]
    fn early_messages_are_bounded_for_each_sender() {
        let [flooder, honest] = [1, 2].map(|byte| NodeId::from_bytes([byte; 32]));
        let message = |length: usize| RunMessage {
            run: RunHeader { id: [0; 32], signers: 3, count: 1 },
            number: 0,
            envelope: vec![0; length],
        };
        for (length, kept) in [(1, 256), (1 << 20, 16)] {
            let mut pools = PoolTable::default();
            pools.deliver(honest, message(1));
            for _ in 0..kept + 3 {
                pools.deliver(flooder, message(length));
            }
            let of = |node| pools.early.iter().filter(|(from, _)| *from == node).count();
            assert_eq!((of(honest), of(flooder)), (1, kept));
        }
    }

    #[test]
    fn a_closed_queue_is_not_logged_as_full() {
        let (inbox, receiver) = mpsc::channel(1);
        let header = RunHeader { id: [9; 32], signers: 3, count: 1 };
        let run = Run::new(BTreeSet::new(), header, true, inbox);
        let message = || RunMessage { run: header, number: 0, envelope: Vec::new() };
        let send = || run.deliver(NodeId::from_bytes([1; 32]), message());

        send();
        assert!(capture_log(send).contains("queue is full"));
        drop(receiver);
        assert_eq!(capture_log(send), "");
    }
}
