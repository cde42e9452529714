//! Size limits for each kind of message, in bytes.
//!
//! tonic rejects a message above its service's limit from the length prefix, before allocating
//! memory. In a stream with many kinds of message that limit is the largest kind's, so
//! the method `check` of each frame enforces the limit of each kind.
//!
//! A *link* is the stream between a node and the coordinator, and a *nested session* is the TLS
//! tunnel between two nodes. A *sharing* is one set of shares of a key; every reshare creates
//! another. A *certificate* activates it; until then it is *prepared*.
//! `Receipt` is a first-seen acknowledgement, and `Chain` is a key's history.

#[cfg(not(quorate_node_only))]
mod pages;

use std::collections::BTreeSet;

use prost::Message;
use thiserror::Error;

#[cfg(not(quorate_node_only))]
pub use self::pages::record_pages;
use crate::v1::{self, coordinator_frame, node_frame};

/// A request to the coordinator: a signed intent, an approval, a policy document with signatures.
pub const REQUEST: usize = 1280 << 10;

/// The most addresses in one [`v1::KnownAddressQuery`].
#[cfg(not(quorate_node_only))]
pub const MAX_COMPARED_ADDRESSES: usize = 500;

/// The most entries that one page of a node's list of transfers and attempts covers.
pub const COPY_PAGE_ENTRIES: usize = 128;

/// A response of the coordinator. Lists are paginated to fit.
pub const ANSWER: usize = 4 << 20;

/// Anything a node sends on its link.
pub const NODE_FRAME: usize = CHAIN + 1024;

/// Anything the coordinator sends on a link.
pub const COORDINATOR_FRAME: usize = CHAIN + 1024;

/// One relayed chunk of a nested session, with its addressing fields.
pub const TUNNEL: usize = TUNNEL_DATA + 1024;

/// The payload of one chunk of a nested session.
pub const TUNNEL_DATA: usize = 256 << 10;
#[cfg(feature = "server")]
const _: () = assert!(TUNNEL_DATA == quorate_tls::nested::MAX_CHUNK);

/// Fixed-size messages: greetings, proofs, acknowledgements, state.
pub const SMALL: usize = 4 << 10;

/// The data of one request: intent, approvals, first-seen acknowledgements, commitments and other
/// nodes' reservation proofs.
pub const SIGN: usize = 2 << 20;

/// A node's transaction summary: a text of up to a statement's length, and its signature.
pub const READING: usize = quorate_policy::statement::MAX_BODY + 1024;

/// A node's reservations: 60 sums per limit, or one sum each for many limits.
pub const BOOKED: usize = 256 << 10;

/// A batch of precomputed nonce commitments.
pub const COMMITMENTS: usize = 128 << 10;

/// A node's report on one key or ceremony, or the parts of a certificate.
pub const STATUS: usize = 128 << 10;

/// The ids of all ECDSA presignatures in a pool.
pub const POOL: usize = 64 << 10;

/// The status of a node with all its keys, some 500 bytes each.
pub const NODE_STATUS: usize = 3 << 20;

/// The number of keys in a status: the most that a node may hold, plus as many being generated.
pub const KEYS: usize = 8_000;

/// The number of pairs in a status: one per possible peer.
pub const PAIRS: usize = 64;

/// The number of prepared sharings per key in a status. Only the highest is reported.
pub const PREPARED: usize = 1;

/// A node's attestation of all its keys, about 90 bytes each.
pub const ATTESTATION: usize = 512 << 10;

/// A key's history: one certificate per reshare. A certificate has 3 KiB for five nodes and 40 KiB
/// for 32.
pub const CHAIN: usize = 4 << 20;

/// An activation certificate, or the parts of one.
pub const RESHARE: usize = 256 << 10;

/// The envelopes of one online round of an ECDSA signature, of all signers.
pub const ROUND: usize = 256 << 10;

/// A page of governance records with their attestations. The receiver lists the records it has and
/// asks again for the rest.
pub const RECORDS: usize = 4 << 20;

/// Evidence of a fault. Larger evidence stays on the node that found it.
pub const EVIDENCE: usize = 256 << 10;

/// An oversized frame, or one of unknown kind.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum FrameError {
    /// No body, or one of a newer protocol version.
    #[error("frame has no known body; check the versions of both ends")]
    NoBody,
    /// A list has too many entries.
    #[error("{count} {kind}; at most {limit} are allowed")]
    TooMany {
        /// The kind of entry.
        kind: &'static str,
        /// The number of entries.
        count: usize,
        /// The limit.
        limit: usize,
    },
    /// Too large for its kind.
    #[error("{kind} of {size} bytes; at most {limit} are allowed")]
    TooLarge {
        /// The kind of message.
        kind: &'static str,
        /// Its encoded size.
        size: usize,
        /// The limit.
        limit: usize,
    },
}

/// Checks an encoded size against its limit.
pub(crate) fn check(kind: &'static str, size: usize, limit: usize) -> Result<(), FrameError> {
    if size <= limit { Ok(()) } else { Err(FrameError::TooLarge { kind, size, limit }) }
}

/// Checks a number of entries against its limit.
pub(crate) fn count(kind: &'static str, count: usize, limit: usize) -> Result<(), FrameError> {
    if count <= limit { Ok(()) } else { Err(FrameError::TooMany { kind, count, limit }) }
}

/// Checks a status. An entry can take two bytes on the wire but hundreds in memory, so entry counts
/// are limited as well as the size.
fn status(body: &v1::NodeStatus) -> Result<(), FrameError> {
    check("status", body.encoded_len(), NODE_STATUS)?;
    count("keys in a status", body.keys.len(), KEYS)?;
    count("pairs in a status", body.pairs.len(), PAIRS)?;
    for key in &body.keys {
        count("prepared sharings of a key", key.prepared.len(), PREPARED)?;
    }

    let distinct: BTreeSet<(&[u8], &[u8])> =
        body.keys.iter().map(|key| (key.key_id.as_ref(), key.request_id.as_ref())).collect();
    let duplicates = body.keys.len().saturating_sub(distinct.len());
    count("duplicate keys in a status", duplicates, 0)
}

pub(crate) fn node_body(body: Option<&node_frame::Body>) -> Result<(), FrameError> {
    use node_frame::Body;
    match body.ok_or(FrameError::NoBody)? {
        Body::Hello(body) => check("hello", body.encoded_len(), SMALL),
        Body::HelloProof(body) => check("hello proof", body.encoded_len(), SMALL),
        Body::Tunnel(body) => tunnel(body),
        Body::Receipt(body) => check("receipt", body.encoded_len(), SIGN),
        Body::Commitments(body) => check("commitments", body.encoded_len(), COMMITMENTS),
        Body::Share(body) => check("share", body.encoded_len(), COMMITMENTS),
        Body::DkgProgress(body) => check("dkg progress", body.encoded_len(), STATUS),
        Body::PolicyState(body) => check("policy state", body.encoded_len(), SMALL),
        Body::FreezeState(body) => check("freeze state", body.encoded_len(), STATUS),
        Body::Status(body) => status(body),
        Body::Failure(body) => check("failure", body.encoded_len(), STATUS),
        Body::EcdsaRound1(body) => check("ecdsa round 1", body.encoded_len(), COMMITMENTS),
        Body::EcdsaRound2(body) => check("ecdsa round 2", body.encoded_len(), SMALL),
        Body::PoolEntries(body) => check("pool entries", body.encoded_len(), POOL),
        Body::PairAlarm(body) => check("pair alarm", body.encoded_len(), SMALL),
        Body::ReshareProgress(body) => check("reshare progress", body.encoded_len(), STATUS),
        Body::Chain(body) => check("chain", body.encoded_len(), CHAIN),
        Body::Exported(body) => check("exported", body.encoded_len(), SMALL),
        Body::KeyState(body) => check("key state", body.encoded_len(), STATUS),
        Body::Attestation(body) => check("attestation", body.encoded_len(), ATTESTATION),
        Body::EcdsaExplanation(body) => check("ecdsa explanation", body.encoded_len(), COMMITMENTS),
        Body::Evidence(body) => check("evidence", body.encoded_len(), EVIDENCE),
        Body::NonSigning(body) => check("waiver", body.encoded_len(), SMALL),
        Body::Kept(body) => check("kept", body.encoded_len(), SMALL),
        Body::Reservations(body) => check("booked", body.encoded_len(), BOOKED),
        Body::Records(body) => check("records", body.encoded_len(), RECORDS),
    }
}

pub(crate) fn coordinator_body(body: Option<&coordinator_frame::Body>) -> Result<(), FrameError> {
    use coordinator_frame::Body;
    match body.ok_or(FrameError::NoBody)? {
        Body::Challenge(body) => check("challenge", body.encoded_len(), SMALL),
        Body::Tunnel(body) => tunnel(body),
        Body::Announce(body) => check("announce", body.encoded_len(), SIGN),
        Body::Prepare(body) => check("prepare", body.encoded_len(), SMALL),
        Body::Sign(body) => check("sign", body.encoded_len(), SIGN),
        Body::StartDkg(body) => check("start dkg", body.encoded_len(), SMALL),
        Body::DkgCertificate(body) => check("dkg certificate", body.encoded_len(), STATUS),
        Body::InstallPolicy(body) => check("install policy", body.encoded_len(), REQUEST),
        Body::Action(body) => check("order", body.encoded_len(), REQUEST),
        Body::StatusQuery(body) => check("status query", body.encoded_len(), SMALL),
        Body::Withdraw(body) => check("withdraw", body.encoded_len(), SMALL),
        Body::EcdsaOpen(body) => check("ecdsa open", body.encoded_len(), SIGN),
        Body::EcdsaFinish(body) => check("ecdsa finish", body.encoded_len(), ROUND),
        Body::FillPool(body) => check("fill pool", body.encoded_len(), SMALL),
        Body::ImportMessage(body) => check("import message", body.encoded_len(), ROUND),
        Body::StartReshare(body) => check("start reshare", body.encoded_len(), CHAIN),
        Body::Activate(body) => check("activate", body.encoded_len(), RESHARE),
        Body::StopReshare(body) => check("stop reshare", body.encoded_len(), SMALL),
        Body::ChainQuery(body) => check("chain query", body.encoded_len(), SMALL),
        Body::Retire(body) => check("retire", body.encoded_len(), REQUEST),
        Body::Export(body) => check("export", body.encoded_len(), REQUEST),
        Body::AttestQuery(body) => check("attest query", body.encoded_len(), SMALL),
        Body::CatchUp(body) => check("catch up", body.encoded_len(), CHAIN),
        Body::EcdsaExplain(body) => check("ecdsa explain", body.encoded_len(), ROUND),
        Body::Evidence(body) => check("evidence", body.encoded_len(), EVIDENCE),
        Body::NonSigning(body) => check("waive", body.encoded_len(), REQUEST),
        Body::Refund(body) => check("give back", body.encoded_len(), REQUEST),
        Body::QuotaQuery(body) => check("room query", body.encoded_len(), BOOKED),
        Body::RecordsQuery(body) => check("records query", body.encoded_len(), RECORDS),
        Body::Records(body) => check("records", body.encoded_len(), RECORDS),
    }
}

fn tunnel(body: &v1::Tunnel) -> Result<(), FrameError> {
    check("tunnel data", body.data.len(), TUNNEL_DATA)?;
    check("tunnel", body.encoded_len(), TUNNEL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_rejects_excess_and_duplicate_entries() {
        let key = |number: usize| v1::KeyState {
            key_id: number.to_be_bytes().to_vec().into(),
            ..Default::default()
        };
        let status = |keys: Vec<v1::KeyState>, pairs: usize| v1::NodeFrame {
            body: Some(node_frame::Body::Status(v1::NodeStatus {
                keys,
                pairs: vec![v1::PairState::default(); pairs],
                ..Default::default()
            })),
            ..Default::default()
        };
        let many = |count: usize| status((0..count).map(key).collect(), PAIRS);
        let refused =
            |frame: v1::NodeFrame| matches!(frame.check(), Err(FrameError::TooMany { .. }));
        assert_eq!(many(KEYS).check(), Ok(()));
        assert!(refused(many(KEYS + 1)));
        assert!(refused(status(Vec::new(), PAIRS + 1)));
        assert!(refused(status(vec![key(1), key(1)], 0)));
        let prepared =
            v1::KeyState { prepared: vec![v1::PreparedState::default(); PREPARED + 1], ..key(1) };
        assert!(refused(status(vec![prepared], 0)));
    }

    #[test]
    fn pages_of_records_fit_their_messages_and_keep_the_order() {
        let attestation = 8_192 * 40;
        for (count, bytes, attestations, limit) in [
            (11, 704 << 10, vec![500; 3], REQUEST),
            (8_192, 400, vec![500; 3], REQUEST),
            (8_192, 400, vec![attestation; 9], RECORDS),
            (3, REQUEST, vec![attestation; 3], RECORDS),
        ] {
            let record = |number: usize| v1::Record {
                document: vec![0; bytes].into(),
                statements: vec![number.to_be_bytes().to_vec().into()],
            };
            let all = v1::Records {
                records: (0..count).map(record).collect(),
                testimonies: attestations.iter().map(|n| vec![0; *n].into()).collect(),
            };
            let pages = record_pages(&all);
            for page in &pages {
                assert!(page.encoded_len() <= limit && page.records.len() <= 1_024);
                assert!(page.testimonies == all.testimonies);
            }
            assert!(pages.iter().flat_map(|page| &page.records).eq(&all.records));
        }
    }

    #[test]
    fn each_frame_kind_has_its_own_limit() {
        let hello = |length: usize| v1::NodeFrame {
            body: Some(node_frame::Body::Hello(v1::Hello {
                software: "x".repeat(length),
                ..Default::default()
            })),
            ..Default::default()
        };
        assert_eq!(hello(SMALL - 3).check(), Ok(()));
        let size = SMALL + 1;
        let error = FrameError::TooLarge { kind: "hello", size, limit: SMALL };
        assert_eq!(hello(SMALL - 2).check(), Err(error));
        assert_eq!(v1::NodeFrame::default().check(), Err(FrameError::NoBody));
        assert_eq!(v1::CoordinatorFrame::default().check(), Err(FrameError::NoBody));
    }

    #[test]
    fn full_tunnel_chunk_fits_and_one_more_byte_does_not() {
        let tunnel = |length: usize| v1::Tunnel {
            from: vec![1; 32].into(),
            to: vec![2; 32].into(),
            connection: vec![3; 16].into(),
            seq: u64::MAX,
            data: vec![4; length].into(),
            reset: true,
        };
        let there = v1::CoordinatorFrame {
            version: u32::MAX,
            call_id: u64::MAX,
            body: Some(coordinator_frame::Body::Tunnel(tunnel(TUNNEL_DATA))),
            ..Default::default()
        };
        let back = v1::NodeFrame {
            version: u32::MAX,
            call_id: u64::MAX,
            body: Some(node_frame::Body::Tunnel(tunnel(TUNNEL_DATA))),
            ..Default::default()
        };
        assert!(there.encoded_len() <= COORDINATOR_FRAME && there.check().is_ok());
        assert!(back.encoded_len() <= NODE_FRAME && back.check().is_ok());
        let more = v1::NodeFrame {
            body: Some(node_frame::Body::Tunnel(tunnel(TUNNEL_DATA + 1))),
            ..Default::default()
        };
        let error =
            FrameError::TooLarge { kind: "tunnel data", size: TUNNEL_DATA + 1, limit: TUNNEL_DATA };
        assert_eq!(more.check(), Err(error));
    }
}
