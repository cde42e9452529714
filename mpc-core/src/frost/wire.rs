//! Signed envelopes for commitments and signature shares, and evidence built from them.
//!
//! Both travel through an untrusted coordinator, as envelopes signed by the node that made them.
//!
//! ```text
//! FROST.C   session = H("frost/com"; body)        body = key id 32 | u32be epoch | boot id 16 | u8 purpose | D | E
//! FROST.Z   session = H("frost/z"; statement)     body = z 32
//! statement = u8 purpose | key id 32 | u32be epoch | X | u16be index | S_index | path | tweak | u32be length | message
//!             | u16be count | count times (u16be index, D, E) | request id 32 | u32be attempt
//! path      = u8 0 (the stored key) | u8 steps 1..=16 | steps times u32be index | chain code of X 32
//! tweak     = u8 0 (none) | u8 1 (plain BIP 340) | u8 2 (BIP 341, no tree) | u8 3 | root 32
//! ```
//!
//! `H` is a tagged hash. `D` and `E` are a signer's two nonce points, `z` its signature share and
//! `S_index` its key share as a point. `X` is the public key, and the epoch counts its reshares. To
//! *seal* a message is to sign it, and to *open* it is to verify it.
//!
//! A share's session id is the hash of its statement: all its inputs, as its author saw them. A
//! share is thus verified against what its author signed: an honest signer cannot be framed with a
//! different commitment list, and a share for another list is merely rejected. A commitment's
//! session id is the hash of the commitment, because a node publishes many and none contradicts
//! another.

#[cfg(not(quorate_node_only))]
mod aggregator;

#[cfg(not(quorate_node_only))]
pub use self::aggregator::{convict, open_share};
use super::commitment::{Commitment, CommitmentPair};
use super::package::{BoundCommitments, Package};
use super::request::Tweak;
use super::sign::SignatureShare;
use super::suite::{Ed25519Sha512, Secp256k1Sha256Tr, Suite};
use super::taproot::OutputKey;
use crate::claim::{Claim, Evidence, EvidenceError};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::{Envelope, Header, Kind, Recipient};
use crate::group::{Point, Scalar};
use crate::hd::{DerivationPath, Derive, MAX_DEPTH};
use crate::id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, RequestId, SessionId};
use crate::identity::IdentityKey;
use crate::keys::{PublicKeyPackage, purpose_code, purpose_from_code};
use crate::roster::Roster;
use crate::transcript::{self, Tag};
use crate::{Abort, Error, Fault, Misuse, Rejection};

/// A commitment received in an envelope, with the boot id of the node that holds its nonces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// The sender.
    pub node: NodeId,
    /// Its index in the key.
    pub index: PartyIndex,
    /// The sender's boot id. Nonces of an earlier boot no longer exist.
    pub boot_id: [u8; 16],
    /// The commitment.
    pub commitment: Commitment,
}

/// Signs a commitment for the coordinator and the other signers.
///
/// `boot_id` is fresh at every start of the node.
#[must_use]
pub fn seal_commitment(
    identity: &IdentityKey,
    key: &PublicKeyPackage,
    boot_id: &[u8; 16],
    commitment: &Commitment,
) -> Vec<u8> {
    let (header, body) = commitment_message(identity, key, boot_id, commitment);
    Envelope::seal(identity, &header, &body)
}

/// As [`seal_commitment`], but returns a draft that [`crate::envelope::sign_drafts`] signs together
/// with others.
#[must_use]
pub fn draft_commitment(
    identity: &IdentityKey,
    key: &PublicKeyPackage,
    boot_id: &[u8; 16],
    commitment: &Commitment,
) -> Vec<u8> {
    let (header, body) = commitment_message(identity, key, boot_id, commitment);
    header.draft(&body)
}

fn commitment_message(
    identity: &IdentityKey,
    key: &PublicKeyPackage,
    boot_id: &[u8; 16],
    commitment: &Commitment,
) -> (Header, Vec<u8>) {
    let mut body = Writer::default();
    body.bytes(key.key_id().as_bytes())
        .u32(key.epoch().0)
        .bytes(boot_id)
        .u8(purpose_code(key.purpose()));
    body.bytes(&commitment.encode());
    let body = body.finish();
    let session = transcript::hash(Tag::FROST_COMMITMENT).field(&body).digest();
    (header(identity, Kind::FrostCommitment, session), body)
}

fn round_of(kind: Kind) -> u8 {
    if kind == Kind::FrostCommitment { 1 } else { 2 }
}

fn header(identity: &IdentityKey, kind: Kind, session: [u8; 32]) -> Header {
    let from = identity.public().node_id();
    Header {
        kind,
        session: SessionId::from_bytes(session),
        round: round_of(kind),
        from,
        to: Recipient::Everyone,
    }
}

/// The decoded body of a commitment.
struct CommitmentBody {
    key_id: KeyId,
    epoch: Epoch,
    boot_id: [u8; 16],
    commitment: Commitment,
}

impl CommitmentBody {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let key_id = KeyId::from_bytes(reader.array("key_id")?);
        let epoch = Epoch(reader.u32("epoch")?);
        let boot_id = reader.array("boot_id")?;
        let purpose = purpose_from_code(reader.u8("purpose")?)?;
        let commitment = Commitment::read(purpose, &mut reader)?;
        reader.finish("commitment")?;
        Ok(Self { key_id, epoch, boot_id, commitment })
    }
}

/// Opens a commitment that a member of the key signed for this key and epoch.
///
/// # Errors
/// [`Rejection`]s of the envelope; [`Rejection::WrongSession`] for another key, epoch or curve;
/// [`Rejection::UnknownSender`] if the sender has no share of the key. [`Fault::Malformed`] with
/// evidence if the sender signed something that is no commitment.
pub fn open_commitment(
    roster: &Roster,
    key: &PublicKeyPackage,
    bytes: &[u8],
) -> Result<Published, Error> {
    let envelope = Envelope::open(roster, bytes)?;
    let message = expect(&envelope, Kind::FrostCommitment)?;
    let session = transcript::hash(Tag::FROST_COMMITMENT).field(envelope.body()).digest();
    if *message.session.as_bytes() != session {
        return Err(Rejection::WrongSession.into());
    }

    let node = message.from;
    let body = CommitmentBody::decode(envelope.body()).map_err(|error| {
        let evidence = Evidence::new(Claim::FrostCommitment, Vec::new(), vec![bytes.to_vec()]);
        let message = Kind::FrostCommitment;
        proven(roster, node, Fault::Malformed { message, error }, evidence)
    })?;
    if (body.key_id, body.epoch, body.commitment.purpose())
        != (key.key_id(), key.epoch(), key.purpose())
    {
        return Err(Rejection::WrongSession.into());
    }
    let index = key.index_of(&node).ok_or(Rejection::UnknownSender)?;
    Ok(Published { node, index, boot_id: body.boot_id, commitment: body.commitment })
}

fn expect(envelope: &Envelope, kind: Kind) -> Result<&Header, Rejection> {
    let header = envelope.header();
    let fits = header.round == round_of(kind) && header.to == Recipient::Everyone;
    if header.kind != kind || !fits {
        return Err(Rejection::Unexpected { kind: header.kind });
    }
    Ok(header)
}

/// Signs a share together with its statement.
///
/// # Errors
/// [`Misuse::InvalidSigners`] if this node does not sign in the package.
pub fn seal_share(
    identity: &IdentityKey,
    package: &Package,
    request: RequestId,
    attempt: Attempt,
    share: &SignatureShare,
) -> Result<Vec<u8>, Error> {
    let header = share_header(identity, package, request, attempt)?;
    Ok(Envelope::seal(identity, &header, &share.encode()))
}

/// As [`seal_share`], but returns a draft that [`crate::envelope::sign_drafts`] signs together with
/// others. The signed envelope verifies, and serves as evidence, without the rest of its batch.
///
/// # Errors
/// Those of [`seal_share`].
pub fn draft_share(
    identity: &IdentityKey,
    package: &Package,
    request: RequestId,
    attempt: Attempt,
    share: &SignatureShare,
) -> Result<Vec<u8>, Error> {
    Ok(share_header(identity, package, request, attempt)?.draft(&share.encode()))
}

fn share_header(
    identity: &IdentityKey,
    package: &Package,
    request: RequestId,
    attempt: Attempt,
) -> Result<Header, Error> {
    let node = identity.public().node_id();
    let index = package
        .index_of(&node)
        .ok_or(Misuse::InvalidSigners("this node is not among the signers"))?;
    let session = session(&statement(package, index, request, attempt)?);
    Ok(header(identity, Kind::FrostShare, session))
}

/// Builds an abort and verifies its evidence as a third party would.
fn proven(roster: &Roster, node: NodeId, fault: Fault, evidence: Evidence) -> Error {
    let error = Error::from(Abort::proven(node, fault, evidence));
    error.with_verified_evidence(|evidence| {
        let messages = evidence.opened(|bytes| Envelope::open(roster, bytes))?;
        match evidence.claim() {
            Claim::FrostCommitment => verify_commitment_claim(evidence.context(), &messages),
            _ => verify_share_claim(evidence.context(), &messages),
        }
    })
}

fn session(statement: &[u8]) -> [u8; 32] {
    transcript::hash(Tag::FROST_SHARE).field(statement).digest()
}

/// Encodes all inputs of the share of `index`. The encoding is injective: every field has a fixed
/// length or a length prefix.
fn statement(
    package: &Package,
    index: PartyIndex,
    request: RequestId,
    attempt: Attempt,
) -> Result<Vec<u8>, Error> {
    let mut out = Writer::default();
    out.u8(purpose_code(package.purpose()))
        .bytes(package.key_id().as_bytes())
        .u32(package.epoch().0);
    let (group_key, share) = package
        .encoded_points(index)
        .ok_or(Error::Unreachable("a signer without a verifying share"))?;
    out.bytes(group_key).u16(index.get()).bytes(share);

    let path = package.request().path().indices();
    out.u8(u8::try_from(path.len()).map_err(|_| Error::Unreachable("a path of over 16 steps"))?);
    for index in path {
        out.u32(*index);
    }
    if !path.is_empty() {
        out.bytes(&package.facts().chain_code);
    }

    match package.request().tweak() {
        Tweak::None => out.u8(0),
        Tweak::PlainBip340 => out.u8(1),
        Tweak::TaprootKeyPath { merkle_root: None } => out.u8(2),
        Tweak::TaprootKeyPath { merkle_root: Some(root) } => out.u8(3).bytes(&root),
    };
    out.var(package.request().message());

    out.u16(
        u16::try_from(package.signers().len())
            .map_err(|_| Error::Unreachable("more than 32 signers"))?,
    );
    for signer in package.signers().keys() {
        let commitment = package
            .commitment(*signer)
            .ok_or(Error::Unreachable("a signer without a commitment"))?;
        out.u16(signer.get()).bytes(&commitment.encode());
    }

    out.bytes(request.as_bytes()).u32(attempt.0);
    Ok(out.finish())
}

/// Verifies [`Claim::FrostCommitment`]: the signed body is not a commitment.
pub(crate) fn verify_commitment_claim(
    context: &[u8],
    messages: &[Envelope],
) -> Result<(NodeId, Fault), EvidenceError> {
    let [envelope] = messages else {
        return Err(EvidenceError::NotProven("one message is needed"));
    };
    if !context.is_empty() {
        return Err(EvidenceError::NotProven("the context is not empty"));
    }

    let header = expect(envelope, Kind::FrostCommitment)?;
    let session = transcript::hash(Tag::FROST_COMMITMENT).field(envelope.body()).digest();
    if *header.session.as_bytes() != session {
        return Err(EvidenceError::NotProven("the session id is not the hash of the message body"));
    }

    match CommitmentBody::decode(envelope.body()) {
        Ok(_) => Err(EvidenceError::NotProven("the commitment is well formed")),
        Err(error) => Ok((header.from, Fault::Malformed { message: Kind::FrostCommitment, error })),
    }
}

/// Verifies [`Claim::FrostShare`]: the signed scalar is not a valid share for its own statement.
pub(crate) fn verify_share_claim(
    context: &[u8],
    messages: &[Envelope],
) -> Result<(NodeId, Fault), EvidenceError> {
    let [envelope] = messages else {
        return Err(EvidenceError::NotProven("one message is needed"));
    };
    let header = expect(envelope, Kind::FrostShare)?;
    if *header.session.as_bytes() != session(context) {
        return Err(EvidenceError::NotProven("the share is for another statement"));
    }

    let mut reader = Reader::new(context);
    let purpose = purpose_from_code(reader.u8("purpose")?)?;
    let valid = match purpose {
        Purpose::Ed25519 => {
            verify_share_on_suite::<Ed25519Sha512>(reader, envelope, |key, tweak| match tweak {
                Tweak::None => Ok(key),
                Tweak::PlainBip340 | Tweak::TaprootKeyPath { .. } => {
                    Err(DecodeError::new("tweak", Problem::Unknown))
                }
            })?
        }
        Purpose::Bip340 => {
            verify_share_on_suite::<Secp256k1Sha256Tr>(reader, envelope, |key, tweak| {
                key.tweaked_vartime(tweak).map_err(|_| DecodeError::new("tweak", Problem::Unknown))
            })?
        }
        Purpose::Ecdsa | Purpose::EcdsaRaw => {
            return Err(DecodeError::new("purpose", Problem::Unknown).into());
        }
    };

    match valid {
        Ok(true) => Err(EvidenceError::NotProven("the share is valid")),
        Ok(false) => Ok((header.from, Fault::InvalidSignatureShare)),
        Err(error) => Ok((header.from, Fault::Malformed { message: Kind::FrostShare, error })),
    }
}

/// Reads the rest of a statement and verifies the share against it. The outer error is about the
/// statement, the inner one about the share.
fn verify_share_on_suite<S: Suite>(
    mut reader: Reader<'_>,
    envelope: &Envelope,
    tweaked: impl Fn(OutputKey<S>, Tweak) -> Result<OutputKey<S>, DecodeError>,
) -> Result<Result<bool, DecodeError>, EvidenceError>
where
    S::Group: Derive,
{
    let point = |reader: &mut Reader<'_>, field| {
        Point::decode(field, reader.bytes(field, Point::<S::Group>::BYTES)?)
    };
    let index = |reader: &mut Reader<'_>| {
        PartyIndex::new(reader.u16("index")?)
            .map_err(|_| DecodeError::new("index", Problem::Unknown))
    };
    reader.array::<32>("key_id")?;
    reader.u32("epoch")?;
    let group_key = point(&mut reader, "group_key")?;
    let accused = index(&mut reader)?;
    let verifying_share = point(&mut reader, "verifying_share")?;
    let key = read_path(&mut reader, group_key)?;
    let tweak = match reader.u8("tweak")? {
        0 => Tweak::None,
        1 => Tweak::PlainBip340,
        2 => Tweak::TaprootKeyPath { merkle_root: None },
        3 => Tweak::TaprootKeyPath { merkle_root: Some(reader.array("tweak")?) },
        _ => return Err(DecodeError::new("tweak", Problem::Unknown).into()),
    };
    let message = reader.var("message", super::MAX_MESSAGE)?;
    let count = reader.u16("count")?;
    let mut pairs = Vec::new();
    let mut last = 0;
    for _ in 0..count {
        let index = index(&mut reader)?;
        if index.get() <= last {
            return Err(DecodeError::new("index", Problem::NotCanonical).into());
        }
        last = index.get();
        pairs.push((index, CommitmentPair::read(&mut reader)?));
    }
    reader.array::<32>("request")?;
    reader.u32("attempt")?;
    reader.finish("statement")?;

    let session = BoundCommitments::new_vartime(tweaked(key, tweak)?, pairs, message)
        .map_err(|_| EvidenceError::NotProven("the commitments cancel out"))?;
    let share = match Scalar::decode("z", envelope.body()) {
        Ok(share) => share,
        Err(error) => return Ok(Err(error)),
    };
    Ok(Ok(session.verifies_share_vartime(accused, &verifying_share, &share)))
}

/// Reads a path and derives that child of the statement's group key.
fn read_path<S: Suite>(
    reader: &mut Reader<'_>,
    group_key: Point<S::Group>,
) -> Result<OutputKey<S>, DecodeError>
where
    S::Group: Derive,
{
    let refuse = |problem| DecodeError::new("path", problem);
    let key = OutputKey::unchanged(group_key, group_key.encode());
    let steps = usize::from(reader.u8("path")?);
    if steps == 0 {
        return Ok(key);
    }
    if steps > MAX_DEPTH {
        return Err(refuse(Problem::Length));
    }

    let indices = (0..steps).map(|_| reader.u32("path")).collect::<Result<Vec<_>, _>>()?;
    let path = DerivationPath::new(indices).map_err(|_| refuse(Problem::NotCanonical))?;
    let chain_code = reader.array("chain_code")?;
    key.child_vartime(&chain_code, &path).map_err(|_| refuse(Problem::Unknown))
}
