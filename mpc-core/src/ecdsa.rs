//! Threshold ECDSA over secp256k1.
//!
//! # Protocol
//! (Specification, 7.) Two preprocessing rounds, independent of key and message, fill a pool of
//! presignatures; two small online rounds turn an entry of the pool and a request into a signature.
//! 1. `preprocess`: a set of exactly `t` nodes draws shares of a nonce and runs pairwise
//!    multiplications (`pair`). Each keeps a `PoolEntry`.
//! 2. `open`: a node that approves a request consumes its entry and opens its part of the nonce,
//!    together with its key share and nonce masked by the products ("S1").
//! 3. `Opened::respond`: after checking all openings, each sends its share of numerator and
//!    denominator ("S2").
//! 4. `combine` divides, verifies, and only then returns the signature. It needs no secret; a
//!    coordinator does it.
//!
//! If every check passes but the signature does not verify, `blame` identifies the signer whose
//! response is wrong.
//!
//! The nonce point is unknown to everybody until all signers have fixed the request, derivation
//! path included.
//!
//! ```text
//! SIG/P1B   n 32 | com 32 | [cz 32 per peer]                                               to all
//! SIG/P1P   pid 32 | extension 14384 | [a 32]                                              to one
//! SIG/P2    echo of P1B 32 | multiplication 73792                                          to one
//! SIG/S1    hreq 32 | echo of P1B 32 | R 33 | rho 32 | per peer: gk 32, gx 32, Gk 33, Gx 33, [psi 32, Z 33]    to all
//! SIG/S2    u 32 | w 32 | echo of S1 32 | R 33                                             to all
//! SIG/BLAME echo of S2 32 | facts 32 | Phi 33 | Kk 33 | Kx 33 | proof 131 | per peer: B 33, Ek 33, Ex 33, proof 131    to all
//! ```
//! Brackets: for three or more signers. Lists per peer are in ascending order of node id and omit
//! the sender.
//!
//! Numbers are lengths in bytes. `n` is a contribution to the session id, `pid` the id of the pair
//! setup and `hreq` the request hash. `com` commits to the signer's nonce point `R`, blinded by
//! `rho`; in S2, `R` is the sum of these points. `a` is a *zero share*, a mask of the key that
//! cancels in the sum, with the point `Z` and the commitment `cz`. `gk` and `gx` are the masked
//! nonce and key shares; `Gk` and `Gx` are the signer's product shares as points. `u` and `w` are
//! shares of the denominator and numerator of the signature's `s`. A random *common factor* blinds
//! both, and `psi` is the signer's masked share of it. An *echo* is a hash of all broadcasts of a
//! round. The module `blame` defines the fields of its message.
//!
//! # Security
//! Designed to be secure with abort against all but one of the signers. Two signers follow a
//! published protocol with some departures; no theorem covers three or more (specification, 10).
//!
//! A failed OT extension, multiplication or product check leaks a bit of a secret:
//! [`crate::Abort::poisons`] says which pair setup must never be used again, and that has to be
//! durable before anything else happens. Runs that are already in progress under that setup must
//! then send nothing more. A third party cannot make such a check fail between two honest nodes:
//! every input is signed by one of the two, for a pool id that neither uses twice. The store must
//! therefore refuse a repeated [`Replay`] write even with a good generator: the signed messages of
//! two runs with one pool id fail the check when they are mixed.
//!
//! # Randomness
//! Every secret value is *hedged*: derived from random bytes and a secret together
//! (specification, 4.2). A generator that others can predict reveals nothing without the identity
//! key. With a generator that repeats, runs still have unrelated secrets if they differ in identity
//! key, signers, pool id or pair setups. Pool entries are made without a key, so different keys do
//! not separate them.
//!
//! Hedging does not cover these cases:
//!
//! | case | protection |
//! |---|---|
//! | the same setup and the same random bytes twice | the store refuses the second [`Replay`] write, before any message is released |
//! | one entry opened twice | the store refuses the second [`Entry`] write |
//! | either of these after the store was rolled back too, as in a VM snapshot | none in this crate (specification, 9.7) |
//!
//! [`Replay`]: crate::session::WriteKind::Replay
//! [`Entry`]: crate::session::WriteKind::Entry

mod accusation;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod blame;
mod combine;
mod entry;
mod hashes;
mod openings;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub mod preprocess;
mod products;
mod request;
mod sign;
pub(crate) mod verifier;
mod wire;

pub use combine::EcdsaSignature;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use combine::combine;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use entry::PoolEntry;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use preprocess::{Preprocessing, Setup};
pub use request::Payload;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use request::SigningRequest;
#[cfg(feature = "blame")]
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use sign::Responded;
#[cfg(any(test, feature = "testing"))]
pub(crate) use sign::open_unhedged;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use sign::{HeldOpening, Opened, open};

use std::collections::BTreeSet;

use crate::group::Secp256k1;
use crate::id::NodeId;

type Point = crate::group::Point<Secp256k1>;
type PointBytes = crate::group::PointBytes<Secp256k1>;
type Scalar = crate::group::Scalar<Secp256k1>;
type SecretScalar = crate::secret::SecretScalar<Secp256k1>;

/// The protocol and parameter name that is hashed into session ids.
const SUITE: &str = "ECDSA-secp256k1-DKLs-AsharovII-v1";

/// All signers except `me`, in ascending order.
fn peers<'a>(
    signers: &'a BTreeSet<NodeId>,
    me: &'a NodeId,
) -> impl Iterator<Item = NodeId> + Clone + 'a {
    signers.iter().filter(move |node| *node != me).copied()
}

/// Returns whether zero shares and masks of the common factor are needed. With two signers there is
/// no third party to hide anything from.
fn has_zero_shares(signers: &BTreeSet<NodeId>) -> bool {
    signers.len() > 2
}
