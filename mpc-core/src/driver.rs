//! Runs a session to completion over the caller's transport and store, on any async runtime.

use crate::Error;
use crate::session::{Inbound, Outbound, PoisonFlag, Ready, Session, Step, Write};

/// This node's channels to the other participants of one session, and its clock.
///
/// Channels must be authenticated and private: some messages for a single receiver carry secrets.
pub trait Transport {
    /// A fatal transport error.
    type Error;

    /// Milliseconds on the clock by which the session was started.
    fn now_ms(&self) -> u64;

    /// Sends to one participant or to all others, without waiting for delivery. An unreachable
    /// participant is not an error: the session lists it when it times out.
    fn send(&mut self, message: Outbound) -> impl Future<Output = Result<(), Self::Error>>;

    /// Returns the next message, or `None` once the clock reaches `deadline_ms`.
    fn receive(
        &mut self,
        deadline_ms: u64,
    ) -> impl Future<Output = Result<Option<Inbound>, Self::Error>>;

    /// Sends buffered messages. Called when an operation has sent its last one. A transport that
    /// buffers must also send before it waits in [`Self::receive`], and one that wraps another
    /// must forward this method.
    fn flush(&mut self) -> impl Future<Output = Result<(), Self::Error>> {
        async { Ok(()) }
    }
}

/// Durable storage for a session's writes.
pub trait Store {
    /// A storage error.
    type Error;

    /// Stores the write under [`Write::key`] and returns once it is synced. That method also says
    /// when a write must be refused; its [kind](crate::session::WriteKind) says whether it is
    /// secret.
    fn commit(&mut self, write: &Write) -> impl Future<Output = Result<(), Self::Error>>;
}

/// Error of [`drive`]. Keep whatever the session has stored: other parties may have finished.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DriveError<T, S> {
    /// The protocol failed. After an abort, check [`crate::Abort::poisons`] first.
    #[error(transparent)]
    Protocol(#[from] Error),
    /// The transport has failed.
    #[error("the transport failed: {0}")]
    Transport(T),
    /// The store failed or refused a write; the messages that depended on it were not sent.
    #[error("the store failed: {0}")]
    Store(S),
}

/// Runs the result of a protocol's `start` to completion. No message is sent before the write that
/// it depends on is stored. Messages that the session rejects are dropped, including those of the
/// next session.
///
/// # Examples
/// ```no_run
/// # use std::sync::Arc;
/// # use quorate_core::{dkg::Setup, identity::IdentityKey, io::{FileStore, UnixTransport}};
/// use quorate_core::{Transport, dkg::KeyGeneration, drive, os_rng};
///
/// # async fn example(setup: Setup, identity: Arc<IdentityKey>, mut transport: UnixTransport, mut store: FileStore) -> Result<(), Box<dyn std::error::Error>> {
/// let started = KeyGeneration::start(setup, identity, &mut os_rng(), transport.now_ms(), 30_000)?;
/// let share = drive(started, &mut transport, &mut store).await?.share;
/// # Ok(()) }
/// ```
///
/// # Security
/// **Prefer [`Party`](crate::party::Party)**, which does all of the following. This function leaves
/// it to the caller, who needs this crate's internal items for it.
/// * A reshare (specification, 9.2): ask `Lineage::admit` before it starts, and have the store
///   refuse the share unless `Lineage::prepare` agrees. Otherwise this node may sign two sharings
///   for one epoch and attempt.
/// * ECDSA (specification, 6.4): a pair setup that an abort [poisons](crate::Abort::poisons) is
///   marked durably, and its other sessions are stopped, before the peer learns of it. This
///   function refuses that `PairRecord` from then on, but only the value in memory: one that is
///   decoded from a store again is accepted.
/// * So that a crash cannot hide such an abort, [`Transport::receive`] stores a peer's two
///   first-round messages of preprocessing before it returns them, for `preprocess::recheck` at the
///   next start: the first ones that verify and are of this session, round and receiver, never
///   replaced by later ones.
/// * An old share is erased when the lineage no longer holds it: see [`Write::share_key`].
/// * The session is owned here, so nobody can call `Preprocessing::redraw`.
///   Do not run preprocessing this way in a process whose memory may be resumed twice.
///
/// # Errors
/// [`DriveError`].
pub async fn drive<P: Session, T: Transport, S: Store>(
    started: (P, Step<P::Output>),
    transport: &mut T,
    store: &mut S,
) -> Result<P::Output, DriveError<T::Error, S::Error>> {
    let (mut session, mut step) = started;
    let flags = session.poison_flags();
    let check_pairs = || {
        let is_poisoned = flags.values().any(PoisonFlag::is_set);
        if is_poisoned { Err(PoisonFlag::error()) } else { Ok(()) }
    };
    check_pairs()?;

    loop {
        let effects = match step.split() {
            Ready::Now(effects) => effects,
            Ready::AfterWrite(write, held) => {
                store.commit(&write).await.map_err(DriveError::Store)?;
                held.release(write.stored())?
            }
        };

        for message in effects.send {
            check_pairs()?;
            transport.send(message).await.map_err(DriveError::Transport)?;
        }
        if let Some(output) = effects.output {
            transport.flush().await.map_err(DriveError::Transport)?;
            return Ok(output);
        }

        let deadline_ms = session.deadline_ms();
        let deadline_ms =
            deadline_ms.ok_or(Error::Unreachable("a session ended without output or error"))?;
        let input = if transport.now_ms() < deadline_ms {
            transport.receive(deadline_ms).await.map_err(DriveError::Transport)?
        } else {
            None
        };

        // Another session may have poisoned a pair while this one waited.
        check_pairs()?;
        let next = advance(&mut session, input, transport.now_ms());
        if let Err(Error::Aborted(abort)) = &next
            && let Some(flag) = abort.poisons().and_then(|peer| flags.get(&peer))
        {
            flag.record(true);
        }
        step = next?;
    }
}

/// Passes a message to the session, or ticks it if there is none. A rejected message is ignored.
pub(crate) fn advance<P: Session>(
    session: &mut P,
    input: Option<Inbound>,
    now_ms: u64,
) -> Result<Step<P::Output>, Error> {
    let next = match input {
        Some(input) => session.handle(input, now_ms),
        None => session.tick(now_ms),
    };
    match next {
        Err(Error::Rejected(_)) => Ok(Step::idle()),
        next => next,
    }
}
