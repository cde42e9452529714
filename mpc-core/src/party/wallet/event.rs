//! The changes of a wallet that the server reports to its backend.

/// A change of a wallet that the server has stored, or a fetch of its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WalletEvent {
    /// The wallet was generated or converted.
    Created,
    /// The device replaced both shares.
    Refreshed,
    /// The delay of a recovery or of a change of guardians began.
    RecoveryStarted,
    /// The device cancelled the pending recovery or change of guardians.
    Vetoed,
    /// A recovering device fetched the backup. A recovery with guardians does so twice.
    BackupReleased,
    /// A new device holds the wallet.
    Recovered,
    /// The same device holds the wallet, under new guardians.
    GuardiansChanged,
    /// A device with the login fetched the encrypted copy. It may not have the secret.
    CopyFetched,
}
