//! Decides what a follower does with a block that has unreadable transactions.
//!
//! The cause may be a passing fault of the endpoint, so the block is first read again. It may also
//! be a kind of transaction that anybody can send, so both the delay and the alerts are bounded.

use std::time::Duration;

use tokio::time::Instant;

use crate::chains::movement::Block;

const WINDOW: Duration = Duration::from_secs(600);
/// The number of times that a block is read again, which takes up to ten seconds.
const REREADS: u32 = 4;
/// The blocks in one window that are read again in vain.
const MAX_DELAYED_BLOCKS: u32 = 3;
/// The blocks in one window that raise an alert although they name no watched address. More would
/// hold up the sinks, and with them the alerts about thefts.
const MAX_ALERTS: u32 = 30;

/// A follower's next step with a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockHandling {
    Reread,
    Apply,
    ApplyAndAlert,
}

/// The recent blocks with unreadable transactions at one endpoint.
#[derive(Debug, Default)]
pub(super) struct UnreadableBlocks {
    window_start: Option<Instant>,
    /// The blocks that were applied since then.
    applied: u32,
    /// The number of times that the current block was read again.
    rereads: u32,
}

impl UnreadableBlocks {
    pub(super) fn handle(&mut self, block: &Block) -> BlockHandling {
        if block.unreadable.is_empty() {
            self.rereads = 0;
            return BlockHandling::Apply;
        }
        if self.window_start.is_none_or(|start| start.elapsed() >= WINDOW) {
            self.window_start = Some(Instant::now());
            self.applied = 0;
        }
        if self.applied < MAX_DELAYED_BLOCKS && self.rereads < REREADS {
            self.rereads = self.rereads.saturating_add(1);
            return BlockHandling::Reread;
        }

        self.rereads = 0;
        self.applied = self.applied.saturating_add(1);
        // A flood of other transactions must not silence the alert about a possible outflow.
        let names_watched = block.unreadable.iter().any(|tx| !tx.addresses.is_empty());
        if names_watched || self.applied <= MAX_ALERTS {
            BlockHandling::ApplyAndAlert
        } else {
            BlockHandling::Apply
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::chain::Address;

    use super::{BlockHandling::*, *};
    use crate::chains::unreadable::UnreadableTransaction;

    fn naming(addresses: &[Address]) -> Block {
        let addresses = addresses.iter().copied().collect();
        let unreadable = vec![UnreadableTransaction { position: 0, id: None, addresses }];
        Block { unreadable, ..Block::default() }
    }

    #[test]
    fn a_passing_fault_is_always_waited_out() {
        let mut blocks = UnreadableBlocks::default();
        for _ in 0..100 {
            assert_eq!(blocks.handle(&naming(&[])), Reread);
            assert_eq!(blocks.handle(&Block::default()), Apply);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_neither_delays_for_long_nor_hides_a_watched_address() {
        let mut blocks = UnreadableBlocks::default();
        for _ in 0..2 {
            let steps = Vec::from_iter((0..1_000).map(|_| blocks.handle(&naming(&[]))));
            let count = |wanted| steps.iter().filter(|step| **step == wanted).count();
            assert_eq!((count(Reread), count(ApplyAndAlert)), (12, 30));
            assert_eq!(blocks.handle(&naming(&[Address::Ethereum([1; 20])])), ApplyAndAlert);
            tokio::time::advance(WINDOW).await;
        }
    }
}
