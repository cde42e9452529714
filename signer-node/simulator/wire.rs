//! Simulated messages between nodes, and between the coordinator and a node.

use quorate_core::id::{KeyId, Purpose};
use quorate_core::lineage::Sharing;
use quorate_node_state::id::{CeremonyId, RequestDigest};
use quorate_node_state::keyring::restore::RestoreAttestation;
use quorate_policy::intent::SignedIntent;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::statement::SignedStatement;
use quorate_proto::v1;

/// A sender or recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Address {
    Coordinator,
    Node(usize),
}

/// Identifies a protocol run at a node by kind, request and attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunName {
    pub(crate) kind: RunKind,
    pub(crate) request: CeremonyId,
    pub(crate) attempt: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunKind {
    Generate,
    Reshare,
}

/// A request to generate a key.
#[derive(Clone, Debug)]
pub(crate) struct NewKey {
    pub(crate) request: CeremonyId,
    pub(crate) attempt: u32,
    pub(crate) purpose: Purpose,
    pub(crate) threshold: u16,
    /// Node numbers; the first has index 1.
    pub(crate) members: Vec<usize>,
}

/// A request to reshare a key.
#[derive(Clone, Debug)]
pub(crate) struct ReshareCall {
    pub(crate) request: Vec<u8>,
    /// The key's lineage, for a new member.
    pub(crate) base: Vec<u8>,
    pub(crate) chain: Vec<Vec<u8>>,
}

/// A request for one signature share.
#[derive(Clone, Debug)]
pub(crate) struct SignCall {
    pub(crate) key: KeyId,
    pub(crate) intent: SignedIntent,
    pub(crate) approvals: Vec<SignedStatement>,
    pub(crate) commitments: Vec<Vec<u8>>,
    pub(crate) attempt: u32,
    /// The sharing that the coordinator considers active.
    pub(crate) sharing: Sharing,
    /// Reservation proofs of other nodes.
    pub(crate) proofs: Vec<Vec<u8>>,
}

/// A request to reserve part of a payment, so that others can sign it.
#[derive(Clone, Debug)]
pub(crate) struct ReserveCall {
    /// The key's record, for nodes that do not know the key.
    pub(crate) record: v1::KeyRecord,
    pub(crate) sharing: Sharing,
    pub(crate) intent: SignedIntent,
    pub(crate) approvals: Vec<SignedStatement>,
    pub(crate) quota_share: QuotaShare,
}

/// A message.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    /// Between nodes: an envelope of a protocol run.
    Peer { run: RunName, envelope: Vec<u8> },

    /// To a node: generate a key.
    NewKey(NewKey),
    /// To a node: the parts of a certificate of a key.
    Certify { request: CeremonyId, parts: Vec<Vec<u8>> },
    /// To a node: report all keys and certificate parts.
    Query,
    /// To a node: record this intent's first-seen time.
    Announce(Box<SignedIntent>),
    /// To a node: generate fresh commitments.
    Prepare { key: KeyId, digest: RequestDigest },
    /// To a node: produce a signature share.
    Sign(Box<SignCall>),
    /// To a node: report the remaining quota for this request.
    QuotaQuery(RequestDigest),
    /// To a node: reserve part of this request and return a proof.
    Reserve(Box<ReserveCall>),

    /// To a node: take part in a reshare.
    Reshare(Box<ReshareCall>),
    /// To a node: the parts of the certificate of a reshare.
    ReshareParts { key: KeyId, sharing: Sharing, parts: Vec<Vec<u8>> },
    /// To a node, from any party: the certificate of a sharing.
    Activate { key: KeyId, certificate: Vec<u8> },
    /// Between nodes: a restored node asks for the active sharings. The challenge identifies its
    /// boot.
    Attest { key: KeyId, challenge: [u8; 32] },
    /// Between nodes: the sender's active sharings.
    Attested { challenge: [u8; 32], attestation: RestoreAttestation },

    /// To the coordinator: this node's part of the certificate of a reshare.
    ResharePart { digest: CeremonyId, part: Vec<u8> },
    /// To the coordinator: the key's active sharing with its certificate; empty if the key is
    /// unknown.
    Standing { key: KeyId, place: Option<(u32, u32)>, holds: bool, certificate: Vec<u8> },
    /// To the coordinator: this node's part of the certificate of a key.
    Part { request: CeremonyId, part: Vec<u8> },
    /// To the coordinator: the key is active, with this public package.
    Active { request: CeremonyId, package: Vec<u8> },
    /// To the coordinator: the run ended without a result.
    Failed { run: RunName, why: String },
    /// To the coordinator: commitments.
    Commitments { key: KeyId, digest: RequestDigest, list: Vec<Vec<u8>> },
    /// To the coordinator: a share of a signature.
    Share { digest: RequestDigest, attempt: u32, envelope: Vec<u8> },
    /// To the coordinator: signing was refused.
    Refused {
        digest: RequestDigest,
        attempt: u32,
        why: String,
        /// Retrying will not help.
        is_final: bool,
        /// This node has insufficient quota for its part.
        lacks_quota: bool,
    },
    /// To the coordinator: the remaining quota for a request.
    RemainingQuota { digest: RequestDigest, remaining: QuotaShare },
    /// To the coordinator: a signed reservation proof.
    Proof { digest: RequestDigest, proof: Vec<u8> },
}

impl Body {
    /// Returns a short description for the trace.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::Peer { run, envelope } => {
                let kind = envelope.get(2..).unwrap_or_default();
                let len = usize::from(envelope.get(1).copied().unwrap_or(0));
                let kind = String::from_utf8_lossy(kind.get(..len).unwrap_or_default());
                format!("{kind} of {}", run.label())
            }
            Self::NewKey(order) => format!(
                "generate key {} attempt {}, {} of {:?}",
                short(&order.request),
                order.attempt,
                order.threshold,
                order.members
            ),
            Self::Certify { request, parts } => {
                format!("certify {} with {} parts", short(request), parts.len())
            }
            Self::Query => "query".to_owned(),
            Self::Announce(intent) => format!("announce {}", short(&intent.digest())),
            Self::Prepare { .. } => "prepare".to_owned(),
            Self::Sign(call) => {
                format!("sign {} attempt {}", short(&call.intent.digest()), call.attempt)
            }
            Self::QuotaQuery(digest) => format!("query quota for {}", short(digest)),
            Self::Reserve(call) => {
                let digest = call.intent.digest();
                format!("reserve {} of {}", call.quota_share, short(&digest))
            }
            Self::Reshare(_) => "reshare".to_owned(),
            Self::ReshareParts { sharing, parts, .. } => {
                format!("{} parts for {}.{}", parts.len(), sharing.epoch.0, sharing.attempt.0)
            }
            Self::Activate { .. } => "activate".to_owned(),
            Self::Attest { .. } => "attest".to_owned(),
            Self::Attested { .. } => "attested".to_owned(),
            Self::ResharePart { digest, .. } => format!("part for reshare {}", short(digest)),
            Self::Standing { place, .. } => format!("active sharing {place:?}"),
            Self::Part { request, .. } => format!("part for {}", short(request)),
            Self::Active { request, .. } => format!("{} is active", short(request)),
            Self::Failed { run, why } => format!("{} failed: {why}", run.label()),
            Self::Commitments { list, .. } => format!("{} commitments", list.len()),
            Self::Share { digest, attempt, .. } => {
                format!("share for {} attempt {attempt}", short(digest))
            }
            Self::Refused { digest, attempt, why, .. } => {
                format!("refused {} attempt {attempt}: {why}", short(digest))
            }
            Self::RemainingQuota { digest, remaining } => {
                format!("remaining quota {remaining} for {}", short(digest))
            }
            Self::Proof { digest, .. } => format!("reservation proof for {}", short(digest)),
        }
    }
}

impl RunName {
    pub(crate) fn label(&self) -> String {
        format!("{:?} {} attempt {}", self.kind, short(&self.request), self.attempt)
    }
}

/// Returns the first bytes of an ID in hex.
pub(crate) fn short(id: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let bytes = id.as_ref();
    hex::encode(bytes.get(..3).unwrap_or(bytes))
}
