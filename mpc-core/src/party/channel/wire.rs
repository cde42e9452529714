//! Signed, numbered frames. They bind a message to its channel, direction and position.
//!
//! ```text
//! channel 32 | u32 number | u8 part | u8 more | chunk | signature 64
//! ```

use std::collections::BTreeSet;

use super::error::{invalid, malformed, stopped};
use super::{CloseReason, MAX_MESSAGE, message};
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::envelope::MAX_BODY;
use crate::id::{NodeId, SessionId};
use crate::identity::{IdentityKey, IdentityPublic};
use crate::party::frame::Frame;
use crate::party::link::Event;
use crate::party::{Party, PartyError, RecordStore};
use crate::transcript::{self, Tag};
use crate::{Error, Rejection, Transport};

/// Accepted frames whose repeats are skipped: those of at least two messages.
const REPEAT_WINDOW: usize = 4;

struct ChannelFrame<'a> {
    channel: [u8; 32],
    number: u32,
    part: u8,
    has_more: bool,
    chunk: &'a [u8],
    signed: &'a [u8],
    signature: &'a [u8; 64],
}

impl<'a> ChannelFrame<'a> {
    fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let wrong_length = DecodeError::new("frame", Problem::Length);
        let (signed, signature) = bytes.split_last_chunk().ok_or(wrong_length)?;
        let mut reader = Reader::new(signed);
        let channel = reader.array("channel")?;
        let number = reader.u32("number")?;
        let part = reader.u8("part")?;
        let more = reader.u8("more")?;
        let chunk = reader.rest();
        let has_more = match (more, chunk.len()) {
            (0, 1..=MAX_BODY) => false,
            (1, MAX_BODY) => true,
            _ => return Err(wrong_length),
        };
        Ok(Self { channel, number, part, has_more, chunk, signed, signature })
    }
}

/// Returns whether a device's frame opens a channel.
pub(in crate::party) fn is_hello(frame: &[u8]) -> bool {
    let Ok(Frame::Channel(body)) = Frame::decode(frame) else {
        return false;
    };
    ChannelFrame::decode(&body).is_ok_and(|frame| frame.number == 0)
}

fn frame_digest(signed: &[u8]) -> [u8; 32] {
    transcript::hash(Tag::CHANNEL_FRAME).field(signed).digest()
}

/// The position of one end in the sequence of a channel's frames.
#[derive(Debug)]
pub(super) struct FrameSequence {
    pub(super) peer: NodeId,
    /// The device's nonce during the handshake, then the session id.
    pub(super) channel: [u8; 32],
    /// The number of the current request.
    pub(super) number: u32,
    /// The digests of the last accepted frames, oldest first.
    pub(super) accepted: Vec<[u8; 32]>,
}

impl FrameSequence {
    pub(super) const fn new(peer: NodeId, device_nonce: [u8; 32]) -> Self {
        Self { peer, channel: device_nonce, number: 0, accepted: Vec::new() }
    }

    /// The sequence that a hello starts. Verifies nothing.
    pub(super) fn of_hello(peer: NodeId, hello: &[Vec<u8>]) -> Result<Self, PartyError> {
        let first = hello.first().map(Vec::as_slice).unwrap_or_default();
        Ok(Self::new(peer, ChannelFrame::decode(first).map_err(malformed)?.channel))
    }

    /// Derives the session id from the hello and the server's nonce and base OT offer.
    pub(super) fn session(&self, hello: &[u8], nonce: &[u8; 32], offer: &[u8]) -> SessionId {
        let hash = transcript::hash(Tag::CHANNEL_SESSION).field(self.channel);
        SessionId::from_bytes(hash.field(hello).field(nonce).field(offer).digest())
    }

    pub(super) const fn enter(&mut self, session: SessionId) {
        self.channel = *session.as_bytes();
    }

    pub(super) fn advance(&mut self) -> Result<(), PartyError> {
        self.number = self.number.checked_add(1).ok_or_else(|| stopped(CloseReason::Expired))?;
        Ok(())
    }

    /// The ids of the entries or signatures of the current request, in order.
    pub(super) fn run_ids(&self) -> impl Iterator<Item = [u8; 32]> + use<> {
        let hash = transcript::hash(Tag::CHANNEL_RUN).field(self.channel).u32(self.number);
        (0..=u8::MAX).map(move |position| hash.clone().u8(position).digest())
    }

    /// Splits a message into signed frames with the current number.
    pub(super) fn seal(&self, identity: &IdentityKey, message: &[u8]) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        let mut chunks = (0..=u8::MAX).zip(message.chunks(MAX_BODY)).peekable();
        while let Some((part, chunk)) = chunks.next() {
            let mut out = Writer::with_capacity(chunk.len().saturating_add(128));
            out.bytes(&self.channel).u32(self.number);
            out.u8(part).u8(chunks.peek().is_some().into()).bytes(chunk);
            let mut frame = out.finish();
            frame.extend(identity.sign(&frame_digest(&frame)));
            frames.push(frame);
        }
        frames
    }

    /// Verifies and joins exactly the frames of the peer's message with the current number.
    pub(super) fn open(
        &mut self,
        peer_key: &IdentityPublic,
        frames: &[Vec<u8>],
    ) -> Result<Vec<u8>, PartyError> {
        let mut message = Vec::new();
        let mut parts = (0..=u8::MAX).zip(frames).peekable();
        while let Some((part, bytes)) = parts.next() {
            let frame = ChannelFrame::decode(bytes).map_err(malformed)?;
            let digest = frame_digest(frame.signed);
            if !peer_key.verify(&digest, frame.signature) {
                return Err(invalid(Rejection::BadSignature));
            }
            self.append(&frame, digest, part, &mut message)?;

            match (frame.has_more, parts.peek()) {
                (true, _) => {}
                (false, None) => return Ok(message),
                (false, Some(_)) => break,
            }
        }
        Err(message::wrong_count())
    }

    /// Appends a verified frame to `message`, if it is this part of the current message.
    fn append(
        &mut self,
        frame: &ChannelFrame<'_>,
        digest: [u8; 32],
        part: u8,
        message: &mut Vec<u8>,
    ) -> Result<(), PartyError> {
        if frame.channel != self.channel {
            return Err(invalid(Rejection::WrongSession));
        }
        if (frame.number, frame.part) < (self.number, part) {
            return Err(invalid(Rejection::Replayed));
        }
        if (frame.number, frame.part) > (self.number, part) {
            return Err(malformed(DecodeError::new("number", Problem::Unknown)));
        }
        if message.len().saturating_add(frame.chunk.len()) > MAX_MESSAGE {
            return Err(malformed(DecodeError::new("message", Problem::Length)));
        }

        if self.accepted.len() == REPEAT_WINDOW {
            self.accepted.remove(0);
        }
        self.accepted.push(digest);
        message.reserve_exact(frame.chunk.len());
        message.extend_from_slice(frame.chunk);
        Ok(())
    }

    pub(super) fn timed_out(&self) -> PartyError {
        Error::TimedOut { missing: BTreeSet::from([self.peer]) }.into()
    }
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    pub(super) async fn send_on_channel(
        &mut self,
        frames: &FrameSequence,
        message: &[u8],
    ) -> Result<(), PartyError> {
        for frame in frames.seal(&self.identity, message) {
            self.link.send(frames.peer, &Frame::Channel(frame)).await?;
        }
        Ok(())
    }

    /// Sends a reply at once, because the server may not wait for another request.
    pub(super) async fn reply_on_channel(
        &mut self,
        frames: &FrameSequence,
        reply: &[u8],
    ) -> Result<(), PartyError> {
        self.send_on_channel(frames, reply).await?;
        self.link.flush().await
    }

    /// Sends `close` as the reply to the current request, and returns `error`.
    pub(super) async fn close_channel(
        &mut self,
        frames: &FrameSequence,
        error: PartyError,
    ) -> PartyError {
        // If this fails, the device times out. The caller needs the first error.
        let _ = self.reply_on_channel(frames, &message::close(CloseReason::of(&error))).await;
        error
    }

    /// Waits for the first frame of a channel, and leaves it unread and unverified.
    pub(super) async fn wait_for_channel(&mut self) -> Result<FrameSequence, PartyError> {
        let deadline_ms = self.deadline_ms();
        loop {
            if let Some(input) = self.link.channel_frame.take() {
                let frame = ChannelFrame::decode(&input.bytes).map_err(malformed)?;
                if frame.number == 0 {
                    let frames = FrameSequence::new(input.from, frame.channel);
                    self.link.channel_frame = Some(input);
                    return Ok(frames);
                }
            }
            if self.link.now_ms() >= deadline_ms {
                return Err(Error::TimedOut { missing: BTreeSet::new() }.into());
            }
            if let Some(Event::Invalid(_, error)) =
                self.link.poll(&BTreeSet::new(), deadline_ms).await?
            {
                return Err(malformed(error));
            }
        }
    }

    /// Receives the peer's message with the current number. Returns `None` at the deadline, or if
    /// the peer starts another handshake, which stays unread.
    pub(super) async fn receive_on_channel(
        &mut self,
        frames: &mut FrameSequence,
        peer_key: &IdentityPublic,
        mut deadline_ms: u64,
    ) -> Result<Option<Vec<u8>>, PartyError> {
        let peer = frames.peer;
        let is_open = frames.number > 0;
        let mut message = Vec::new();
        let mut part = 0_u8;
        loop {
            let Some(input) = self.link.channel_frame.take_if(|input| input.from == peer) else {
                if self.link.now_ms() >= deadline_ms {
                    return Ok(None);
                }
                match self.link.poll(&BTreeSet::from([peer]), deadline_ms).await? {
                    Some(Event::Hello(from)) if from == peer && is_open => return Ok(None),
                    Some(event @ Event::Wallet(from, _)) if from == peer && is_open => {
                        self.link.deferred = Some(event);
                        return Ok(None);
                    }
                    Some(Event::Invalid(from, error)) if from == peer => {
                        return Err(malformed(error));
                    }
                    _ => continue,
                }
            };
            let frame = ChannelFrame::decode(&input.bytes).map_err(malformed)?;
            let digest = frame_digest(frame.signed);
            if frames.accepted.contains(&digest) || !is_open && frame.channel != frames.channel {
                continue;
            }
            if !peer_key.verify(&digest, frame.signature) {
                return Err(invalid(Rejection::BadSignature));
            }
            if is_open && frame.number == 0 {
                self.link.channel_frame = Some(input);
                return Ok(None);
            }
            frames.append(&frame, digest, part, &mut message)?;
            if !frame.has_more {
                return Ok(Some(message));
            }

            // A transport may wait past the deadline for a large message, and then has all of it.
            if part == 0 {
                deadline_ms = deadline_ms.max(self.deadline_ms());
            }
            part = part.saturating_add(1);
        }
    }
}
