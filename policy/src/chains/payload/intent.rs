//! The payload of a transfer.
//!
//! ```text
//! "\0quorate/transfer/v1\0" | asset | amount 32 | stated amount | recipient | memo
//!                           | fee cap (0 or 32 bytes) | authorization
//! ```
//!
//! Numbers are big-endian. Every field without a fixed size has a u32 length.
//!
//! An *intent* is an initiator's signed request. For a transfer, its `raw_tx` field holds these
//! bytes in place of a transaction, which the relayer builds later.

use super::{MAX_AUTHORIZATION, PayloadError, PayloadKind};
use crate::base::amount::Amount;
use crate::base::codec::Writer;
use crate::chains::types::{Address, Asset};

/// The longest asset, address or stated amount, in bytes.
const MAX_TEXT: usize = 192;
/// The longest memo, in bytes.
const MAX_MEMO: usize = 80;

/// A payment without a nonce, coins, fee or blockhash. The enclosing intent supplies the wallet,
/// the expiry and the idempotency key, and its digest is the transfer id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferIntent {
    /// The coin or token.
    pub asset: Asset,
    /// The amount in base units; above zero.
    pub amount: Amount,
    /// The amount as the initiator wrote it, such as `25 USDC`, or empty. Under the policy it must
    /// mean `amount` of `asset`, so the initiator need not trust whoever converted it.
    pub stated_amount: String,
    /// The recipient. On Solana it is the owner, not the token account.
    pub recipient: Address,
    /// The memo or destination tag, or empty.
    pub memo: String,
    /// The highest fee of one attempt, in base units of the coin; `None` for the wallet's default.
    pub fee_cap: Option<Amount>,
    /// The passkey authorization of a person who initiates the transfer. Empty if the intent's own
    /// signature authenticates it.
    pub authorization: Vec<u8>,
}

impl TransferIntent {
    /// Encodes it as an intent's `raw_tx`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let fee_cap = self.fee_cap.map(Amount::to_be_bytes);
        Writer::new()
            .array(&PayloadKind::Transfer.header())
            .bytes(self.asset.to_string().as_bytes())
            .array(&self.amount.to_be_bytes())
            .bytes(self.stated_amount.as_bytes())
            .bytes(self.recipient.to_string().as_bytes())
            .bytes(self.memo.as_bytes())
            .bytes(fee_cap.as_ref().map_or(&[], <[u8; 32]>::as_slice))
            .bytes(&self.authorization)
            .finish()
    }

    /// Decodes an intent's `raw_tx`. The result encodes to the same bytes.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(raw: &[u8]) -> Result<Self, PayloadError> {
        let invalid = PayloadError::Invalid;
        let mut reader = PayloadKind::Transfer.reader(raw)?;
        let transfer = Self {
            asset: Asset::parse(&reader.text("asset", MAX_TEXT)?)
                .map_err(|_| invalid("invalid asset"))?,
            amount: Amount::from_be_bytes(reader.array("amount")?),
            stated_amount: reader.text("stated_amount", MAX_TEXT)?,
            recipient: Address::parse(&reader.text("recipient", MAX_TEXT)?)
                .map_err(|_| invalid("invalid recipient address"))?,
            memo: reader.text("memo", MAX_MEMO)?,
            fee_cap: match reader.bytes("fee_cap", 32)? {
                [] => None,
                bytes => Some(Amount::from_be_bytes(
                    bytes.try_into().map_err(|_| invalid("the fee cap must have 32 bytes"))?,
                )),
            },
            authorization: reader.bytes("authorization", MAX_AUTHORIZATION)?.to_vec(),
        };
        reader.finish()?;

        if transfer.amount.is_zero() {
            return Err(invalid("the amount must be above zero"));
        }
        if transfer.encode() != raw {
            return Err(invalid("the asset or recipient is not in its canonical spelling"));
        }
        Ok(transfer)
    }
}
