//! Distributed key generation: commit, reveal, certify.
//!
//! # Protocol
//! (Specification, 4.1.) Every party deals a random polynomial; the key is the sum of the constant
//! terms.
//! 1. Round 1 (`Kind::DkgRound1`): a commitment to everything that round 2 reveals, and a
//!    one-time receiving key.
//! 2. Round 2 (`Kind::DkgRound2`): the polynomial in the exponent, proofs of knowledge of its
//!    coefficients, and the share of every party encrypted under its one-time key, all as one
//!    broadcast.
//! 3. Round 3 (`Kind::DkgRound3`): a signature over everything that was agreed, or a complaint
//!    about a share.
//!
//! A key exists once all parties have signed the same transcript. The signatures form its
//! [`DkgCertificate`]; a party that misses one of them finishes later from its `Pending` share.
//! Every round carries an echo of the previous round, so equivocation is detected before anything
//! depends on it. The parties then exchange the signed messages (`Kind::DkgOriginals`) and blame
//! the party that signed two versions.
//!
//! ```text
//! DKG/R1    n 32 | D 32 | com 32
//! DKG/R2    E_1 32 | C t points | E 32 | cc 32 | rho 32 | pop t times (point, scalar) | poe 64 | ct n times 32, by index
//! DKG/R3    1 | E_2 32 | T 32 | epoch 4 | attempt 4 | signature 64            certificate
//!           2 | E_2 32 | accused 32 | K 32 | T_1 32 | T_2 32 | z 32            complaint
//! DKG/ORIG  ssid 32 | n times (u32be length, envelope of the round), in ascending order of node id
//! ```
//!
//! Numbers after names are lengths in bytes. The field `n` is a contribution to the session id
//! `ssid`; as counts, `n` is the number of parties and `t` the threshold. `D` and `E` are the
//! one-time receiving and sending keys. `com` is the commitment and `rho` its blinding value. `C`
//! is the polynomial in the exponent, `cc` a contribution to the chain code, and `ct` the encrypted
//! shares. `pop` and `poe` prove knowledge of the secrets of `C` and `E`. `E_1` and `E_2` are the
//! *echoes*: hashes of all broadcasts of rounds 1 and 2. `T` is the transcript hash. A complaint
//! reveals the Diffie-Hellman point `K`, with the proof `T_1`, `T_2`, `z`.
//!
//! # Pair setups
//! (Specification, 6.1.) Keys for Ed25519 and BIP 340 need nothing pairwise. With ECDSA keys every
//! pair of nodes also makes a setup, or reuses the live one: round 1 then has 37 bytes more for
//! every peer, in ascending order of the peers, three more messages go to each peer without a live
//! setup, and the certificate lists the pair id for every peer before its signature.
//!
//! ```text
//! DKG/R1    .. | n - 1 times (last generation 4 | reuse 1 | A 32, zero with reuse)
//! DKG/R2P   phi 8192                                 to one peer: the reply to its offer A
//! DKG/T1    pid 32 | extension 14384                 to one peer: a trial of the new setup
//! DKG/T2    E_1 32 | multiplication 73792            to one peer: the answer
//! DKG/R3    1 | E_2 32 | T 32 | epoch 4 | attempt 4 | n - 1 times pid 32 | signature 64
//! ```
//! If the two reuse flags of any pair differ, every party aborts after round 1 without blame. A
//! failed trial is reported only once the round 1 echoes are known to match, so that it cannot hide
//! an equivocation. The setup is discarded but not poisoned (marked as having leaked), because its
//! secret was never used. New setups are stored together with the share, before this node's vote is
//! sent, and become active with the certificate.
//!
//! A party whose setup fails, or is overdue, broadcasts a `Kind::PairReport`. The others then end
//! with [`Fault::PairFailureReported`](crate::Fault::PairFailureReported), which names the pair and
//! accuses neither node. An overdue setup is reported after half the timeout, so tick the session
//! at every deadline that it gives.
//!
//! # Security
//! Secrecy holds against fewer corrupted parties than the threshold, and correctness against all
//! but one. A run never continues after excluding a blamed party. A fault in a broadcast identifies
//! its author; a fault in a pair setup identifies the pair.

mod pending;
pub(crate) mod plan;
pub(crate) mod session;

pub use crate::ceremony::pairing::PairStatus;
pub use pending::DkgCertificate;
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use pending::Pending;
pub use session::KeyGeneration;

use std::collections::BTreeMap;

use crate::id::{Attempt, NodeId, Params, Purpose, RequestId};
use crate::keys::KeyShare;
use crate::pair::PairRecord;
use crate::roster::Roster;

/// The parameters of a key generation. All parties must use the same values, except `me` and
/// `pairs`.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The parties.
    pub roster: Roster,
    /// This node.
    pub me: NodeId,
    /// The purpose of the key.
    pub purpose: Purpose,
    /// Threshold and number of parties.
    pub params: Params,
    /// 32 fresh bytes chosen for this key, never used before.
    pub request_id: RequestId,
    /// The attempt number of this request.
    pub attempt: Attempt,
    /// This node's pair setups, by peer. Used for ECDSA keys only: a live setup is reused,
    /// otherwise a new one is created. An absent peer is treated as never having had one.
    pub pairs: BTreeMap<NodeId, PairStatus>,
}

/// A finished key.
#[derive(Debug)]
pub struct DkgOutput {
    /// This node's share. Secret.
    pub share: KeyShare,
    /// The signatures of all parties.
    pub certificate: DkgCertificate,
    /// The pair setups created in this session, now active. Secret.
    pub pairs: Vec<PairRecord>,
}
