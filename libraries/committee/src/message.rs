//! The messages between hosts: `u16 proposer | nonce 16 | u8 type | body`.

use std::collections::BTreeSet;

use quorate_core::codec::{DecodeError, Problem, Reader, Writer};
use quorate_core::id::{Epoch, KeyId};
use quorate_core::party::MAX_FRAME;
use quorate_core::party::channel::{self, Frames, MAX_BATCH};

use crate::limits::{CHANNEL_SLOTS, MAX_CEREMONIES, MAX_PREIMAGE};
use crate::request::MAX_KEY_NAME;
use crate::{Action, Batch, Error, ErrorKind, ExistingPublicKey, Item, Purpose, Request};

/// The channel slots below this number have a message type of their own, with a shorter encoding.
const SHORT_SLOTS: u16 = 16;

/// The longest message has the frames of a full ECDSA round.
pub(crate) const MAX_MESSAGE: usize = channel::MAX_MESSAGE + 4096;
const MAX_CHANNEL_FRAMES: usize = 2;
const MAX_ITEM: usize = MAX_PREIMAGE + 128;
const MAX_REASON: usize = 256;

/// The causes that a member reports, with their codes. Any other is sent as 0, without details.
const REPORTED: [(u8, ErrorKind); 9] = [
    (1, ErrorKind::Blocked),
    (2, ErrorKind::Declined),
    (3, ErrorKind::LimitReached),
    (4, ErrorKind::MembersMismatch),
    (5, ErrorKind::ReplacementPending),
    (6, ErrorKind::TimedOut),
    (7, ErrorKind::Unavailable),
    (8, ErrorKind::UnknownKey),
    (9, ErrorKind::Busy),
];
/// The codes of the refusals after which the proposer tries again.
pub(crate) const CHANNEL_CLOSED: u8 = 10;
pub(crate) const STALE_SHARING: u8 = 11;

/// Routes messages to an attempt. It enters no session id and no signature nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AttemptId {
    pub(crate) proposer: u16,
    pub(crate) nonce: [u8; 16],
}

/// A request, with the proposer's view of the committee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) request: Request,
    /// The fingerprint of the members file. It only serves to report a mismatch early.
    pub(crate) fingerprint: [u8; 32],
    /// The key and its active epoch. Only a new member, which has no record of them, uses these.
    pub(crate) active: Option<(KeyId, Epoch)>,
}

/// The steps that follow a proposal, in order. Participant and proposer alternate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Approved,
    Reserve,
    Reserved,
    Start,
    Done,
}

/// An item of an approved request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ItemPosition {
    /// The nonce of the message that asked for the approval.
    pub(crate) approval: [u8; 16],
    pub(crate) index: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChannelStep {
    /// Opens a channel for the named key, in place of any other in the slot.
    Open(String),
    /// Begins a round that signs these items.
    Begin(Vec<ItemPosition>),
    Continue,
}

/// A proposer's message on one of its channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChannelRequest {
    pub(crate) slot: u16,
    pub(crate) step: ChannelStep,
    pub(crate) frames: Frames,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    /// Asks for an approval, and then for a turn.
    Propose(Box<Proposal>),
    /// The same for the ceremonies of several different keys, which share the turn.
    ProposeAll(Vec<Proposal>),
    Step(Step),
    /// A frame of the core's `Party`, for the first key of the attempt.
    Frame(Vec<u8>),
    /// A frame for the key at another position.
    KeyFrame(u8, Vec<u8>),
    /// Ends the ceremony of one key. The others go on.
    CancelKey {
        position: u8,
        code: u8,
        reason: String,
    },
    Cancel {
        code: u8,
        reason: String,
    },
    /// Asks for an approval that rounds on channels can use, until the proposer cancels it.
    Approve(Box<Proposal>),
    Channel(ChannelRequest),
    /// The answer to the `Channel` message with the same id.
    Reply(Frames),
}

impl Body {
    pub(crate) fn cancel(error: Option<&Error>) -> Self {
        let (code, reason) = error.and_then(report).unwrap_or_default();
        Self::Cancel { code, reason }
    }

    pub(crate) fn cancel_key(position: u8, error: &Error) -> Self {
        let (code, reason) = report(error).unwrap_or_default();
        Self::CancelKey { position, code, reason }
    }

    pub(crate) fn propose(proposals: &[Proposal]) -> Self {
        match proposals {
            [proposal] => Self::Propose(Box::new(proposal.clone())),
            _ => Self::ProposeAll(proposals.to_vec()),
        }
    }

    pub(crate) const fn frame(position: u8, frame: Vec<u8>) -> Self {
        match position {
            0 => Self::Frame(frame),
            _ => Self::KeyFrame(position, frame),
        }
    }
}

/// The code and text of an error that peers may learn.
fn report(error: &Error) -> Option<(u8, String)> {
    let (code, _) = REPORTED.iter().find(|(_, kind)| *kind == error.kind())?;
    let mut reason = error.message.clone();
    reason.truncate(reason.floor_char_boundary(MAX_REASON));
    Some((*code, reason))
}

/// Converts a peer's cancellation to an error. Its text is untrusted, so it is quoted and escaped.
pub(crate) fn reported_error(peer: u16, code: u8, reason: &str) -> Error {
    match REPORTED.iter().find(|(known, _)| *known == code) {
        Some((_, kind)) => kind.with(format!("member {peer} reports {reason:?}")),
        None => ErrorKind::Failed.with(format!("member {peer} ended the attempt; see its log")),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) id: AttemptId,
    pub(crate) body: Body,
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u16(self.id.proposer).bytes(&self.id.nonce);
        match &self.body {
            Body::Propose(proposal) => proposal.write(out.u8(1)),
            Body::Step(Step::Approved) => out.u8(2),
            Body::Step(Step::Reserve) => out.u8(3),
            Body::Step(Step::Reserved) => out.u8(4),
            Body::Step(Step::Start) => out.u8(5),
            Body::Step(Step::Done) => out.u8(6),
            Body::Frame(frame) => out.u8(7).var(frame),
            Body::Cancel { code, reason } => out.u8(8).u8(*code).var(reason.as_bytes()),
            Body::Approve(proposal) => proposal.write(out.u8(9)),
            Body::Channel(request) if request.slot < SHORT_SLOTS => {
                let [_, slot] = request.slot.to_be_bytes();
                request.write(out.u8(10).u8(slot))
            }
            Body::Reply(frames) => write_frames(out.u8(11), frames),
            Body::Channel(request) => request.write(out.u8(12).u16(request.slot)),
            Body::ProposeAll(proposals) => write_list(out.u8(13), proposals, |out, proposal| {
                proposal.write(out);
            }),
            Body::KeyFrame(position, frame) => out.u8(14).u8(*position).var(frame),
            Body::CancelKey { position, code, reason } => {
                out.u8(15).u8(*position).u8(*code).var(reason.as_bytes())
            }
        };
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let id = AttemptId { proposer: reader.u16("proposer")?, nonce: reader.array("nonce")? };
        let body = match reader.u8("type")? {
            1 => Body::Propose(Box::new(Proposal::read(&mut reader, id.proposer)?)),
            2 => Body::Step(Step::Approved),
            3 => Body::Step(Step::Reserve),
            4 => Body::Step(Step::Reserved),
            5 => Body::Step(Step::Start),
            6 => Body::Step(Step::Done),
            7 => Body::Frame(reader.var("frame", MAX_FRAME)?.to_vec()),
            8 => Body::Cancel {
                code: reader.u8("code")?,
                reason: read_text(&mut reader, "reason", MAX_REASON)?.to_owned(),
            },
            9 => Body::Approve(Box::new(Proposal::read(&mut reader, id.proposer)?)),
            10 => match reader.u8("slot")?.into() {
                slot @ ..SHORT_SLOTS => ChannelRequest::read(&mut reader, slot)?,
                _ => return Err(unknown("slot")),
            },
            11 => Body::Reply(read_frames(&mut reader)?),
            12 => match reader.u16("slot")? {
                slot @ SHORT_SLOTS..CHANNEL_SLOTS => ChannelRequest::read(&mut reader, slot)?,
                _ => return Err(unknown("slot")),
            },
            13 => Body::ProposeAll(read_ceremonies(&mut reader, id.proposer)?),
            14 => Body::KeyFrame(reader.u8("position")?, reader.var("frame", MAX_FRAME)?.to_vec()),
            15 => Body::CancelKey {
                position: reader.u8("position")?,
                code: reader.u8("code")?,
                reason: read_text(&mut reader, "reason", MAX_REASON)?.to_owned(),
            },
            _ => return Err(unknown("type")),
        };
        reader.finish("message")?;
        Ok(Self { id, body })
    }
}

impl Proposal {
    fn write<'a>(&self, out: &'a mut Writer) -> &'a mut Writer {
        out.bytes(&self.fingerprint).var(self.request.key().as_bytes());
        match self.request.action() {
            Action::Generate(purpose) => out.u8(1).var(purpose.as_str().as_bytes()),
            Action::Sign(item) => out.u8(2).var(&item.encode()),
            Action::Refresh => out.u8(3),
            Action::Replace => out.u8(4),
            Action::SignBatch(batch) => batch.write(out.u8(5)),
            Action::Import(key) => {
                out.u8(6).var(key.purpose().as_str().as_bytes());
                out.var(key.public_key()).bytes(key.chain_code())
            }
        };
        match self.active {
            None => out.u8(0),
            Some((key_id, epoch)) => out.u8(1).bytes(key_id.as_bytes()).u32(epoch.0),
        }
    }

    fn read(reader: &mut Reader<'_>, proposer: u16) -> Result<Self, DecodeError> {
        let fingerprint = reader.array("fingerprint")?;
        let key = read_text(reader, "key", MAX_KEY_NAME)?;
        let action = match reader.u8("action")? {
            1 => Action::Generate(read_purpose(reader)?),
            2 => Action::Sign(Item::decode(reader.var("item", MAX_ITEM)?)?),
            3 => Action::Refresh,
            4 => Action::Replace,
            5 => Action::SignBatch(Batch::read(reader)?),
            6 => Action::Import(ExistingPublicKey {
                purpose: read_purpose(reader)?,
                public_key: reader.var("public key", 33)?.to_vec(),
                chain_code: reader.array("chain code")?,
            }),
            _ => return Err(unknown("action")),
        };
        let active = match reader.u8("active")? {
            0 => None,
            1 => Some((KeyId::from_bytes(reader.array("key id")?), Epoch(reader.u32("epoch")?))),
            _ => return Err(unknown("active")),
        };
        let request = Request::new(proposer, key, action).map_err(|_| unknown("request"))?;
        Ok(Self { request, fingerprint, active })
    }
}

impl ChannelRequest {
    fn write<'a>(&self, out: &'a mut Writer) -> &'a mut Writer {
        match &self.step {
            ChannelStep::Open(key) => out.u8(1).var(key.as_bytes()),
            ChannelStep::Begin(positions) => write_list(out.u8(2), positions, |out, position| {
                out.bytes(&position.approval).u16(position.index);
            }),
            ChannelStep::Continue => out.u8(3),
        };
        write_frames(out, &self.frames)
    }

    fn read(reader: &mut Reader<'_>, slot: u16) -> Result<Body, DecodeError> {
        let step = match reader.u8("step")? {
            1 => ChannelStep::Open(read_text(reader, "key", MAX_KEY_NAME)?.to_owned()),
            2 => ChannelStep::Begin(read_list(reader, MAX_BATCH, |reader| {
                let approval = reader.array("approval")?;
                Ok(ItemPosition { approval, index: reader.u16("index")? })
            })?),
            3 => ChannelStep::Continue,
            _ => return Err(unknown("step")),
        };
        Ok(Body::Channel(Self { slot, step, frames: read_frames(reader)? }))
    }
}

/// Two ceremonies of one key must never run at once: each would erase the other's new share.
fn read_ceremonies(reader: &mut Reader<'_>, proposer: u16) -> Result<Vec<Proposal>, DecodeError> {
    let proposals = read_list(reader, MAX_CEREMONIES, |reader| Proposal::read(reader, proposer))?;
    let mut names = BTreeSet::new();
    for Proposal { request, .. } in &proposals {
        if !request.is_ceremony() || !names.insert(request.key()) {
            return Err(unknown("ceremonies"));
        }
    }
    Ok(proposals)
}

fn read_purpose(reader: &mut Reader<'_>) -> Result<Purpose, DecodeError> {
    Purpose::parse(read_text(reader, "purpose", 32)?).ok_or_else(|| unknown("purpose"))
}

fn write_frames<'a>(out: &'a mut Writer, frames: &[Vec<u8>]) -> &'a mut Writer {
    write_list(out, frames, |out, frame| {
        out.var(frame);
    })
}

fn read_frames(reader: &mut Reader<'_>) -> Result<Frames, DecodeError> {
    read_list(reader, MAX_CHANNEL_FRAMES, |reader| Ok(reader.var("frame", MAX_MESSAGE)?.to_vec()))
}

fn write_list<'a, T>(
    out: &'a mut Writer,
    list: &[T],
    write: impl Fn(&mut Writer, &T),
) -> &'a mut Writer {
    out.u8(u8::try_from(list.len()).unwrap_or(u8::MAX));
    for element in list {
        write(out, element);
    }
    out
}

/// Reads a count from 1 to `max`, and that many elements.
fn read_list<T>(
    reader: &mut Reader<'_>,
    max: usize,
    read: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = usize::from(reader.u8("count")?);
    if !(1..=max).contains(&count) {
        return Err(unknown("count"));
    }
    (0..count).map(|_| read(reader)).collect()
}

fn read_text<'a>(
    reader: &mut Reader<'a>,
    field: &'static str,
    max: usize,
) -> Result<&'a str, DecodeError> {
    str::from_utf8(reader.var(field, max)?).map_err(|_| unknown(field))
}

pub(crate) const fn unknown(field: &'static str) -> DecodeError {
    DecodeError::new(field, Problem::Unknown)
}
