//! The task of one preprocessing run. It stores each check before performing it, and rechecks the
//! pairs before every message.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::ecdsa::{PoolEntry, Preprocessing, Setup};
use quorate_core::envelope::{Envelope, Kind as Message, Recipient as To};
use quorate_core::id::{NodeId, PairId, PoolId};
use quorate_core::session::{Effects, Inbound, Outbound, Ready, Recipient, Session as _, Step};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::Preprocessor;
use crate::engine::pairs::checks::{PendingCheck, check_label};
use crate::engine::pools::wire::{RunMessage, signer_mask};
use crate::failure::Refusal;
use crate::seal::Label;
use crate::store::{Change, StoreError, Table};

/// Timeout for both rounds together, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;

/// Interval between deadline checks.
const TICK: Duration = Duration::from_millis(500);

/// Capacity of a run's message queue.
const INBOX: usize = 256;

/// The cause of a run's early end.
enum PreprocessingError {
    Protocol(Error),
    Refused(Refusal),
    /// A pair has changed since the run started, so nothing more is sent.
    PairsChanged,
}

/// The state of a run's task.
struct PreprocessingTask {
    pool: [u8; 32],
    signers: BTreeSet<NodeId>,
    pairs: BTreeMap<NodeId, PairId>,
    session: Preprocessing,
    inbox: mpsc::Receiver<Inbound>,
    /// First messages of round 1, by peer: needed to repeat the check of the second.
    commits: BTreeMap<NodeId, Vec<u8>>,
    /// The labels of the stored checks.
    checks: Vec<Label>,
    /// Running hash of all received messages.
    heard: Sha256,
}

impl Preprocessor {
    /// Starts a run, or joins the one with this id.
    pub(super) fn start_run(
        self: &Arc<Self>,
        signers: &BTreeSet<NodeId>,
        pool: [u8; 32],
        own: bool,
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
        let names = records.iter().map(|(peer, record)| (*peer, record.name())).collect();
        let (sender, inbox) = mpsc::channel(INBOX);
        if !self.pools.lock().begin_run(pool, signers, own, sender) {
            return;
        }
        let setup = Setup {
            roster: local.roster.clone(),
            me: local.node,
            signers: signers.clone(),
            pool_id: PoolId::from_bytes(pool),
            pairs: records,
        };
        let this = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(end) = this.preprocess(setup, pool, names, inbox).await {
                tracing::warn!(reason = %end, "a run of preprocessing ended without an entry");
            }
            this.pools.lock().end_run(&pool);
            this.pools.announce();
        });
    }

    async fn preprocess(
        &self,
        setup: Setup,
        pool: [u8; 32],
        pairs: BTreeMap<NodeId, PairId>,
        inbox: mpsc::Receiver<Inbound>,
    ) -> Result<(), Refusal> {
        let signers = setup.signers.clone();
        let (now_ms, mut rng) = {
            let mut state = self.state.lock();
            let now_ms = state.read_clocks()?.boot_ms;
            let set = signer_mask(&self.local.roster, &signers).to_be_bytes();
            (now_ms, state.clones.randomness(&[b"run", &pool, &set])?)
        };
        let identity = Arc::clone(&self.local.identity);
        let started = Preprocessing::start(setup, identity, &mut rng, now_ms, TIMEOUT_MS);
        drop(rng);
        let (session, step) = started.map_err(Refusal::internal)?;
        let mut task = PreprocessingTask {
            pool,
            signers,
            pairs,
            session,
            inbox,
            commits: BTreeMap::new(),
            checks: Vec::new(),
            heard: Sha256::new(),
        };
        let outcome = self.run_rounds(&mut task, step).await;
        let erase: Vec<Change> =
            task.checks.iter().map(|label| Change::Erase { label: *label }).collect();
        let name = *task.session.first_name().as_bytes();
        match outcome {
            Ok(entry) => {
                self.pairs.write_later(erase).await;
                let at_ms = self.time.boot_ms()?;
                // Under the guard, so that a poisoned pair or a cancelled run leaves no entry.
                // Check the inbox, not the id: a peer may have started another run with the same
                // id.
                let guard = self.pairs.read();
                let mut pools = self.pools.lock();
                if guard.are_live(&task.pairs) && !task.inbox.is_closed() {
                    pools.keep(entry, at_ms);
                }
                drop(pools);
                drop(guard);
                Ok(())
            }
            Err(PreprocessingError::Protocol(error)) => {
                Err(self.pairs.handle_failure(&error, name, &task.pairs, erase).await)
            }
            Err(PreprocessingError::Refused(refusal)) => {
                self.pairs.write_later(erase).await;
                Err(refusal)
            }
            Err(PreprocessingError::PairsChanged) => {
                self.pairs.write_later(erase).await;
                Err(Refusal::stale("a pair has changed during the run"))
            }
        }
    }

    async fn run_rounds(
        &self,
        task: &mut PreprocessingTask,
        first: Step<PoolEntry>,
    ) -> Result<PoolEntry, PreprocessingError> {
        if let Some(entry) = self.persist_and_send(task, first).await? {
            return Ok(entry);
        }
        let mut ticks = tokio::time::interval(TICK);
        loop {
            let input = tokio::select! {
                input = task.inbox.recv() => match input {
                    Some(input) => Some(input),
                    // The run was cancelled: a pair is poisoned, or a peer has restarted.
                    None => return Err(PreprocessingError::PairsChanged),
                },
                _ = ticks.tick() => None,
            };
            let now_ms = self.time.boot_ms().map_err(PreprocessingError::Refused)?;
            let step = match input {
                Some(input) => {
                    if !self.write_check(task, &input).await? {
                        continue;
                    }
                    self.bind_to_transcript(task).await.map_err(PreprocessingError::Refused)?;
                    task.session.handle(input, now_ms)
                }
                None => task.session.tick(now_ms),
            };
            let step = match step {
                Ok(step) => step,
                Err(Error::Rejected(rejection)) => {
                    tracing::debug!(%rejection, "a message of a run was dropped");
                    continue;
                }
                Err(error) => return Err(PreprocessingError::Protocol(error)),
            };
            if let Some(entry) = self.persist_and_send(task, step).await? {
                return Ok(entry);
            }
        }
    }

    /// Binds the run's next step to all messages received so far, because a clone may receive
    /// different ones.
    async fn bind_to_transcript(&self, task: &mut PreprocessingTask) -> Result<(), Refusal> {
        let heard = task.heard.clone().finalize();
        let about = [b"heard".as_slice(), &task.pool, &heard];
        let (mut rng, confirmation) = {
            let mut state = self.state.lock();
            state.read_clocks()?;
            (
                state.clones.randomness(&about)?,
                state.clones.request_confirmation_if_required(&about)?,
            )
        };
        task.session.redraw(&mut rng);
        self.state.await_confirmation(confirmation).await?;
        if task.inbox.is_closed() {
            return Err(Refusal::stale("the run was dropped meanwhile"));
        }
        Ok(())
    }

    /// Stores the input of a check before it runs, so that a crash during the check cannot evade
    /// poisoning. Returns false for an unusable message.
    async fn write_check(
        &self,
        task: &mut PreprocessingTask,
        input: &Inbound,
    ) -> Result<bool, PreprocessingError> {
        let roster = &self.local.roster;
        let Ok(envelope) = Envelope::open(roster, &input.bytes) else {
            return Ok(false);
        };
        // An authentic message of another session, or for another node, must not replace the one
        // being checked.
        let place = envelope.header();
        let to = match place.kind {
            Message::EcdsaExtend => Some(To::One(self.local.node)),
            Message::EcdsaCommit => Some(To::Everyone),
            _ => None,
        };
        let of_run = place.session == task.session.first_name() && place.round == 1;
        if place.from != input.from || to.is_some_and(|to| !of_run || place.to != to) {
            return Ok(false);
        }
        task.heard.update(envelope.digest());
        match envelope.header().kind {
            Message::EcdsaCommit => {
                task.commits.entry(input.from).or_insert_with(|| input.bytes.clone());
                Ok(true)
            }
            Message::EcdsaExtend => {
                let (Some(commit), Some(index), Some(pair)) = (
                    task.commits.get(&input.from),
                    roster.index(&input.from),
                    task.pairs.get(&input.from),
                ) else {
                    // The sender sends both in order; without the first, the check could not be
                    // repeated.
                    return Ok(false);
                };
                let label = check_label(task.session.first_name(), index);
                if task.checks.contains(&label) {
                    return Ok(true);
                }
                let check = PendingCheck {
                    session: *task.session.first_name().as_bytes(),
                    peer: input.from,
                    pair: *pair.as_bytes(),
                    signers: task.signers.clone(),
                    commit: commit.clone(),
                    extend: input.bytes.clone(),
                };
                let record = self.vault.seal(&label, &check.encode());
                let record = record
                    .map_err(|error| PreprocessingError::Refused(StoreError::from(error).into()))?;
                self.state
                    .commit_now(vec![Change::Seal { label, record }])
                    .await
                    .map_err(PreprocessingError::Refused)?;
                task.checks.push(label);
                Ok(true)
            }
            _ => Ok(true),
        }
    }

    async fn persist_and_send(
        &self,
        task: &PreprocessingTask,
        step: Step<PoolEntry>,
    ) -> Result<Option<PoolEntry>, PreprocessingError> {
        let effects = match step.split() {
            Ready::Now(effects) => effects,
            Ready::AfterWrite(write, held) => {
                let append = Change::Append {
                    table: Table::Replay,
                    key: write.bytes().to_vec(),
                    body: task.pool.to_vec(),
                };
                self.state.commit_now(vec![append]).await.map_err(PreprocessingError::Refused)?;
                held.release(write.stored()).map_err(PreprocessingError::Protocol)?
            }
        };
        let Effects { send, output } = effects;
        self.send_messages(task, send)?;
        Ok(output)
    }

    /// Rechecks the pairs and sends while holding their guard.
    fn send_messages(
        &self,
        task: &PreprocessingTask,
        send: Vec<Outbound>,
    ) -> Result<(), PreprocessingError> {
        let guard = self.pairs.read();
        if !guard.are_live(&task.pairs) {
            return Err(PreprocessingError::PairsChanged);
        }
        let signers = signer_mask(&self.local.roster, &task.signers);
        for outbound in send {
            let Recipient::One(to) = outbound.to else {
                continue;
            };
            let message = RunMessage { pool: task.pool, signers, envelope: outbound.bytes.clone() };
            {
                let mut pools = self.pools.lock();
                if task.inbox.is_closed() || !pools.note_sent(&task.pool, outbound) {
                    return Err(PreprocessingError::PairsChanged);
                }
            }
            self.peers.send_to_peer(&to, &message.encode());
        }
        drop(guard);
        Ok(())
    }
}
