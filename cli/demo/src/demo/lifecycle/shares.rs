//! The shares that an attacker obtains by copying a node's store and the key file that unlocks it.

use quorate_core::{
    group::{Ed25519, Group, Scalar, Secp256k1},
    id::{PartyIndex, Suite},
    keys::{KeyGroup, KeyShare},
    polynomial::lagrange_at_zero,
};
use quorate_signer_node::backup::{Held, export};

use crate::{
    DemoError, Result,
    local::{Key, LocalCluster},
};

/// A copy of one node's shares at one time.
pub(super) struct ShareCopy(Vec<Held>);

impl ShareCopy {
    /// Copies the shares from the node's sealed store.
    pub(super) fn of(cluster: &LocalCluster, node: u16) -> Result<Self> {
        let secrets = export(&cluster.config(node)?).map_err(DemoError::failed)?;
        Ok(Self(secrets.keys))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn share(&self, key: &Key) -> Option<&KeyShare> {
        let mut held = self.0.iter();
        let held = held.find(|held| *held.share.public().key_id().as_bytes() == key.id)?;
        Some(&held.share)
    }

    /// Counts the keys that can be recovered from these shares combined with `others`.
    pub(super) fn count_recoverable(&self, others: &[&Self], keys: &[Key]) -> Result<usize> {
        let mut count = 0_usize;
        for key in keys {
            let shares: Option<Vec<&KeyShare>> = std::iter::once(self)
                .chain(others.iter().copied())
                .map(|copy| copy.share(key))
                .collect();
            let shares = shares.ok_or_else(|| {
                DemoError::failed(format_args!("a share of {} is missing", key.name))
            })?;
            if key_of(&shares)? == key.public.bytes() {
                count = count.saturating_add(1);
            }
        }
        Ok(count)
    }
}

/// Returns the public key of the secret that these shares interpolate to.
fn key_of(shares: &[&KeyShare]) -> Result<Vec<u8>> {
    let first = shares.first().ok_or_else(|| DemoError::failed("no share was given"))?;
    match first.public().purpose().suite() {
        Suite::Ed25519 => key_on::<Ed25519>(shares),
        Suite::Secp256k1 => key_on::<Secp256k1>(shares),
    }
}

#[expect(clippy::arithmetic_side_effects, reason = "field and group operations wrap by definition")]
fn key_on<G: KeyGroup + Group>(shares: &[&KeyShare]) -> Result<Vec<u8>> {
    let indices = shares.iter().map(|share| share.index()).collect();
    let weights = lagrange_at_zero::<G>(&indices).map_err(DemoError::failed)?;
    let term = |share: &&KeyShare| -> Option<Scalar<G>> {
        let index: PartyIndex = share.index();
        let (_, secret) = share.view::<G>()?;
        Some(*weights.get(&index)? * *secret.expose_secret())
    };
    let terms: Option<Vec<Scalar<G>>> = shares.iter().map(term).collect();
    let terms = terms.ok_or_else(|| DemoError::failed("the shares are on different curves"))?;
    let sum: Scalar<G> = terms.into_iter().sum();
    let point = quorate_core::secret::SecretScalar::<G>::new(sum).mul_base();
    Ok(point.encode().as_slice().to_vec())
}
