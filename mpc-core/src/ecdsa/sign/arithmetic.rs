//! A signer's constant-time computations on secrets in the online rounds (specification, 7.1 and
//! 7.2).
//!
//! In preprocessing, each signer commits to a nonce share and keeps a presignature, the *pool
//! entry*. To sign, it broadcasts an *opening* (its nonce point and masked secrets) and then a
//! *response* (its share of the signature). The signature's `s` is `(message + r * key) / nonce`.
//! The signers multiply numerator and denominator by a shared random *factor*, so that both can be
//! published and divided in the open.
//!
//! Preprocessing multiplied random values with each peer. As sender, this node has the inputs
//! `alpha_k` and `alpha_x` and the product shares `t_k` and `t_x`, for nonce and key. As receiver,
//! it has the input `beta`. Publishing a secret minus such an input turns the random product into a
//! product with that secret.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use zeroize::Zeroizing;

use super::Opened;
use super::checks::VerifiedOpenings;
use crate::Misuse;
use crate::ecdsa::SecretScalar;
use crate::ecdsa::entry::PeerProducts;
use crate::ecdsa::request::SigningRequest;
use crate::ecdsa::wire::{Extra, Masked, Response};
use crate::group::Secp256k1;
use crate::id::NodeId;
use crate::keys::KeyShare;

/// The share times its Lagrange coefficient, after checking that the share is this signer's share
/// of the key of the request.
pub(super) fn key_part(
    share: &KeyShare,
    request: &SigningRequest,
    me: &NodeId,
) -> Result<SecretScalar, Misuse> {
    share.check_sharing(request.facts())?;
    let (lambda, point) = request.share(me).ok_or(Misuse::NotAMember)?;
    let (points, secret) = share.view::<Secp256k1>().ok_or(Misuse::WrongKey)?;
    // `KeyShare` guarantees that its secret matches its public point.
    if request.signers().get(me) != Some(&share.index())
        || points.verifying_shares.get(&share.index()) != Some(point)
    {
        return Err(Misuse::WrongKey);
    }
    Ok(SecretScalar::boxed(*lambda * *secret.expose_secret()))
}

fn hide(value: &SecretScalar, by: &SecretScalar) -> [u8; 32] {
    value.minus(by).expose_secret().encode()
}

/// Builds the opening's fields for one peer: nonce and key minus the factors that this node
/// multiplied for it. With three or more signers they include `factor - beta`; the peer sums these
/// values as `masks`.
pub(super) fn mask(
    nonce: &SecretScalar,
    key: &SecretScalar,
    factor: &SecretScalar,
    shared: &PeerProducts,
) -> Masked {
    let extra = shared
        .zero
        .as_ref()
        .map(|zero| Extra { mask: hide(factor, &shared.received.beta), zero: zero.point });
    let [nonce_point, key_point] = shared.sent_points;
    Masked {
        nonce: hide(nonce, &shared.sent.alpha_k),
        key: hide(key, &shared.sent.alpha_x),
        nonce_point,
        key_point,
        extra,
    }
}

impl Opened {
    /// Computes this signer's shares of the denominator (`u_i`) and the numerator (`w_i`).
    pub(super) fn answer(&self, verified: &VerifiedOpenings, echo: [u8; 32]) -> Response {
        let entry = &self.entry;
        #[cfg(quorate_constant_time)]
        crate::constant_time::expect_secret("ECDSA nonce", entry.nonce.expose_secret());
        #[cfg(quorate_constant_time)]
        crate::constant_time::expect_secret("ECDSA key part", self.key.expose_secret());
        #[cfg(quorate_constant_time)]
        crate::constant_time::expect_secret("ECDSA inversion mask", self.factor.expose_secret());

        let factor = *self.factor.expose_secret();
        // With two signers the common factor is the multiplication's `beta`, and there are no masks
        // to add.
        let sum = Zeroizing::new(factor + verified.masks);
        let [nonces, keys] = &verified.products;
        let mut denominator =
            Zeroizing::new(*entry.nonce.expose_secret() * *sum + *nonces.expose_secret());
        let mut numerator =
            Zeroizing::new(*self.key.expose_secret() * *sum + *keys.expose_secret());
        for shared in entry.peers.values() {
            *denominator += *shared.sent.t_k.expose_secret();
            *numerator += *shared.sent.t_x.expose_secret();
        }
        *numerator += *self.request.tweak() * factor;

        let message = self.request.message_scalar() * factor;
        Response {
            denominator: denominator.encode(),
            numerator: (message + verified.r * *numerator).encode(),
            echo,
            nonce: verified.nonce,
        }
    }
}
