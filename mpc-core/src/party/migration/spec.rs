//! The public parameters of a migration, and the checks on them.

use std::collections::BTreeMap;

use super::old_share::KeyTerm;
use super::{MigrationError, OldShare};
use crate::codec::Writer;
use crate::group::{Ed25519, Group, Point, Secp256k1};
use crate::hd::{self, DerivationPath, Derive};
use crate::id::{MAX_PARTIES, NodeId, Params, Purpose, Suite};
use crate::identity::IdentityPublic;
use crate::party::PartyError;
use crate::party::handshake::Operation;
use crate::party::records::KeyRecord;
use crate::roster::Roster;
use crate::{Misuse, Rejection};

/// The child keys that a migration preserves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChildKeys {
    /// Only the key itself is in use. Its chain code becomes zeros, so anyone who knows the public
    /// key can derive the public keys of its new children.
    None,
    /// The key has non-hardened BIP 32 children. Shares do not determine the chain code, so it is
    /// checked against one of them.
    Bip32 {
        /// The chain code of the migrated key.
        chain_code: [u8; 32],
        /// The path from the migrated key to a child that is in use. Not empty.
        path: DerivationPath,
        /// That child's compressed public key, from the old system.
        child_public_key: [u8; 33],
    },
}

impl ChildKeys {
    fn checked_chain_code(
        self,
        purpose: Purpose,
        public_key: &[u8],
    ) -> Result<[u8; 32], MigrationError> {
        match purpose.suite() {
            Suite::Ed25519 => self.check_on::<Ed25519>(public_key),
            Suite::Secp256k1 => self.check_on::<Secp256k1>(public_key),
        }
    }

    fn check_on<G: Derive>(self, public_key: &[u8]) -> Result<[u8; 32], MigrationError> {
        let key = Point::<G>::decode("public_key", public_key);
        let key = key.map_err(|_| MigrationError::InvalidPublicKey)?;
        let Self::Bip32 { chain_code, path, child_public_key } = self else {
            return Ok([0; 32]);
        };
        let child = hd::derive(&key, &chain_code, &path);
        let is_known = child.is_ok_and(|child| child.point.encode().as_slice() == child_public_key);
        if !is_known || path.indices().is_empty() {
            return Err(MigrationError::ChildMismatch);
        }
        Ok(chain_code)
    }
}

/// The parameters of a migration, the same at every participant. Each builds them from its own
/// records: a holder that accepts another's roster gives the key away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationSpec {
    pub(super) purpose: Purpose,
    pub(super) public_key: Vec<u8>,
    pub(super) chain_code: [u8; 32],
    pub(super) holders: BTreeMap<NodeId, IdentityPublic>,
    pub(super) roster: Roster,
    pub(super) threshold: u16,
}

impl MigrationSpec {
    /// Describes the migration of a key to `threshold` members of `roster`. `holders` deal their
    /// old shares, and are at least as many as the old threshold.
    ///
    /// `public_key` has 32 bytes (Ed25519) or 33 (SEC1 compressed). For BIP 340 it is the internal
    /// key, with the parity that the shares give it.
    ///
    /// # Errors
    /// [`MigrationError::InvalidPublicKey`] or [`MigrationError::ChildMismatch`]; [`Misuse`] for a
    /// threshold that does not fit, or unless there are 2 to 32 distinct holders.
    pub fn new(
        purpose: Purpose,
        public_key: &[u8],
        children: ChildKeys,
        holders: &[IdentityPublic],
        roster: Roster,
        threshold: u16,
    ) -> Result<Self, PartyError> {
        Params::new(threshold, u16::try_from(roster.len()).unwrap_or(u16::MAX))?;
        let count = holders.len();
        let holders: BTreeMap<_, _> = holders.iter().map(|key| (key.node_id(), *key)).collect();
        if holders.len() != count || !(2..=usize::from(MAX_PARTIES)).contains(&count) {
            return Err(Misuse::InvalidSigners("there must be 2 to 32 distinct holders").into());
        }

        let chain_code = children.checked_chain_code(purpose, public_key)?;
        Ok(Self {
            purpose,
            public_key: public_key.to_vec(),
            chain_code,
            holders,
            roster,
            threshold,
        })
    }

    /// Describes the import of a whole private key. Its one `holder` passes the key as an
    /// [additive share](OldShare::additive). For a key without a chain code, pass
    /// [`hd::chain_code_from_secret`].
    ///
    /// # Security
    /// The holder, and whoever has a copy of the key, can always sign alone.
    ///
    /// # Errors
    /// [`MigrationError::InvalidPublicKey`]; [`Misuse`] for a threshold that does not fit.
    pub fn whole_key(
        purpose: Purpose,
        public_key: &[u8],
        chain_code: [u8; 32],
        holder: IdentityPublic,
        roster: Roster,
        threshold: u16,
    ) -> Result<Self, PartyError> {
        Params::new(threshold, u16::try_from(roster.len()).unwrap_or(u16::MAX))?;
        ChildKeys::None.checked_chain_code(purpose, public_key)?;

        let public_key = public_key.to_vec();
        let holders = BTreeMap::from([(holder.node_id(), holder)]);
        Ok(Self { purpose, public_key, chain_code, holders, roster, threshold })
    }

    /// Identifies the result, whichever holders deal it.
    pub(super) fn target(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(&self.roster.params_hash(self.purpose, self.threshold));
        out.var(&self.public_key).bytes(&self.chain_code);
        out.finish()
    }

    pub(super) fn operation<'a>(&self, name: &'a str, deadline_ms: u64) -> Operation<'a> {
        let mut arguments = self.target();
        arguments.extend(self.holders.keys().flat_map(NodeId::as_bytes));
        let nodes = self.holders.keys().copied().chain(self.roster.nodes());
        Operation::new(name, "migrate", &arguments, nodes, deadline_ms)
    }

    /// Whether `key` is the result of this migration.
    pub(super) fn describes(&self, key: &KeyRecord) -> bool {
        let base = key.lineage.base();
        key.first_roster == self.roster
            && (base.purpose(), base.params().threshold()) == (self.purpose, self.threshold)
            && base.public_key() == self.public_key
            && *base.chain_code() == self.chain_code
    }

    /// The term that `me` deals, if it is a holder.
    pub(super) fn term(
        &self,
        me: &NodeId,
        share: Option<&OldShare>,
    ) -> Result<Option<KeyTerm>, MigrationError> {
        if self.holders.contains_key(me) != share.is_some() {
            return Err(MigrationError::WrongRole);
        }
        share.map(|share| share.term(self.purpose.suite(), self.holders.len())).transpose()
    }

    pub(super) fn check_sum(&self, points: &BTreeMap<NodeId, Vec<u8>>) -> Result<(), PartyError> {
        let sum = match self.purpose.suite() {
            Suite::Ed25519 => sum::<Ed25519>(points),
            Suite::Secp256k1 => sum::<Secp256k1>(points),
        }?;
        if sum != self.public_key {
            return Err(MigrationError::KeyMismatch.into());
        }
        Ok(())
    }
}

#[expect(clippy::arithmetic_side_effects, reason = "group operations wrap by definition")]
fn sum<G: Group>(points: &BTreeMap<NodeId, Vec<u8>>) -> Result<Vec<u8>, PartyError> {
    let mut sum = Point::<G>::identity();
    for (peer, bytes) in points {
        let invalid =
            |error| PartyError::InvalidMessage { peer: *peer, source: Rejection::Malformed(error) };
        sum = sum + Point::decode("term", bytes).map_err(invalid)?;
    }
    Ok(sum.encode().as_slice().to_vec())
}
