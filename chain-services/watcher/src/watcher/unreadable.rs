//! Decides what a follower does with a block that has unreadable transactions.
//!
//! The cause may be a passing fault of the endpoint, so the block is first read again. It may also
//! be a kind of transaction that anybody can send, so both the delay and the alerts are bounded.
//! Every such block is still reported: by its own alert, or in one summary for a window.

use std::{collections::BTreeSet, time::Duration};

use quorate_chain_access::movement::Block;
use quorate_policy::chain::Address;
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(600);
/// The number of times that a block is read again, which takes up to ten seconds.
const REREADS: u32 = 4;
/// The blocks in one window that are read again in vain.
const MAX_DELAYED_BLOCKS: u32 = 3;
/// The blocks in one window that raise an alert for a new watched address, and those that raise
/// one without any. More would hold up the sinks, and with them the alerts about thefts.
const MAX_ALERTS: u32 = 30;

/// A follower's next step with a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockHandling {
    Reread,
    Apply,
    ApplyAndAlert,
}

/// The blocks with unreadable transactions that raised no alert of their own.
#[derive(Debug)]
pub(super) struct WithheldAlerts {
    pub(super) count: u64,
    pub(super) first: u64,
    pub(super) last: u64,
    since: Instant,
}

/// The recent blocks with unreadable transactions at one endpoint.
#[derive(Debug, Default)]
pub(super) struct UnreadableBlocks {
    window: Window,
    /// The number of times that the current block was read again.
    rereads: u32,
    withheld: Option<WithheldAlerts>,
}

/// The counts that start again after each [`WINDOW`].
#[derive(Debug, Default)]
struct Window {
    start: Option<Instant>,
    /// The blocks that were applied despite unreadable transactions.
    applied: u32,
    /// The watched addresses in the blocks that raised an alert.
    alerted: BTreeSet<Address>,
    /// The alerts for a new watched address, and the others.
    address_alerts: u32,
    other_alerts: u32,
}

impl UnreadableBlocks {
    pub(super) fn handle(&mut self, block: &Block) -> BlockHandling {
        if block.unreadable.is_empty() {
            self.rereads = 0;
            return BlockHandling::Apply;
        }

        if self.window.start.is_none_or(|start| start.elapsed() >= WINDOW) {
            self.window = Window { start: Some(Instant::now()), ..Window::default() };
        }
        if self.window.applied < MAX_DELAYED_BLOCKS && self.rereads < REREADS {
            self.rereads = self.rereads.saturating_add(1);
            return BlockHandling::Reread;
        }

        self.rereads = 0;
        self.window.applied = self.window.applied.saturating_add(1);
        if self.window.admit_alert(block) {
            return BlockHandling::ApplyAndAlert;
        }

        let withheld = self.withheld.get_or_insert_with(|| WithheldAlerts {
            count: 0,
            first: block.height,
            last: block.height,
            since: Instant::now(),
        });
        withheld.count = withheld.count.saturating_add(1);
        withheld.last = block.height;
        BlockHandling::Apply
    }

    /// Returns the withheld alerts once the first of them has waited for a window.
    pub(super) fn take_withheld(&mut self) -> Option<WithheldAlerts> {
        self.withheld.take_if(|withheld| withheld.since.elapsed() >= WINDOW)
    }
}

impl Window {
    /// Counts a block's alert, unless it repeats one or exceeds its bound. The bounds are separate,
    /// so that third-party transactions do not delay the alert about a watched address.
    fn admit_alert(&mut self, block: &Block) -> bool {
        let named: BTreeSet<Address> =
            block.unreadable.iter().flat_map(|tx| &tx.addresses).copied().collect();
        let is_repeated = !named.is_empty() && named.is_subset(&self.alerted);
        let count =
            if named.is_empty() { &mut self.other_alerts } else { &mut self.address_alerts };
        if is_repeated || *count >= MAX_ALERTS {
            return false;
        }

        *count = count.saturating_add(1);
        self.alerted.extend(named);
        true
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::unreadable::UnreadableTransaction;

    use super::{BlockHandling::*, *};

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

    #[tokio::test(start_paused = true)]
    async fn an_address_alerts_once_in_a_window_and_a_summary_covers_the_other_blocks() {
        let mut blocks = UnreadableBlocks::default();
        let mut alerts = |byte: u8, heights: std::ops::Range<u64>| {
            let block = |height| Block { height, ..naming(&[Address::Ethereum([byte; 20])]) };
            heights.filter(|height| blocks.handle(&block(*height)) == ApplyAndAlert).count()
        };
        assert_eq!(alerts(0, 0..100), 1);
        assert_eq!((1..=100).map(|byte| alerts(byte, 100..101)).sum::<usize>(), 29);
        assert!(blocks.take_withheld().is_none());

        tokio::time::advance(WINDOW).await;
        assert_eq!(blocks.handle(&Block::default()), Apply);
        let withheld = blocks.take_withheld().unwrap();
        assert_eq!((withheld.count, withheld.first, withheld.last), (158, 9, 100));
        assert!(blocks.take_withheld().is_none());
    }
}
