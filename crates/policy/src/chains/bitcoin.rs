//! Bitcoin transactions: an unsigned PSBT in, typed transfers or a refusal out.
//!
//! Every input must be the wallet's own: P2WPKH for ECDSA keys, P2TR spent by key alone for BIP 340 keys, at the wallet's path
//! or at most two plain steps below it. The key is derived here and must give the output that is spent.
//!
//! Choices against what has gone wrong elsewhere (attack A101):
//! * A P2WPKH input needs its whole previous transaction: the digest of one input does not commit to the amounts of the
//!   others (CVE-2020-14199). A P2TR digest commits to all of them.
//! * Only `SIGHASH_ALL`, and `SIGHASH_DEFAULT` for taproot.
//! * An output is change if the key derived here gives it, whatever the PSBT says. Where the PSBT names a key of the wallet alone and
//!   the output pays another one, it is refused.
//! * An output that no address names (bare scripts, unknown witness versions) is refused. `OP_RETURN` may carry data and no coins,
//!   and needs a rule that lets coins go anywhere: to many a recipient the data says where to send them on.
//! * Change goes back where wallet software looks for it: to an address that is spent from, to the wallet's own path, or below it
//!   to a number, or to 0 or 1 and a number, none above [`MAX_CHANGE_NUMBER`].
//! * The fee is at most [`MAX_RATE`] satoshi per virtual byte.
//! * The fee is the difference of sums that were both checked, so it is exact.
//!
//! A transaction that pays nobody but the wallet (a consolidation, a child that pays for its parent) spends its fee. To rules it
//! is a transfer of nothing to the wallet's own address.

pub(crate) mod address;
#[cfg_attr(not(feature = "bitcoin"), path = "bitcoin/absent.rs")]
mod decoder;
#[cfg(feature = "bitcoin")]
pub(crate) mod descriptor;
pub(super) mod family;
mod message;

pub use self::decoder::Refusal;
#[cfg(feature = "bitcoin")]
pub use self::decoder::{
    MAX_BELOW, MAX_CHANGE_NUMBER, MAX_DATA, MAX_ENDS, MAX_RATE, MAX_WEIGHT, slim,
};
