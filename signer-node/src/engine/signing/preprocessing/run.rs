//! The task of one preprocessing run. It stores each check before performing it, and rechecks the
//! pairs before every message.
//!
//! A *run* makes pool entries, the single-use presignatures of ECDSA, in two rounds. In the first,
//! each peer sends a commitment and then an oblivious-transfer *extension*, whose consistency this
//! node *checks*. A failed check can leak a bit of a pair setup's secrets, so it *poisons* the
//! pair: that setup is never used again.
//!
//! Each entry of a run has its own session, exactly as if it were made alone. The sessions share
//! their commits: one for their ids, and one for each peer's checks. They also share the signature
//! of their first round. The first failure ends them all.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::ecdsa::{PoolEntry, Preprocessing, Setup};
use quorate_core::envelope::{Envelope, Kind as Message, Recipient as To, sign_drafts};
use quorate_core::id::{NodeId, PairId, PoolId};
use quorate_core::session::{Outbound, Ready, Recipient, Session as _, Step};
use quorate_node_state::refusal::NodeRefusal;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::Preprocessor;
use crate::engine::pairs::checks::{PendingCheck, check_label};
use crate::engine::pools::table::RunInput;
use crate::engine::pools::wire::RunHeader;
use crate::seal::Label;
use crate::store::{Change, StoreError, Table};

/// Timeout for both rounds together, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;

/// Interval between deadline checks.
const TICK: Duration = Duration::from_millis(500);

/// Capacity of a run's message queue, for each signer and entry. A peer sends three messages.
const INBOX: usize = 8;

/// The cause of a run's early end.
enum PreprocessingError {
    /// The session with this id has failed.
    Protocol(Box<Error>, [u8; 32]),
    Refused(NodeRefusal),
    /// A pair has changed since the run started, so nothing more is sent.
    PairsChanged,
}

impl From<NodeRefusal> for PreprocessingError {
    fn from(refusal: NodeRefusal) -> Self {
        Self::Refused(refusal)
    }
}

/// The state of a run's task.
struct PreprocessingTask {
    run: RunHeader,
    signers: BTreeSet<NodeId>,
    pairs: BTreeMap<NodeId, PairId>,
    /// The unfinished sessions, by the number of their entry.
    sessions: BTreeMap<u8, Preprocessing>,
    entries: Vec<PoolEntry>,
    inbox: mpsc::Receiver<RunInput>,
    /// First messages of round 1, by peer and entry: needed to repeat the check of the second.
    commits: BTreeMap<(NodeId, u8), Vec<u8>>,
    /// Each peer's second messages, with their checks, until it has sent those of all entries.
    unchecked: BTreeMap<NodeId, BTreeMap<u8, (Envelope, PendingCheck)>>,
    /// The peers whose checks are stored.
    checked: BTreeSet<NodeId>,
    /// The labels of the stored checks.
    checks: Vec<Label>,
    /// Running hash of all received messages.
    received_hash: Sha256,
}

impl Preprocessor {
    /// Starts a run, or joins it.
    pub(super) fn start_run(
        self: &Arc<Self>,
        signers: &BTreeSet<NodeId>,
        run: RunHeader,
        is_own: bool,
    ) {
        let local = &self.local;
        let mut records = BTreeMap::new();
        {
            let pairs = self.pairs.read();
            for peer in signers.iter().filter(|node| **node != local.node) {
                let Some(live) = pairs.live(peer) else { return };
                records.insert(*peer, Arc::clone(live));
            }
            if !self.mismatched_peers(&pairs, &self.pools.lock(), signers).is_empty() {
                return;
            }
        }

        let capacity = INBOX.saturating_mul(run.count.into()).saturating_mul(signers.len());
        let (sender, inbox) = mpsc::channel(capacity.max(1));
        let mut pools = self.pools.lock();
        let has_capacity = is_own || pools.has_capacity(local, signers, self.max_entries());
        if !has_capacity || !pools.begin_run(run, signers, is_own, sender) {
            return;
        }
        drop(pools);

        let task = PreprocessingTask {
            run,
            signers: signers.clone(),
            pairs: records.iter().map(|(peer, record)| (*peer, record.name())).collect(),
            sessions: BTreeMap::new(),
            entries: Vec::new(),
            inbox,
            commits: BTreeMap::new(),
            unchecked: BTreeMap::new(),
            checked: BTreeSet::new(),
            checks: Vec::new(),
            received_hash: Sha256::new(),
        };

        let setup = |pool| Setup {
            roster: local.roster.clone(),
            me: local.node,
            signers: signers.clone(),
            pool_id: PoolId::from_bytes(pool),
            pairs: records.clone(),
        };
        let this = Arc::clone(self);
        let setups = run.pool_ids().map(setup).collect();
        let signers = signers.clone();

        tokio::spawn(async move {
            let outcome = this.preprocess(task, setups).await;
            if let Err(end) = &outcome {
                tracing::warn!(reason = %end, "a run of preprocessing ended without an entry");
            }
            if is_own {
                this.pools.lock().note_outcome(&signers, run.count, outcome.is_err());
            }
            this.pools.lock().end_run(&run.id);
            this.pools.announce();
        });
    }

    /// Runs the protocol, adds its entries to the pool, and erases its stored checks.
    async fn preprocess(
        &self,
        mut task: PreprocessingTask,
        setups: Vec<Setup>,
    ) -> Result<(), NodeRefusal> {
        let outcome = self.run_rounds(&mut task, setups).await;
        let erase: Vec<Change> =
            task.checks.iter().map(|label| Change::Erase { label: *label }).collect();

        match outcome {
            Ok(()) => {
                // The erasure joins the next commit. If it is lost, the next start repeats the
                // checks, which pass again, and erases them.
                drop(self.state.queue(&self.state.lock(), erase));
                let boot_ms = self.time.boot_ms()?;
                // Under the guard, so that a poisoned pair or a cancelled run leaves no entry.
                // Check the inbox, not the id: a peer may have started another run with the same
                // id.
                let guard = self.pairs.read();
                let mut pools = self.pools.lock();
                if guard.are_live(&task.pairs) && !task.inbox.is_closed() {
                    task.inbox.close();
                    pools.complete_run(&task.run.id, task.entries, boot_ms);
                }
                drop(pools);
                drop(guard);
                Ok(())
            }
            Err(PreprocessingError::Protocol(error, session)) => {
                Err(self.pairs.handle_failure(&error, session, &task.pairs, erase).await)
            }
            Err(PreprocessingError::Refused(refusal)) => {
                self.pairs.write_later(erase).await;
                Err(refusal)
            }
            Err(PreprocessingError::PairsChanged) => {
                self.pairs.write_later(erase).await;
                Err(NodeRefusal::stale("a pair has changed during the run"))
            }
        }
    }

    async fn run_rounds(
        &self,
        task: &mut PreprocessingTask,
        setups: Vec<Setup>,
    ) -> Result<(), PreprocessingError> {
        self.start_sessions(task, setups).await?;
        let mut ticks = tokio::time::interval(TICK);
        while !task.sessions.is_empty() {
            tokio::select! {
                input = task.inbox.recv() => {
                    // Without a sender the run was cancelled: a pair is poisoned, or a peer has
                    // restarted.
                    self.receive(task, input.ok_or(PreprocessingError::PairsChanged)?).await?;
                }
                _ = ticks.tick() => {
                    let boot_ms = self.time.boot_ms()?;
                    for session in task.sessions.values_mut() {
                        let session_seed = *session.session_seed().as_bytes();
                        let idle = session.tick(boot_ms);
                        drop(idle.map_err(|error| PreprocessingError::Protocol(error.into(), session_seed))?);
                    }
                }
            }
        }
        Ok(())
    }

    /// Starts the sessions, and sends their first round once their ids are durable.
    ///
    /// Every id gets its own row. With one row for the run, a peer could repeat one of its sessions
    /// as a run for a single entry.
    async fn start_sessions(
        &self,
        task: &mut PreprocessingTask,
        setups: Vec<Setup>,
    ) -> Result<(), PreprocessingError> {
        let mut rows = Vec::new();
        let mut waiting = Vec::new();
        for (number, setup) in (0..).zip(setups) {
            let pool = *setup.pool_id.as_bytes();
            let (boot_ms, mut rng) = {
                let mut state = self.state.lock();
                let boot_ms = state.read_clocks().map_err(NodeRefusal::from)?.boot_ms;
                let set = task.run.signers.to_be_bytes();
                (boot_ms, state.clones.randomness(&[b"run", &pool, &set])?)
            };

            let identity = Arc::clone(&self.local.identity);
            let start = if task.run.count == 1 {
                Preprocessing::start
            } else {
                Preprocessing::start_batched
            };
            let started = start(setup, identity, &mut rng, boot_ms, TIMEOUT_MS);
            drop(rng);
            let (session, step) = started.map_err(NodeRefusal::internal)?;

            let Ready::AfterWrite(write, held) = step.split() else {
                return Err(NodeRefusal::internal("a session started without its id").into());
            };
            let table = Table::Replay;
            let key = write.bytes().to_vec();
            // The commit decides; this only spares a repeated run the cost of its other sessions.
            let is_first_of_many = number == 0 && task.run.count > 1;
            if is_first_of_many && matches!(self.state.store().lookup(table, &key), Ok(Some(_))) {
                return Err(NodeRefusal::stale("the run was started before").into());
            }

            rows.push(Change::Append { table, key, body: pool.to_vec() });
            waiting.push((number, write, held));
            task.sessions.insert(number, session);
        }

        self.state.commit_now(rows).await?;
        let mut send = Vec::new();
        for (number, write, held) in waiting {
            let effects = held.release(write.stored()).map_err(NodeRefusal::internal)?;
            send.extend(effects.send.into_iter().map(|outbound| (number, outbound)));
        }
        sign_drafts(&self.local.identity, send.iter_mut().map(|(_, outbound)| &mut outbound.bytes));
        self.send_messages(task, send)
    }

    /// Handles a peer's message, or drops it if it is unusable.
    async fn receive(
        &self,
        task: &mut PreprocessingTask,
        RunInput { from, number, envelope }: RunInput,
    ) -> Result<(), PreprocessingError> {
        let opened = Envelope::open_owned(&self.local.roster, envelope);
        let (Ok(envelope), Some(session)) = (opened, task.sessions.get(&number)) else {
            return Ok(());
        };

        // An authentic message of another session, or for another node, must not replace the one
        // being checked.
        let header = *envelope.header();
        let session_seed = session.session_seed();
        let to = match header.kind {
            Message::EcdsaExtend => Some(To::One(self.local.node)),
            Message::EcdsaCommit => Some(To::Everyone),
            _ => None,
        };
        let of_session = header.session == session_seed && header.round == 1;
        if header.from != from || to.is_some_and(|to| !of_session || header.to != to) {
            return Ok(());
        }

        task.received_hash.update(envelope.digest());
        match header.kind {
            Message::EcdsaCommit => {
                task.commits.entry((from, number)).or_insert_with(|| envelope.as_bytes().to_vec());
            }
            Message::EcdsaExtend if !task.checked.contains(&from) => {
                // The sender sends both in order; without the first, the check could not be
                // repeated.
                let (Some(commit), Some(pair)) =
                    (task.commits.get(&(from, number)), task.pairs.get(&from))
                else {
                    return Ok(());
                };

                let check = PendingCheck {
                    session: *session_seed.as_bytes(),
                    peer: from,
                    pair: *pair.as_bytes(),
                    signers: task.signers.clone(),
                    commit: commit.clone(),
                    extend: envelope.as_bytes().to_vec(),
                };
                let unchecked = task.unchecked.entry(from).or_default();
                unchecked.entry(number).or_insert((envelope, check));
                // One commit stores them all before the first check (specification, 7.2.1).
                if unchecked.len() == usize::from(task.run.count) {
                    self.check_extensions(task, from).await?;
                }
                return Ok(());
            }
            _ => {}
        }
        self.advance(task, number, from, envelope).await
    }

    /// Stores the inputs of all checks of a peer before the first runs, so that a crash during a
    /// check cannot evade poisoning. Then passes the messages to their sessions.
    async fn check_extensions(
        &self,
        task: &mut PreprocessingTask,
        peer: NodeId,
    ) -> Result<(), PreprocessingError> {
        let index = self.local.roster.index(&peer).ok_or(PreprocessingError::PairsChanged)?;
        let unchecked = task.unchecked.remove(&peer).unwrap_or_default();

        let mut labels = Vec::new();
        let mut records = Vec::new();
        for (envelope, check) in unchecked.values() {
            let label = check_label(envelope.header().session, index);
            let record = self.vault.seal(&label, &check.encode());
            let record = record.map_err(|error| NodeRefusal::from(StoreError::from(error)))?;
            records.push(Change::Seal { label, record });
            labels.push(label);
        }
        self.state.commit_now(records).await?;
        task.checks.extend(labels);
        task.checked.insert(peer);

        for (number, (envelope, _)) in unchecked {
            self.advance(task, number, peer, envelope).await?;
        }
        Ok(())
    }

    /// Passes a message to its session, and sends the session's answer.
    async fn advance(
        &self,
        task: &mut PreprocessingTask,
        number: u8,
        from: NodeId,
        envelope: Envelope,
    ) -> Result<(), PreprocessingError> {
        self.bind_to_transcript(task, number).await?;
        let boot_ms = self.time.boot_ms()?;
        let Some(session) = task.sessions.get_mut(&number) else {
            return Ok(());
        };

        let effects = match session.handle_opened(from, envelope, boot_ms).map(Step::split) {
            Ok(Ready::Now(effects)) => effects,
            Ok(Ready::AfterWrite(..)) => {
                return Err(NodeRefusal::internal("a session asked for a second write").into());
            }
            Err(Error::Rejected(rejection)) => {
                tracing::debug!(%rejection, "a message of a run was dropped");
                return Ok(());
            }
            Err(error) => {
                return Err(PreprocessingError::Protocol(
                    error.into(),
                    *session.session_seed().as_bytes(),
                ));
            }
        };

        if let Some(entry) = effects.output {
            task.sessions.remove(&number);
            task.entries.push(entry);
        }
        self.send_messages(
            task,
            effects.send.into_iter().map(|outbound| (number, outbound)).collect(),
        )
    }

    /// Binds a session's next step to all messages received so far, by deriving its randomness from
    /// them. A clone of this node, resumed from a VM snapshot, must not answer different messages
    /// with the same randomness.
    async fn bind_to_transcript(
        &self,
        task: &mut PreprocessingTask,
        number: u8,
    ) -> Result<(), NodeRefusal> {
        let received_hash = task.received_hash.clone().finalize();
        let context = [b"heard".as_slice(), &task.run.id, &[number], &received_hash];
        let (mut rng, confirmation) = {
            let mut state = self.state.lock();
            state.read_clocks()?;
            let rng = state.clones.randomness(&context)?;
            let confirmation = state.clones.request_confirmation_if_required(&context)?;
            (rng, confirmation)
        };

        if let Some(session) = task.sessions.get_mut(&number) {
            session.redraw(&mut rng);
        }
        self.state.await_confirmation(confirmation).await?;
        if task.inbox.is_closed() {
            return Err(NodeRefusal::stale("the run was dropped meanwhile"));
        }
        Ok(())
    }

    /// Rechecks the pairs and sends while holding their guard.
    fn send_messages(
        &self,
        task: &PreprocessingTask,
        send: Vec<(u8, Outbound)>,
    ) -> Result<(), PreprocessingError> {
        let mut by_peer: BTreeMap<NodeId, Vec<Vec<u8>>> = BTreeMap::new();
        for (number, outbound) in send {
            if let Recipient::One(to) = outbound.to {
                by_peer.entry(to).or_default().push(task.run.encode(number, &outbound.bytes));
            }
        }

        // Held while sending, so that no message follows the poisoning of a pair.
        let guard = self.pairs.read();
        if !guard.are_live(&task.pairs) {
            return Err(PreprocessingError::PairsChanged);
        }
        for (to, messages) in by_peer {
            {
                let mut pools = self.pools.lock();
                if task.inbox.is_closed() || !pools.note_sent(&task.run.id, to, &messages) {
                    return Err(PreprocessingError::PairsChanged);
                }
            }
            self.peers.send_batch(&to, &messages);
        }
        drop(guard);
        Ok(())
    }
}
