//! The decoders, for the fuzz target. No stability promise.

use bitcoin::Psbt;
use quorate_core::party::channel::example_key;

use crate::chains::bitcoin::prepare;
use crate::message::Message;
use crate::{
    Action, BitcoinPayment, DerivationPath, ExistingPublicKey, Item, Members, Purpose,
    RecoveryPublicKey, Request, Scheme, ShareBackup,
};

/// Runs every decoder. Returns the input encoded again, if it is a message or a backup.
#[must_use]
pub fn reencode(bytes: &[u8]) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(bytes);
    let _members = text.parse::<Members>();
    let _key_id = text.parse::<quorate_core::id::KeyId>();
    let _recipient = text.parse::<RecoveryPublicKey>();
    let _imported = ExistingPublicKey::from_xpub(Purpose::Ecdsa, &text);

    let message = Message::decode(bytes).map(|message| message.encode());
    message.or_else(|_| ShareBackup::decode(bytes).map(|backup| backup.encode())).ok()
}

/// Returns whether a callback would take the input as a payment of the example key, on any chain.
#[must_use]
pub fn is_payment(bytes: &[u8]) -> bool {
    let request = |purpose, action| {
        Some(Request::new(1, "key", action).ok()?.with_public(example_key(purpose).ok()?))
    };
    let signing = |purpose, scheme| {
        request(purpose, Action::Sign(Item::new(scheme, DerivationPath::default(), bytes)))
    };
    let spending = |purpose| {
        let psbt = Psbt::deserialize(bytes).ok()?;
        let (_, batch) = prepare(&example_key(purpose).ok()?, &psbt).ok()?;
        BitcoinPayment::decode(&request(purpose, Action::SignBatch(batch))?).ok()
    };

    signing(Purpose::Ecdsa, Scheme::EcdsaKeccak256).is_some_and(|it| it.ethereum().is_ok())
        || signing(Purpose::Ed25519, Scheme::Ed25519).is_some_and(|it| it.solana().is_ok())
        || spending(Purpose::Ecdsa).is_some()
        || spending(Purpose::Bip340).is_some()
}
