//! The task of one run of preprocessing: write before check, look at the pairs before every message.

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

use super::super::checks::{Check, check_label};
use super::{Run, RunMessage, mask};
use crate::engine::Engine;
use crate::failure::Refusal;
use crate::seal::Label;
use crate::store::{Change, StoreError, Table};

/// Both rounds together may take this long, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
/// How often a run looks at its deadline.
const TICK: Duration = Duration::from_millis(500);
/// Messages that wait for a run's task.
const INBOX: usize = 256;

/// How a run ends early.
enum End {
    Protocol(Error),
    Refused(Refusal),
    /// A pair is not what it was when the run started: nothing is said any more.
    PairsChanged,
}

/// A run as its task sees it.
struct Task {
    pool: [u8; 32],
    signers: BTreeSet<NodeId>,
    pairs: BTreeMap<NodeId, PairId>,
    session: Preprocessing,
    inbox: mpsc::Receiver<Inbound>,
    /// First messages of round 1, by peer: needed to repeat the check of the second.
    commits: BTreeMap<NodeId, Vec<u8>>,
    /// Checks that are written down.
    checks: Vec<Label>,
    /// Over all messages that have come.
    heard: Sha256,
}

impl Engine {
    /// Starts a run, or joins the one of that name.
    pub(super) fn start_run(&self, signers: &BTreeSet<NodeId>, pool: [u8; 32], own: bool) {
        let who = &self.0.who;
        let mut records = BTreeMap::new();
        {
            let pairs = self.pairs();
            for peer in signers.iter().filter(|node| **node != who.node) {
                let Some(live) = pairs.live(peer) else { return };
                records.insert(*peer, Arc::clone(live));
            }
            if !self.apart(&pairs, &self.pools(), signers).is_empty() {
                return;
            }
        }
        let names = records.iter().map(|(peer, record)| (*peer, record.name())).collect();
        let (sender, inbox) = mpsc::channel(INBOX);
        {
            let mut pools = self.pools();
            if pools.runs.contains_key(&pool) {
                return;
            }
            let early = core::mem::take(&mut pools.early);
            let (mine, rest) = early.into_iter().partition(|(_, held)| held.pool == pool);
            pools.early = rest;
            let mine: std::collections::VecDeque<(NodeId, RunMessage)> = mine;
            for (from, message) in mine {
                let _ = sender.try_send(Inbound { from, bytes: message.envelope });
            }
            let run = Run { signers: signers.clone(), own, inbox: sender, said: Vec::new() };
            pools.runs.insert(pool, run);
        }
        let setup = Setup {
            roster: who.roster.clone(),
            me: who.node,
            signers: signers.clone(),
            pool_id: PoolId::from_bytes(pool),
            pairs: records,
        };
        let engine = self.clone();
        tokio::spawn(async move {
            if let Err(end) = engine.preprocess(setup, pool, names, inbox).await {
                tracing::warn!(reason = %end, "a run of preprocessing ended without an entry");
            }
            engine.pools().runs.retain(|name, run| *name != pool || !run.inbox.is_closed());
            engine.announce_pools();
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
        let (now_ms, mut coins) = {
            let mut state = self.state();
            let now_ms = self.read_clocks(&mut state)?.boot_ms;
            let set = mask(&self.0.who.roster, &signers).to_be_bytes();
            (now_ms, self.coins(&mut state, &[b"run", &pool, &set])?)
        };
        let identity = Arc::clone(&self.0.who.identity);
        let started = Preprocessing::start(setup, identity, &mut coins, now_ms, TIMEOUT_MS);
        drop(coins);
        let (session, step) = started.map_err(Refusal::internal)?;
        let mut task = Task {
            pool,
            signers,
            pairs,
            session,
            inbox,
            commits: BTreeMap::new(),
            checks: Vec::new(),
            heard: Sha256::new(),
        };
        let outcome = self.converse(&mut task, step).await;
        let erase: Vec<Change> =
            task.checks.iter().map(|label| Change::Erase { label: *label }).collect();
        let name = *task.session.first_name().as_bytes();
        match outcome {
            Ok(entry) => {
                self.write_later(erase).await;
                let at_ms = self.boot_ms()?;
                // Under the guard: a pair that was poisoned, or a run that was taken away meanwhile, leaves no entry behind. The inbox tells, and
                // not the name: a peer can have begun another run under it.
                let guard = self.pairs();
                let mut pools = self.pools();
                if guard.are_live(&task.pairs) && !task.inbox.is_closed() {
                    pools.keep(entry, at_ms);
                }
                drop(pools);
                drop(guard);
                Ok(())
            }
            Err(End::Protocol(error)) => {
                Err(self.judge_failure(&error, name, &task.pairs, erase).await)
            }
            Err(End::Refused(refusal)) => {
                self.write_later(erase).await;
                Err(refusal)
            }
            Err(End::PairsChanged) => {
                self.write_later(erase).await;
                Err(Refusal::stale("a pair has changed during the run"))
            }
        }
    }

    async fn converse(&self, task: &mut Task, first: Step<PoolEntry>) -> Result<PoolEntry, End> {
        if let Some(entry) = self.carry(task, first).await? {
            return Ok(entry);
        }
        let mut ticks = tokio::time::interval(TICK);
        loop {
            let input = tokio::select! {
                input = task.inbox.recv() => match input {
                    Some(input) => Some(input),
                    // Somebody took the run away: a pair is poisoned, or a peer has started anew.
                    None => return Err(End::PairsChanged),
                },
                _ = ticks.tick() => None,
            };
            let now_ms = self.boot_ms().map_err(End::Refused)?;
            let step = match input {
                Some(input) => {
                    if !self.write_check(task, &input).await? {
                        continue;
                    }
                    self.bind(task).await.map_err(End::Refused)?;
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
                Err(error) => return Err(End::Protocol(error)),
            };
            if let Some(entry) = self.carry(task, step).await? {
                return Ok(entry);
            }
        }
    }

    /// Binds what a run does next to all that it has heard: a copy of this memory may hear something else.
    async fn bind(&self, task: &mut Task) -> Result<(), Refusal> {
        let heard = task.heard.clone().finalize();
        let about = [b"heard".as_slice(), &task.pool, &heard];
        let (mut coins, asked) = {
            let mut state = self.state();
            self.read_clocks(&mut state)?;
            (self.coins(&mut state, &about)?, self.ask_if_needed(&mut state, &about)?)
        };
        task.session.redraw(&mut coins);
        self.confirmed(asked).await?;
        if task.inbox.is_closed() {
            return Err(Refusal::stale("the run was dropped meanwhile"));
        }
        Ok(())
    }

    /// Writes down what is about to be checked, so that a crash in the middle of the check is no way around the ban. False for
    /// a message that nothing can be done with.
    async fn write_check(&self, task: &mut Task, input: &Inbound) -> Result<bool, End> {
        let roster = &self.0.who.roster;
        let Ok(envelope) = Envelope::open(roster, &input.bytes) else {
            return Ok(false);
        };
        // A genuine message of another session, or for another node, must not take the place of the one that is checked.
        let place = envelope.header();
        let to = match place.kind {
            Message::EcdsaExtend => Some(To::One(self.0.who.node)),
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
                    // Its sender says both in order; without the first the check could not be repeated.
                    return Ok(false);
                };
                let label = check_label(task.session.first_name(), index);
                if task.checks.contains(&label) {
                    return Ok(true);
                }
                let check = Check {
                    session: *task.session.first_name().as_bytes(),
                    peer: input.from,
                    pair: *pair.as_bytes(),
                    signers: task.signers.clone(),
                    commit: commit.clone(),
                    extend: input.bytes.clone(),
                };
                let record = self.0.vault.seal(&label, &check.encode());
                let record =
                    record.map_err(|error| End::Refused(StoreError::from(error).into()))?;
                self.commit_now(vec![Change::Seal { label, record }])
                    .await
                    .map_err(End::Refused)?;
                task.checks.push(label);
                Ok(true)
            }
            _ => Ok(true),
        }
    }

    async fn carry(&self, task: &Task, step: Step<PoolEntry>) -> Result<Option<PoolEntry>, End> {
        let effects = match step.split() {
            Ready::Now(effects) => effects,
            Ready::AfterWrite(write, held) => {
                let append = Change::Append {
                    table: Table::Replay,
                    key: write.bytes().to_vec(),
                    body: task.pool.to_vec(),
                };
                self.commit_now(vec![append]).await.map_err(End::Refused)?;
                held.release(write.stored()).map_err(End::Protocol)?
            }
        };
        let Effects { send, output } = effects;
        self.say_in_run(task, send)?;
        Ok(output)
    }

    /// Sends under the guard, after another look at the pairs.
    fn say_in_run(&self, task: &Task, send: Vec<Outbound>) -> Result<(), End> {
        let guard = self.pairs();
        if !guard.are_live(&task.pairs) {
            return Err(End::PairsChanged);
        }
        let signers = mask(&self.0.who.roster, &task.signers);
        for outbound in send {
            let Recipient::One(to) = outbound.to else {
                continue;
            };
            let message = RunMessage { pool: task.pool, signers, envelope: outbound.bytes.clone() };
            {
                let mut pools = self.pools();
                let run = pools.runs.get_mut(&task.pool).filter(|_| !task.inbox.is_closed());
                let run = run.ok_or(End::PairsChanged)?;
                run.said.push(outbound);
            }
            self.tell_node(&to, &message.encode());
        }
        drop(guard);
        Ok(())
    }
}
