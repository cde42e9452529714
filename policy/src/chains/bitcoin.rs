//! Bitcoin: decodes an unsigned PSBT (BIP 174) into transfers, or refuses it. A *transfer* here is
//! one effect that rules match and limits count. An *anchor* is a small output that anybody can
//! spend without a signature to add a fee.
//!
//! Every input but an anchor (P2A) must belong to the wallet: P2WPKH for ECDSA keys, key-path P2TR
//! for BIP 340 keys, at the wallet's path or at most two non-hardened steps below it. The decoder
//! derives the key itself and checks it against the spent output.
//!
//! Rules against known PSBT attacks (attack A101 in `docs/internals/attacks.md`):
//! * A P2WPKH input needs its full previous transaction, because its sighash does not commit to the
//!   amounts of the other inputs (CVE-2020-14199). A P2TR sighash commits to all of them.
//! * Only `SIGHASH_ALL` is signed, and `SIGHASH_DEFAULT` for taproot.
//! * An output is change only if a derived key matches it, whatever the PSBT claims. An output is
//!   refused if the PSBT lists only a wallet key for it but it pays another key.
//! * An output without an address (bare script, unknown witness version) is refused. `OP_RETURN`
//!   may carry data but no value. It needs a rule that allows any destination, because many
//!   recipients read the data as an instruction to forward the coins.
//! * One small anchor output is allowed. Anybody can spend it, so it counts as fee.
//! * Change must go where wallet software looks for it: to the address of an input, to the wallet's
//!   own path, or below it to `i`, `0/i` or `1/i`, with `i` at most [`MAX_CHANGE_NUMBER`].
//!   Evaluation counts what a deposit address gains, and denies a gain outside those paths.
//! * The fee rate is at most [`MAX_RATE`] satoshi per virtual byte.
//! * The fee is exact, because the sums of inputs and outputs are both verified.
//!
//! A transaction that pays only the wallet (a consolidation, or child-pays-for-parent) spends only
//! its fee. Rules see it as a zero transfer to the wallet's own address.

pub(crate) mod address;
#[cfg_attr(not(feature = "bitcoin"), path = "bitcoin/absent.rs")]
mod decoder;
#[cfg(feature = "bitcoin")]
#[cfg(not(quorate_node_only))]
pub mod descriptor;
pub(super) mod family;
mod message;

pub use self::decoder::BitcoinRefusal;
#[cfg(not(quorate_node_only))]
#[cfg(feature = "bitcoin")]
pub use self::decoder::slim;
#[cfg(feature = "bitcoin")]
pub use self::decoder::{MAX_BELOW, MAX_CHANGE_NUMBER, MAX_DATA, MAX_ENDS, MAX_RATE, MAX_WEIGHT};
