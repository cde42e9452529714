//! Authenticated encryption of a 32-byte secret to an exchange key, bound to one wallet.
#![expect(clippy::arithmetic_side_effects, reason = "group operations wrap by definition")]

use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::WalletCard;
use super::wire::{Wire as _, wire_struct};
use crate::group::{EncodedPoint, Point, Ristretto255};
use crate::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use crate::party::rng;
use crate::secret::hedge::HedgedRng;
use crate::secret::{SecretBytes, SecretScalar};
use crate::transcript::{self, Tag};

pub(super) type ExchangePoint = EncodedPoint<Ristretto255>;

/// The public keys of a device, server or guardian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contact {
    pub(super) identity: IdentityPublic,
    pub(super) exchange: ExchangePoint,
}

wire_struct!(Contact { identity, exchange });

impl Contact {
    pub(super) fn of(identity: &IdentityKey) -> Self {
        let exchange = EncodedPoint::new(exchange_key(identity).secret().mul_base());
        Self { identity: identity.public(), exchange }
    }
}

/// Derives an identity's exchange key, so that its owner keeps only one secret.
pub(super) fn exchange_key(identity: &IdentityKey) -> ExchangeKey {
    let hash = transcript::wide(Tag::WALLET_EXCHANGE).field(identity.dangerous_to_seed());
    ExchangeKey::from_secret(SecretScalar::take(&mut hash.scalar()))
}

pub(super) fn point_bytes(point: &ExchangePoint) -> [u8; 32] {
    point.as_slice().try_into().unwrap_or_default()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SealedSecret {
    ephemeral: ExchangePoint,
    padded: [u8; 32],
    mac: [u8; 32],
}

wire_struct!(SealedSecret { ephemeral, padded, mac });

impl SealedSecret {
    pub(super) fn new(
        secret: &[u8; 32],
        label: &str,
        card: &WalletCard,
        recipient: &ExchangePoint,
    ) -> Self {
        let context = [label.as_bytes(), &card.to_wire(), recipient.as_slice()];
        let fresh = SecretBytes::random(&mut rng());
        let scalar =
            SecretScalar::random(&mut HedgedRng::new("wallet/seal", &fresh, secret, &context));
        let ephemeral = EncodedPoint::new(scalar.mul_base());
        let agreed = Zeroizing::new(*recipient.point() * scalar.expose_secret());
        let cipher = SealCipher { context, ephemeral: &ephemeral, agreed };
        let padded = *cipher.apply_pad(secret);
        let mac = cipher.mac(&padded);
        Self { ephemeral, padded, mac }
    }

    /// A value with the layout of a sealed secret, which anyone can recognise as holding none.
    pub(super) fn empty(label: &str, card: &WalletCard, recipient: &ExchangePoint) -> Self {
        Self { padded: [0; 32], ..Self::new(&[0; 32], label, card, recipient) }
    }

    /// Returns `None` if the secret was changed, or sealed for another label, wallet or key.
    pub(super) fn open(
        &self,
        label: &str,
        card: &WalletCard,
        key: &ExchangeKey,
    ) -> Option<Zeroizing<[u8; 32]>> {
        let context = [label.as_bytes(), &card.to_wire(), &key.public()];
        let agreed = Zeroizing::new(*self.ephemeral.point() * key.secret().expose_secret());
        let cipher = SealCipher { context, ephemeral: &self.ephemeral, agreed };
        let is_authentic = bool::from(cipher.mac(&self.padded).ct_eq(&self.mac));
        is_authentic.then(|| cipher.apply_pad(&self.padded))
    }
}

struct SealCipher<'a> {
    /// Label, card and recipient.
    context: [&'a [u8]; 3],
    ephemeral: &'a ExchangePoint,
    agreed: Zeroizing<Point<Ristretto255>>,
}

impl SealCipher<'_> {
    fn block(&self, number: u8, data: &[u8]) -> [u8; 32] {
        let hash = transcript::hash(Tag::WALLET_SEAL).fields(&self.context).field(self.ephemeral);
        hash.point(&self.agreed).u8(number).field(data).digest()
    }

    fn apply_pad(&self, input: &[u8; 32]) -> Zeroizing<[u8; 32]> {
        let mut output = Zeroizing::new(self.block(0, &[]));
        output.iter_mut().zip(input).for_each(|(pad, byte)| *pad ^= byte);
        output
    }

    fn mac(&self, padded: &[u8; 32]) -> [u8; 32] {
        self.block(1, padded)
    }
}
