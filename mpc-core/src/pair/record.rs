//! One node's stored record of a pair setup.
//!
//! A *pair setup* holds the oblivious transfer (OT) seeds with which two nodes multiply secrets for
//! ECDSA. A failed check can leak a bit of the OT sender's secret `delta`, so it *poisons* the
//! setup, which is then never used again.

use core::fmt;

use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::extension::{self, Direction, Extension, Nonce, Sender};
use super::{COLUMNS, ReceiverSeeds, SEED_BYTES, SenderSeeds};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::id::{NodeId, PairId};
use crate::session::PoisonFlag;
use crate::{Abort, Error, Fault};

const VERSION: u8 = 1;

/// Length of an encoded record in bytes.
pub(crate) const RECORD_BYTES: usize = 1 + 32 + 4 + 32 + COLUMNS * 3 * SEED_BYTES + COLUMNS / 8;

/// One node's half of the setup with one peer. Secret; wiped when dropped. Only one process may own
/// it: two processes that do not share its poison state would let the peer guess at `delta` twice.
///
/// The pair id distinguishes setups where the generation would not: nodes with different seeds have
/// different ids.
#[derive(Debug)]
pub struct PairRecord {
    peer: NodeId,
    generation: u32,
    pair_id: PairId,
    receiver: ReceiverSeeds,
    sender: SenderSeeds,
    /// Not part of the encoding.
    pub(crate) poison: PoisonFlag,
}

impl PairRecord {
    pub(crate) fn new(
        peer: NodeId,
        generation: u32,
        pair_id: PairId,
        receiver: ReceiverSeeds,
        sender: SenderSeeds,
    ) -> Self {
        Self { peer, generation, pair_id, receiver, sender, poison: PoisonFlag::default() }
    }

    /// The other node.
    #[must_use]
    pub const fn peer(&self) -> NodeId {
        self.peer
    }

    /// The number of setups that the two nodes have created, starting at 1.
    #[must_use]
    pub const fn generation(&self) -> u32 {
        self.generation
    }

    /// The pair id, equal at both nodes.
    #[must_use]
    pub const fn name(&self) -> PairId {
        self.pair_id
    }

    /// This node's seeds as OT extension receiver.
    #[must_use]
    pub const fn receiver_seeds(&self) -> &ReceiverSeeds {
        &self.receiver
    }

    /// This node's seeds as OT extension sender.
    #[must_use]
    pub const fn sender_seeds(&self) -> &SenderSeeds {
        &self.sender
    }

    /// Whether a session that shares this value has failed an extension check with it. Ask before
    /// sending each message of such a session. The encoding does not have this state: store it
    /// separately (specification, 6.4).
    #[must_use]
    pub fn is_poisoned(&self) -> bool {
        self.poison.is_set()
    }

    /// Checks the peer's extension message. The first failure is the last result of this record:
    /// every later check ends with the same error, whether or not it would pass.
    pub(crate) fn check_extension(
        &self,
        nonce: &Nonce,
        direction: &Direction,
        message: &Extension,
    ) -> Result<Sender, Error> {
        let (sender, is_valid) = extension::evaluate(&self.sender, nonce, direction, message);
        if self.poison.record(!is_valid) {
            return Err(PoisonFlag::error());
        }
        let failure = || Abort::local(self.peer, Fault::ExtensionCheck).into();
        is_valid.then_some(sender).ok_or_else(failure)
    }

    /// The record as bytes, to be sealed at rest: `u8 1 | peer 32 | u32 generation | pair id 32 |
    /// both seeds 4096 | delta 16 | chosen seeds 2048`.
    ///
    /// # Security
    /// Anyone who reads these bytes can open everything that was multiplied with this setup.
    #[must_use]
    pub fn dangerous_to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut out = Writer::with_capacity(RECORD_BYTES);
        out.u8(VERSION)
            .bytes(self.peer.as_bytes())
            .u32(self.generation)
            .bytes(self.pair_id.as_bytes())
            .bytes(self.receiver.expose_secret().as_flattened().as_flattened())
            .bytes(self.sender.delta())
            .bytes(self.sender.expose_secret().as_flattened());
        Zeroizing::new(out.finish())
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// A [`DecodeError`] for the first invalid field.
    pub fn dangerous_from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::measured("record", bytes, RECORD_BYTES)?;
        if reader.u8("version")? != VERSION {
            return Err(DecodeError::new("version", Problem::Unknown));
        }
        let peer = NodeId::from_bytes(reader.array("peer")?);
        let generation = reader.u32("generation")?;
        let pair_id = PairId::from_bytes(reader.array("name")?);
        if generation == 0 {
            return Err(DecodeError::new("generation", Problem::Zero));
        }

        let mut both = Box::new([[[0; SEED_BYTES]; 2]; COLUMNS]);
        for seed in both.as_flattened_mut() {
            *seed = reader.array("receiver_seeds")?;
        }
        let mut delta = reader.array("delta")?;
        let mut chosen = Box::new([[0; SEED_BYTES]; COLUMNS]);
        for seed in chosen.iter_mut() {
            *seed = reader.array("sender_seeds")?;
        }
        reader.finish("record")?;

        let sender = SenderSeeds::boxed(&delta, chosen);
        delta.zeroize();
        Ok(Self {
            peer,
            generation,
            pair_id,
            receiver: ReceiverSeeds::new(both),
            sender,
            poison: PoisonFlag::default(),
        })
    }
}

impl ZeroizeOnDrop for PairRecord {}

impl fmt::Display for PairRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "setup {} with {}, generation {}", self.pair_id, self.peer, self.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::rng;

    #[test]
    fn a_record_round_trips_and_invalid_encodings_are_refused() {
        let nodes = [NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32])];
        let [record, _] = PairRecord::deal(nodes, 3, &mut rng(5));
        let bytes = record.dangerous_to_bytes();
        assert_eq!(bytes.len(), RECORD_BYTES);
        let read = PairRecord::dangerous_from_bytes(&bytes).unwrap();
        assert_eq!(read.dangerous_to_bytes(), bytes);
        assert_eq!((read.peer(), read.generation()), (nodes[1], 3));
        for len in [0, 1, RECORD_BYTES - 1] {
            assert!(PairRecord::dangerous_from_bytes(&bytes[..len]).is_err());
        }
        let mut changed = bytes.to_vec();
        changed[0] = 2;
        assert_eq!(
            PairRecord::dangerous_from_bytes(&changed).unwrap_err(),
            DecodeError::new("version", Problem::Unknown)
        );
        changed[0] = 1;
        changed[33..37].fill(0);
        assert_eq!(
            PairRecord::dangerous_from_bytes(&changed).unwrap_err(),
            DecodeError::new("generation", Problem::Zero)
        );
    }
}
