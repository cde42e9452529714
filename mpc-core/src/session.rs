//! Protocols as state machines without I/O, and the rule "write before you send" as types.
//!
//! A driver passes incoming messages and the time to a session, which returns a [`Step`]. If
//! something has to be durable before the step may take effect, the messages are inside a [`Held`]
//! that opens only with the commit token of exactly that write:
//! ```
//! # use quorate_core::{Error, session::{Effects, Ready, Step, Write, Durable}};
//! # struct Store; impl Store { fn commit(&mut self, write: Write) -> Result<Durable, Error> { Ok(write.stored()) } }
//! # fn drive<O>(step: Step<O>, store: &mut Store) -> Result<Effects<O>, Error> {
//! let effects = match step.split() {
//!     Ready::Now(effects) => effects,
//!     Ready::AfterWrite(write, held) => held.release(store.commit(write)?)?,
//! };
//! # Ok(effects) }
//! ```
//! The commit token, [`Durable`], does not prove durability. It confines the caller's promise to
//! one call that can be reviewed.
//!
//! A *sharing* is one set of shares of a key; every reshare creates another. A *pool entry* is a
//! single-use ECDSA presignature. A session's *seed* is a hash of its parameters.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic;

use zeroize::Zeroizing;

pub use crate::envelope::Recipient;
use crate::id::{NodeId, SessionId, SharingId};
use crate::transcript;
use crate::{Error, Misuse};

/// An incoming message. `from` is the authenticated peer of the channel, never read from the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Inbound {
    /// The peer.
    pub from: NodeId,
    /// An encoded envelope.
    pub bytes: Vec<u8>,
}

impl fmt::Debug for Inbound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Inbound({:?}, {} bytes)", self.from, self.bytes.len())
    }
}

/// An outgoing message. A broadcast goes to every other member, not to this node itself.
#[derive(Clone, PartialEq, Eq)]
pub struct Outbound {
    /// The recipient.
    pub to: Recipient,
    /// An encoded envelope.
    pub bytes: Vec<u8>,
}

impl fmt::Debug for Outbound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbound({:?}, {} bytes)", self.to, self.bytes.len())
    }
}

/// A protocol run of one node. After `Aborted` or `TimedOut` every call answers with the same
/// error.
pub trait Session {
    /// The result of the run.
    type Output;

    /// Handles one message.
    ///
    /// # Errors
    /// `Rejected` leaves the session as it was; `Aborted` and `TimedOut` end it.
    fn handle(&mut self, input: Inbound, now_ms: u64) -> Result<Step<Self::Output>, Error>;

    /// Advances the clock. Call it at [`Self::deadline_ms`] or later.
    ///
    /// # Errors
    /// `TimedOut` if the deadline has passed; `Aborted` if the session deferred an abort to send
    /// its final messages first.
    fn tick(&mut self, now_ms: u64) -> Result<Step<Self::Output>, Error>;

    /// The time of the next [`Self::tick`], in Unix milliseconds; `None` once there is nothing to
    /// wait for.
    fn deadline_ms(&self) -> Option<u64>;

    /// The parties whose messages the session is waiting for.
    fn waiting_for(&self) -> BTreeSet<NodeId>;

    /// The flags of the pair setups that a new session uses, by peer. For [`crate::drive()`].
    #[doc(hidden)]
    fn poison_flags(&self) -> BTreeMap<NodeId, PoisonFlag> {
        BTreeMap::new()
    }
}

/// Marks a pair record in memory as *poisoned*: a failed check may have leaked a secret bit, so the
/// setup must not be used again. Shared by all sessions that use the record.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct PoisonFlag(Arc<atomic::AtomicBool>);

impl PoisonFlag {
    /// Sets the flag if a check has failed, and returns whether it was set before. Both results
    /// take the same atomic step, so neither can overtake the other.
    pub(crate) fn record(&self, has_failed: bool) -> bool {
        self.0.fetch_or(has_failed, atomic::Ordering::SeqCst)
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(atomic::Ordering::SeqCst)
    }

    /// The error of a session that finds the flag set.
    pub(crate) fn error() -> Error {
        let why = "a pair setup is poisoned; replace it in a reshare with fresh pairs";
        Misuse::InvalidSigners(why).into()
    }
}

/// The result of an input: an optional write, then effects.
#[must_use = "a step that is not split sends nothing"]
#[derive(Debug)]
pub struct Step<O> {
    write: Option<Write>,
    effects: Effects<O>,
}

impl<O> Step<O> {
    /// A step without effects.
    #[doc(hidden)]
    pub const fn idle() -> Self {
        Self::now(Effects { send: Vec::new(), output: None })
    }

    /// A step that needs nothing durable.
    #[doc(hidden)]
    pub const fn now(effects: Effects<O>) -> Self {
        Self { write: None, effects }
    }

    /// A step whose effects wait for `write`.
    #[doc(hidden)]
    pub const fn after(write: Write, effects: Effects<O>) -> Self {
        Self { write: Some(write), effects }
    }

    /// Drops the write, for a party that keeps no state.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn without_write(self) -> Self {
        Self::now(self.effects)
    }

    /// Splits the step into its write, if any, and its effects.
    pub fn split(self) -> Ready<O> {
        match self.write {
            None => Ready::Now(self.effects),
            Some(write) => {
                let held = Held { id: write.id, value: self.effects };
                Ready::AfterWrite(write, held)
            }
        }
    }
}

/// A step, ready to be carried out.
#[derive(Debug)]
pub enum Ready<O> {
    /// Nothing has to be stored first.
    Now(Effects<O>),
    /// Store the write, then release the effects with its commit token.
    AfterWrite(Write, Held<Effects<O>>),
}

/// Messages to send, and the result once there is one.
#[derive(Debug)]
pub struct Effects<O> {
    /// The messages, to be sent in this order.
    pub send: Vec<Outbound>,
    /// The result; at most once per session.
    pub output: Option<O>,
}

/// The type of a write, which tells a store how to treat it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum WriteKind {
    /// The certificate of a key: the pending share it belongs to may be used from now on. Public.
    Certificate,
    /// The id of a pool entry and the hash of the request that spends it. Refuse the write if the
    /// entry id is already stored. Public.
    Entry,
    /// The seed of a session that this node joins. Refuse the write if it is already stored.
    Replay,
    /// A share that is not certified yet. Secret. Keep it whatever happens to the session. Erase
    /// it, under [`Write::share_key`], when a stored [`Lineage`](crate::lineage::Lineage) no longer
    /// holds its sharing: otherwise old shares outlive every refresh.
    Share,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WriteId([u8; 32]);

/// Bytes that have to be durable before a step takes effect. May be secret; wiped when dropped.
#[must_use = "the step's effects wait until this is stored"]
pub struct Write {
    kind: WriteKind,
    id: WriteId,
    /// The session, entry or sharing that the write is about.
    subject: [u8; 32],
    bytes: Zeroizing<Vec<u8>>,
}

impl Write {
    /// A write of `bytes`.
    #[doc(hidden)]
    pub fn new(kind: WriteKind, bytes: Zeroizing<Vec<u8>>) -> Self {
        let id = transcript::body_digest(&bytes);
        #[cfg(quorate_constant_time)]
        let id = crate::constant_time::declassified("digest", id);
        let tagged = transcript::body_digest(&[&id[..], &[kind as u8]].concat());
        let subject = match kind {
            WriteKind::Entry | WriteKind::Replay => bytes.first_chunk().copied().unwrap_or(tagged),
            WriteKind::Certificate | WriteKind::Share => tagged,
        };
        Self { kind, id: WriteId(tagged), subject, bytes }
    }

    /// Sets the sharing that a share or certificate belongs to.
    pub(crate) const fn about(mut self, sharing: [u8; 32]) -> Self {
        self.subject = sharing;
        self
    }

    #[cfg(not(quorate_node_only))]
    pub(crate) const fn subject(&self) -> [u8; 32] {
        self.subject
    }

    /// The key to store it under. Not secret.
    ///
    /// | key | if the key exists |
    /// |---|---|
    /// | `replay.<session>`, `entry.<entry>` | refuse the write, whatever its bytes: it is a second use |
    /// | `share.<sharing>`, `certificate.<sharing>` | replace the value |
    ///
    /// Names are 64 hex digits. A share or certificate made outside a session is named by a digest
    /// of its bytes.
    #[must_use]
    pub fn key(&self) -> String {
        let prefix = match self.kind {
            WriteKind::Certificate => "certificate",
            WriteKind::Entry => "entry",
            WriteKind::Replay => "replay",
            WriteKind::Share => return Self::share_key(SharingId::from_bytes(self.subject)),
        };
        format!("{prefix}.{}", SessionId::from_bytes(self.subject))
    }

    /// The [key](Self::key) of the share write of a sharing, to read or erase it.
    #[must_use]
    pub fn share_key(sharing: SharingId) -> String {
        format!("share.{sharing}")
    }

    /// The type of the write.
    #[must_use]
    pub const fn kind(&self) -> WriteKind {
        self.kind
    }

    /// The bytes to store.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// A value that waits for this write.
    pub(crate) const fn hold<T>(&self, value: T) -> Held<T> {
        Held { id: self.id, value }
    }

    /// Attests that the bytes are durable. Call it only after the store has synced them.
    pub fn stored(self) -> Durable {
        Durable(self.id)
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Write({:?}, {} bytes)", self.kind, self.bytes.len())
    }
}

/// The commit token of one write.
#[must_use = "the commit token releases the effects that wait for the write"]
#[derive(Debug)]
pub struct Durable(WriteId);

/// A value that waits for a write.
#[must_use = "held messages are not sent until they are released"]
pub struct Held<T> {
    id: WriteId,
    value: T,
}

impl<T> Held<T> {
    /// Returns the value in exchange for the commit token of its write.
    ///
    /// # Errors
    /// [`Misuse::WrongReceipt`] for the token of another write; the value is then lost.
    #[expect(clippy::needless_pass_by_value, reason = "a commit token allows one release")]
    pub fn release(self, receipt: Durable) -> Result<T, Error> {
        if receipt.0 == self.id { Ok(self.value) } else { Err(Misuse::WrongReceipt.into()) }
    }
}

impl<T> fmt::Debug for Held<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Held(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(kind: WriteKind, byte: u8) -> Write {
        Write::new(kind, Zeroizing::new(vec![byte]))
    }

    fn step(write: Write) -> Step<()> {
        Step::after(write, Effects { send: Vec::new(), output: Some(()) })
    }

    #[test]
    fn effects_are_released_only_by_their_own_commit_token() {
        let Ready::AfterWrite(first, held) = step(write(WriteKind::Share, 1)).split() else {
            panic!("a write is due")
        };
        assert_eq!((first.kind(), first.bytes()), (WriteKind::Share, &[1][..]));
        assert_eq!(held.release(first.stored()).unwrap().output, Some(()));

        for other in [write(WriteKind::Share, 2), write(WriteKind::Replay, 1)] {
            let Ready::AfterWrite(_, held) = step(write(WriteKind::Share, 1)).split() else {
                panic!("a write is due")
            };
            assert_eq!(held.release(other.stored()).map(|_| ()), Err(Misuse::WrongReceipt.into()));
        }
    }

    #[test]
    fn printing_a_write_shows_no_content() {
        assert_eq!(format!("{:?}", write(WriteKind::Share, 0xAB)), "Write(Share, 1 bytes)");
    }
}
