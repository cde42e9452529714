//! FROST signing, with nonces from a pool and signed messages.

use std::collections::BTreeMap;

use quorate_core::frost::{self, Package, Pool, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, RequestId};

use crate::Result;
use crate::committee::Committee;
use crate::network::transmit;
use crate::taint::SecretRng;

/// Signs with the key and with several child keys, because BIP 340 negates the share and the nonce
/// depending on the parity of public points.
pub fn sign(committee: &Committee, tweak: Tweak, rng: &mut SecretRng) -> Result {
    let request = SigningRequest::new(committee.public().purpose(), b"message".to_vec(), tweak)?;
    let signatures = if tweak == Tweak::None { 2 } else { 4 };
    for depth in 0..signatures {
        let path = DerivationPath::new(vec![1; depth])?;
        sign_request(committee, &request.clone().with_path(path), rng)?;
    }
    committee.expect_secrets();
    Ok(())
}

fn sign_request(committee: &Committee, request: &SigningRequest, rng: &mut SecretRng) -> Result {
    let (roster, key) = (&committee.roster, committee.public());
    let (mut pool, mut commitments) = (Pool::new(), BTreeMap::new());
    for node in committee.signers() {
        let commitment = pool.generate(committee.share(node), 1, rng)?[0];
        let message = wire::seal_commitment(&node.identity, key, &[0; 16], &commitment);
        let published = wire::open_commitment(roster, key, &transmit(&message))?;
        commitments.insert(published.index, published.commitment);
    }
    let package = Package::new(key, commitments.clone(), request)?;
    let (id, mut responses) = (RequestId::from_bytes(rng.public_id()), BTreeMap::new());
    for node in committee.signers() {
        let share = committee.share(node);
        let nonces = pool.take(&commitments[&share.index()]).expect("unused nonces");
        let response = frost::sign(nonces, share, &package)?;
        let message = wire::seal_share(&node.identity, &package, id, Attempt(0), &response)?;
        responses.extend([wire::open_share(
            roster,
            &package,
            id,
            Attempt(0),
            &transmit(&message),
        )?]);
    }
    // Aggregation verifies the signature.
    frost::aggregate(&package, &responses)?;
    Ok(())
}
