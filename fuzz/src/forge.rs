//! Signs any message that claims to come from member 3 with that member's key, so that mutations
//! reach the code behind the signature check. Other members' keys are never used here.

use quorate_core::codec::{DecodeError, Reader, Writer};
use quorate_core::envelope::{Envelope, Header, Kind, MAX_BODY, Recipient};
use quorate_core::id::{NodeId, Purpose, SessionId};
use quorate_core::transcript::{self, Tag};

use crate::batch;
use crate::committee::{ADVERSARY, Key, PARTIES, THRESHOLD, adversary, committee, node};

/// Reads the header and the body of an envelope, and ignores its signature.
pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Header, &[u8])>, DecodeError> {
    let mut reader = Reader::new(bytes);
    reader.u8("version")?;
    let len = reader.u8("kind")?;
    let kind = Kind::parse(reader.bytes("kind", usize::from(len))?);
    let session = SessionId::from_bytes(reader.array("session")?);
    let round = reader.u8("round")?;
    let from = NodeId::from_bytes(reader.array("from")?);
    let to: [u8; 32] = reader.array("to")?;
    let to =
        if to == [0xFF; 32] { Recipient::Everyone } else { Recipient::One(NodeId::from_bytes(to)) };
    let body = reader.var("body", MAX_BODY)?;
    Ok(kind.map(|kind| (Header { kind, session, round, from, to }, body)))
}

/// Re-signs the bytes as member 3, if their header and body parse as an envelope from that member.
/// `share_session` replaces the session of a signature share; a commitment gets the session derived
/// from its body. A batched reshare message stays batched.
#[must_use]
pub fn sign(bytes: &[u8], share_session: Option<SessionId>) -> Option<Vec<u8>> {
    let (mut header, body) = parse(bytes).ok().flatten()?;
    if header.from != adversary() {
        return None;
    }
    match header.kind {
        Kind::FrostCommitment => {
            header.session =
                SessionId::from_bytes(transcript::hash(Tag::FROST_COMMITMENT).field(body).digest());
        }
        Kind::FrostShare => header.session = share_session.unwrap_or(header.session),
        kind if batch::is_batched(bytes) && batch::KINDS.contains(&kind) => {
            return Some(batch::seal(committee().identity(ADVERSARY), &header, body, &[]));
        }
        _ => {}
    }
    Some(Envelope::seal(committee().identity(ADVERSARY), &header, body))
}

/// Returns the session ID of a signature share for this statement.
#[must_use]
pub fn share_session(statement: &[u8]) -> SessionId {
    SessionId::from_bytes(transcript::hash(Tag::FROST_SHARE).field(statement).digest())
}

/// Encodes evidence from a claim code, context and messages.
#[must_use]
pub fn evidence(claim: u8, context: &[u8], messages: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Writer::default();
    out.u8(1).u8(claim).var(context).u16(u16::try_from(messages.len()).unwrap_or(u16::MAX));
    for message in messages {
        out.var(message);
    }
    out.finish()
}

/// The claim code, context and messages of evidence.
pub type EvidenceParts<'a> = (u8, &'a [u8], Vec<&'a [u8]>);

/// Splits evidence into its parts.
///
/// # Errors
/// The first field that is missing.
pub fn open_evidence(bytes: &[u8]) -> Result<EvidenceParts<'_>, DecodeError> {
    let mut reader = Reader::new(bytes);
    reader.u8("version")?;
    let claim = reader.u8("claim")?;
    let context = reader.var("context", bytes.len())?;
    let count = reader.u16("messages")?;
    let messages =
        (0..count).map(|_| reader.var("message", bytes.len())).collect::<Result<_, _>>()?;
    Ok((claim, context, messages))
}

/// The context of evidence about the generation of a key.
#[must_use]
pub fn context(key: &Key) -> Vec<u8> {
    let mut out = Writer::default();
    out.var(purpose_name(key.purpose))
        .u16(THRESHOLD)
        .u32(0)
        .bytes(key.request.as_bytes())
        .u16(PARTIES);
    for number in 1..=PARTIES {
        let member = committee().roster.get(&node(number)).expect("a member");
        out.u16(number).bytes(member.identity.as_bytes()).bytes(&member.exchange);
    }
    out.finish()
}

fn purpose_name(purpose: Purpose) -> &'static [u8] {
    purpose.as_str().as_bytes()
}
