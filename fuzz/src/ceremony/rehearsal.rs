//! The recording of an honest ceremony. All randomness is seeded, so the recorded messages are
//! valid in every later run.

use std::assert_matches;
use std::collections::BTreeMap;

use quorate_core::Error;
use quorate_core::dkg::Pending;
use quorate_core::envelope::Header;
use quorate_core::id::NodeId;
use quorate_core::reshare::Prepared;
use quorate_core::session::{Session, WriteKind};
use quorate_core::testing::Stage;

use super::{Layout, deliver, open};
use crate::committee::adversary;

/// The messages of an honest run, from which the adversary derives its lies.
#[derive(Debug)]
pub struct Rehearsal {
    /// The participants and parameters.
    pub layout: Layout,
    /// The signed broadcasts, by author and round.
    pub(super) broadcasts: BTreeMap<(NodeId, u8), Vec<u8>>,
    /// The adversary's complaint about an honest dealer, with a valid proof. It has none if it
    /// receives no share.
    pub(super) complaint: Option<Vec<u8>>,
    /// The record that the honest dealer stored before it voted.
    record: Vec<u8>,
}

impl Rehearsal {
    /// Records the ceremony that `start` begins.
    ///
    /// # Panics
    /// If the honest run fails.
    pub fn record<S: Session>(layout: Layout, start: impl Fn() -> Stage<S>) -> Self {
        let mut broadcasts = BTreeMap::new();
        let mut stage = start();
        stage.run_with(|flight| {
            let (header, _) = open(&flight.bytes);
            broadcasts.insert((header.from, header.round), flight.bytes.clone());
            vec![flight]
        });

        let mut writes = stage.stores[&layout.dealer].iter();
        let record = writes.find(|write| write.kind == WriteKind::Share).expect("a stored share");
        let record = record.bytes.clone();
        let complaint = provoke_complaint(&layout, start());
        Self { layout, broadcasts, complaint, record }
    }

    /// The header and the body of the adversary's valid broadcast in a round.
    pub(super) fn genuine(&self, round: u8) -> (Header, Vec<u8>) {
        open(&self.broadcasts[&(adversary(), round)])
    }

    /// Checks that a restarted node cannot finish its stored record with all honest votes and this
    /// vote of the adversary.
    pub(super) fn assert_refuses_vote(&self, vote: Option<&Vec<u8>>) {
        let cast = self.layout.cast();
        let votes = cast.honest().map(|node| &self.broadcasts[&(node, 3)]).chain(vote);
        let result = if self.layout.is_reshare {
            Prepared::dangerous_from_bytes(&self.record).expect("a record").finish(votes).map(drop)
        } else {
            Pending::dangerous_from_bytes(&self.record).expect("a record").finish(votes).map(drop)
        };
        assert_matches!(result, Err(Error::Rejected(_)));
    }
}

/// Shows the adversary's session an invalid share, and returns its complaint. The proof does not
/// depend on the share, so it also verifies in a run in which the share is valid.
fn provoke_complaint<S: Session>(layout: &Layout, mut stage: Stage<S>) -> Option<Vec<u8>> {
    let later_shares = layout.receivers.iter().rev().position(|node| *node == adversary())?;
    let mut complaint = None;
    while let Some(mut flight) = stage.network.pop_front() {
        let (header, body) = open(&flight.bytes);
        if (header.kind, header.from) == (layout.kind(3), adversary()) {
            // The form and the echo come first.
            complaint = Some(body[33..].to_vec());
        }
        if (header.kind, header.from, flight.to) == (layout.kind(2), layout.dealer, adversary()) {
            let middle_of_share = body.len() - 32 * later_shares - 16;
            let flip = |_: &mut Header, body: &mut Vec<u8>| body[middle_of_share] ^= 1;
            flight.bytes = layout.committee.reseal(&flight.bytes, flip);
        }
        deliver(&mut stage, flight);
    }
    complaint
}
