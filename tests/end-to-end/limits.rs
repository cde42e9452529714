//! The explanation of a payment agrees with its actual outcome.

use std::collections::BTreeSet;

use quorate_client::{State, Status};
use quorate_policy::document::units::written::WrittenAmount;

use crate::world::{TestCluster, WAIT_TIMEOUT};

/// The 24-hour limit, fees included.
const DAILY: u64 = 3_000_000_000;
/// The fee of a transfer.
const FEE: u64 = 5_000;
const PAYMENTS: u32 = 60;

/// A deterministic random number generator (SplitMix64).
struct SplitMix64(u64);

impl SplitMix64 {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

/// Returns the amount after `ask for at most` in the remedies for a denied payment, or 0 if there
/// is none.
fn suggested_max(told: &Status) -> u64 {
    let remedies = told.reasons.iter().map(|reason| reason.remedy.as_str());
    let amounts = remedies.filter_map(|remedy| {
        let (_, rest) = remedy.split_once("ask for at most ")?;
        let (number, _) = rest.split_once(" SOL").expect("an amount in SOL");
        let written = WrittenAmount::parse_in(number, "SOL").expect("an amount");
        written.in_unit("SOL", 9).expect("whole lamports").to_u64()
    });
    amounts.min().unwrap_or(0)
}

impl TestCluster {
    /// Explains a payment of `lamports`, fee included.
    async fn explained(&mut self, name: &str, lamports: u64) -> Status {
        let prepared = self.order(name, lamports - FEE).await;
        self.client.explain(&prepared).await.expect("explained")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_predicts_the_outcome_of_a_payment() {
    let mut world = TestCluster::new(DAILY, 2 * DAILY).await;
    let (mut rng, mut left, mut away) = (SplitMix64(7), DAILY, None);
    let mut seen = BTreeSet::new();
    for number in 0..PAYMENTS {
        if rng.below(4) == 0 {
            away = match away {
                None => {
                    let node = u16::try_from(rng.below(3)).expect("small") + 1;
                    world.cluster.crash_node(node).expect("it is killed");
                    world.cluster.connected(2).await.expect("two are left");
                    Some(node)
                }
                Some(node) => {
                    world.cluster.start_node(node).expect("it starts");
                    world.cluster.connected(3).await.expect("the node reconnects");
                    None
                }
            };
        }
        // Amounts usually scale with the remaining quota, and occasionally with the whole limit.
        let most = if rng.below(8) == 0 { DAILY } else { left };
        let lamports = FEE + 1 + rng.below(most / 4 * 5 + 1);
        let what = format!("payment {number}: {lamports} of {left}, without {away:?}");

        let prepared = world.order(&format!("day-{number}"), lamports - FEE).await;
        let told = world.client.explain(&prepared).await.expect("explained");
        let mut end = world.client.submit(&prepared).await.expect("an answer");
        if !end.state.has_ended() {
            let released = world.client.wait(prepared.id(), WAIT_TIMEOUT).await;
            end = released.expect(&what).status().clone();
        }
        let denied = told.state == State::Denied;
        assert_eq!(end.state == State::Denied, denied, "{what}: {}; {}", told.why(), end.why());
        seen.insert((denied, away.is_some()));
        if !denied {
            assert!(lamports <= left, "{what}");
            left -= lamports;
            continue;
        }
        // The suggested amount is the largest that passes.
        let most = suggested_max(&told);
        assert!(most < lamports && most <= left, "{what}: {}", told.why());
        if most > FEE {
            let fits = world.explained(&format!("fits-{number}"), most).await;
            assert_ne!(fits.state, State::Denied, "{what}: {}", fits.why());
        }
        let over = world.explained(&format!("over-{number}"), most.max(FEE) + 1).await;
        assert_eq!(over.state, State::Denied, "{what}: {}", over.why());
    }
    assert_eq!(seen.len(), 4, "passed and denied, with all nodes and without one: {seen:?}");
}
