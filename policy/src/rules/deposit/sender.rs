//! Resolves a request to its wallet and signing path.
//!
//! The `wallet` field of a request is a *selector*: a wallet's id, optionally with the index of a
//! sending and of a receiving *child*. A child is a key derived from the wallet's key, and its
//! address is a deposit address.

use crate::base::child_range::ChildRange;
use crate::base::id::WalletId;
use crate::base::wallet_selector::{SelectorError, WalletSelector};
use crate::chains::intent::Intent;
use crate::chains::message::is_message;
use crate::rules::document::{Document, Wallet};

/// The wallet of a request and the key that signs it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sender<'d> {
    /// The wallet whose rules and limits apply.
    pub wallet: &'d Wallet,
    /// The derivation path at which the payload is decoded, signed and verified.
    pub path: Vec<u32>,
    /// The child that sends; `None` for the main address.
    pub child: Option<u32>,
    /// The child that the request names as its recipient.
    pub to_child: Option<u32>,
    /// The wallet's children, if the request names one.
    pub(crate) children: Option<&'d ChildRange>,
}

/// Error for a request whose wallet or child is not in the policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SenderError {
    /// The `wallet` field is malformed.
    #[error(transparent)]
    Selector(#[from] SelectorError),
    /// The policy has no such wallet.
    #[error("the policy has no wallet {0}")]
    UnknownWallet(String),
    /// The request names a child of a wallet that has none.
    #[error("wallet {0} has no deposit addresses; omit the child, or set `children` in the policy")]
    NoChildren(WalletId),
    /// A child index is outside the wallet's range.
    #[error("child {index} is outside the range {range} of wallet {wallet}; check the index")]
    OutOfRange {
        /// The wallet.
        wallet: WalletId,
        /// The index in the request.
        index: u32,
        /// The wallet's children.
        range: ChildRange,
    },
}

/// Returns the wallet of a request and the path of its signing key.
///
/// # Errors
/// [`SenderError`].
pub fn resolve_sender<'d>(
    document: &'d Document,
    intent: &Intent,
) -> Result<Sender<'d>, SenderError> {
    resolve_selector(document, &intent.wallet, &intent.raw_tx)
}

/// Like [`resolve_sender`], for a request with this selector and payload.
pub(crate) fn resolve_selector<'d>(
    document: &'d Document,
    selector: &str,
    raw: &[u8],
) -> Result<Sender<'d>, SenderError> {
    let WalletSelector { wallet: id, child, to_child } = WalletSelector::parse(selector)?;
    let wallet = WalletId::parse(id).ok().and_then(|id| document.wallets().get(&id));
    let wallet = wallet.ok_or_else(|| SenderError::UnknownWallet(id.to_owned()))?;

    let mut sender = Sender { wallet, path: wallet.path.clone(), child, to_child, children: None };
    if child.is_none() && to_child.is_none() {
        return Ok(sender);
    }

    let range = wallet.children.as_ref();
    let range = range.ok_or_else(|| SenderError::NoChildren(wallet.id.clone()))?;
    let path_of = |index| {
        range.path_of(index).ok_or_else(|| SenderError::OutOfRange {
            wallet: wallet.id.clone(),
            index,
            range: range.clone(),
        })
    };
    // The receiving child is only checked to be in the range.
    to_child.map(path_of).transpose()?;

    // A transaction whose inputs name their own keys is decoded for the whole wallet, so that its
    // change is recognised.
    let names_its_keys = wallet.chain.implementation().info().owns_child_keys
        && !is_message(wallet.chain.family(), raw);
    if let Some(path) = child.map(path_of).transpose()?
        && !names_its_keys
    {
        sender.path = path;
    }
    sender.children = Some(range);
    Ok(sender)
}
