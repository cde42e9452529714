//! The decoders, for the fuzz target. No stability promise.

use crate::message::Message;
use crate::{Members, RecoveryPublicKey, ShareBackup};

/// Runs every decoder. Returns the input encoded again, if it is a message or a backup.
#[must_use]
pub fn reencode(bytes: &[u8]) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(bytes);
    let _members = text.parse::<Members>();
    let _key_id = text.parse::<quorate_core::id::KeyId>();
    let _recipient = text.parse::<RecoveryPublicKey>();

    let message = Message::decode(bytes).map(|message| message.encode());
    message.or_else(|_| ShareBackup::decode(bytes).map(|backup| backup.encode())).ok()
}
