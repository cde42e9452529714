//! Errors of wallet operations.

use crate::backup::BackupError;

/// A wallet operation that this end, or the server, refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WalletError {
    /// The backup has been released, so the current share must never be used again.
    #[error("the backup has been released; refresh the wallet, or if that fails, recover it")]
    AlreadyReleased,
    /// A step of a recovery was called on the device that holds the wallet.
    #[error("this device holds the wallet already; sync it, and finish or veto any pending change")]
    AlreadyRestored,
    /// The server's transport does not report Unix time.
    #[error("the server's clock is before 2020; make its transport report Unix time")]
    ClockNotSet,
    /// The confirmation code belongs to another request.
    #[error("the code does not match the request; ask the user for both directly")]
    CodeMismatch,
    /// The exit key is not the one that the backend has confirmed.
    #[error("the server has not confirmed this exit key; register it with the backend first")]
    ExitKeyUnconfirmed,
    /// A backup or an escrow failed verification.
    #[error("the backup does not verify or decrypt; check the key, and do not rely on this copy")]
    InvalidBackup,
    /// The exit key is not a ristretto255 point.
    #[error("invalid exit key; pass the public half of an exchange key")]
    InvalidExitKey,
    /// A frame is malformed, out of order or wrongly signed.
    #[error("invalid wallet frame; check the wallet's name and the server's identity, then retry")]
    InvalidFrame,
    /// The `did:key` is malformed, or did not sign the exchange key.
    #[error("invalid guardian; ask for an Ed25519 did:key and the exchange key that it signed")]
    InvalidGuardian,
    /// The threshold or the number of guardians is out of range, or one of them holds a share.
    #[error("invalid guardian set; use M of 1 to 16 distinct keys, none the device's or server's")]
    InvalidGuardianSet,
    /// A method for ordinary keys was called on a wallet.
    #[error("the key is a wallet; sign over a channel, and use the wallet methods")]
    IsWallet,
    /// The operation needs the account's login.
    #[error("the server requires a login for this operation; log in and retry")]
    LoginRequired,
    /// The name belongs to another wallet or key.
    #[error("the name belongs to another wallet or key; choose another, or recover that wallet")]
    NameTaken,
    /// The key is not one of the wallet's guardians.
    #[error("this key is not a guardian of the wallet; use the key of a current guardian")]
    NotAGuardian,
    /// The key to convert is not the same 2-of-2 sharing at both ends.
    #[error("the key is not a 2-of-2 sharing of this device and server; reshare or sync it first")]
    NotConvertible,
    /// No wallet has this name.
    #[error("wallet not found; check its name, or generate or recover it")]
    NotFound,
    /// The request was never started, or was vetoed or superseded.
    #[error("this recovery is not pending; request and start a new one")]
    NotPending,
    /// The other end is too old to create, refresh or recover an ECDSA wallet with this one.
    #[error("the other end is too old for this operation; update the application and the server")]
    OutdatedPeer,
    /// A pending recovery forbids the operation.
    #[error("a recovery of the wallet is pending; finish or veto it")]
    RecoveryPending,
    /// The server's store, notification or protocol session failed.
    #[error("the server could not complete the wallet operation; retry")]
    ServerFailed,
    /// The request has expired, was used, or predates a veto.
    #[error("the recovery request is out of date; make a new one and collect new approvals")]
    StaleRequest,
    /// The device has no share of the server's active sharing.
    #[error("the share does not match the server's; keep this store, and recover in a new one")]
    StaleShare,
    /// The delay has not passed.
    #[error("the recovery delay has not passed; retry at the ready time")]
    TooEarly,
    /// Fewer than the threshold of guardians gave a valid approval or part.
    #[error("too few valid approvals or parts; check the recovery key, or ask more guardians")]
    TooFewGuardians,
    /// Channels do not sign raw digests, so such a wallet could never sign.
    #[error("a wallet cannot have the purpose EcdsaRaw; use Ecdsa, Ed25519 or Bip340")]
    UnsupportedPurpose,
    /// The operation belongs to another device, or to the server.
    #[error("this device may not run the operation; use the wallet's or the request's device")]
    WrongDevice,
    /// The key or the server is not the one on the card.
    #[error("the wallet does not match its card; check the card and the server")]
    WrongWallet,
    /// The server's policy refuses to store or to return a copy.
    #[error("the server does not allow a copy now; retry later, or ask its operator")]
    CopyRefused,
    /// The party lacks the secret of the wallet's copy, or has another.
    #[error("the wallet's copy secret is missing or differs; pass it, or disable the copy")]
    CopySecretRequired,
    /// The copy is under another secret, altered, too large, or older than the store's share.
    #[error("the copy does not open or is out of date; check the copy secret, or recover")]
    InvalidCopy,
    /// The active sharing has no copy.
    #[error("the wallet has no copy; enable one on its device, or recover it")]
    NoCopy,
    /// A copy contains the identity, so that identity can have only one wallet and no other key.
    #[error("an identity with a copy serves only that wallet; use a new store and identity")]
    SharedIdentity,
    /// Fewer than the threshold of the new guardians approved a change of guardians.
    #[error("too few of the new guardians have approved the change; add their approvals")]
    TooFewNewGuardians,
    /// A recovery keeps some current guardians, but adds others or lowers their threshold.
    #[error("the guardians are not the current ones; use the newest list, or drop removed ones")]
    OutdatedGuardians,
}

impl WalletError {
    /// The errors that a server reports to a device, numbered from 1. Append only.
    const REFUSALS: &[Self] = &[
        Self::ServerFailed,
        Self::AlreadyReleased,
        Self::ClockNotSet,
        Self::ExitKeyUnconfirmed,
        Self::InvalidBackup,
        Self::InvalidFrame,
        Self::InvalidGuardianSet,
        Self::LoginRequired,
        Self::NameTaken,
        Self::NotConvertible,
        Self::NotFound,
        Self::NotPending,
        Self::RecoveryPending,
        Self::StaleRequest,
        Self::TooEarly,
        Self::TooFewGuardians,
        Self::UnsupportedPurpose,
        Self::WrongDevice,
        Self::WrongWallet,
        Self::AlreadyRestored,
        Self::CopyRefused,
        Self::NoCopy,
        Self::OutdatedGuardians,
    ];

    pub(super) fn refusal_code(self) -> u8 {
        let mut codes = (1..).zip(Self::REFUSALS);
        codes.find(|(_, refusal)| **refusal == self).map_or(1, |(code, _)| code)
    }

    pub(super) fn from_refusal_code(code: u8) -> Self {
        let refusal = Self::REFUSALS.get(usize::from(code.wrapping_sub(1)));
        refusal.copied().unwrap_or(Self::ServerFailed)
    }
}

impl From<BackupError> for WalletError {
    fn from(_: BackupError) -> Self {
        Self::InvalidBackup
    }
}
