//! Once an extension check has failed, no later check under that pair setup gives a result.

use std::assert_matches;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::ecdsa::preprocess::recheck;
use quorate_core::ecdsa::{PoolEntry, Preprocessing, Setup};
use quorate_core::id::{PoolId, Purpose};
use quorate_core::party::shared::{FencedStore, RecordChange, SharedStore, StaleHandle};
use quorate_core::party::{Party, PartyError, RecordStore as _};
use quorate_core::session::{Effects, Inbound, Ready, Session as _, Step};
use quorate_core::testing::{Signers, rng};
use quorate_core::{DriveError, Error, Fault, Misuse, drive};

use super::channel::loopback::MemoryStore;
use super::cluster::{Cluster, KEY, envelope_of, now, sign};
use super::poison::cheat;

/// A byte of an extension message's hash of rows. Changing it fails the check for every `delta`.
const ROW_HASH: usize = 14_415;

/// A node whose runs all share one pair record, and its peer.
struct Victim {
    signers: Signers,
    setup: Setup,
}

/// A run that has the peer's commitment, and has yet to check its extension message.
struct PendingRun {
    session: Preprocessing,
    commit: Vec<u8>,
    extend: Inbound,
}

impl PendingRun {
    fn check(mut self) -> Result<Effects<PoolEntry>, Error> {
        self.session.handle(self.extend, 0).map(release)
    }
}

impl Victim {
    fn new() -> Self {
        let signers = Signers::deal(Purpose::Ecdsa, 2, 2, 1);
        let (set, me) = (signers.set(&[1, 2]), signers.committee.node(1));
        Self { setup: signers.setup(&set, me, PoolId::from_bytes([0; 32])), signers }
    }

    fn start(&self, setup: &Setup, run: u8) -> (Preprocessing, Step<PoolEntry>) {
        let identity = Arc::clone(self.signers.committee.identity_of(&setup.me));
        let setup = Setup { pool_id: PoolId::from_bytes([run; 32]), ..setup.clone() };
        Preprocessing::start(setup, identity, &mut rng(1), 0, u64::MAX).unwrap()
    }

    fn pending_run(&self, run: u8, is_valid: bool) -> PendingRun {
        let from = self.signers.committee.node(2);
        let peer = self.signers.setup(&self.setup.signers, from, self.setup.pool_id);
        let [commit, extend] = release(self.start(&peer, run).1).send.try_into().unwrap();
        let change = |_: &mut _, body: &mut Vec<u8>| body[ROW_HASH] ^= u8::from(!is_valid);
        let bytes = self.signers.committee.reseal(&extend.bytes, change);

        let mut session = self.start(&self.setup, run).0;
        drop(session.handle(Inbound { from, bytes: commit.bytes.clone() }, 0).unwrap());
        PendingRun { session, commit: commit.bytes, extend: Inbound { from, bytes } }
    }

    fn recheck(&self, run: &PendingRun) -> Result<(), Error> {
        let Setup { roster, me, signers, pairs, .. } = &self.setup;
        recheck(roster, me, &pairs[&run.extend.from], signers, &run.commit, &run.extend.bytes)
    }
}

fn release(step: Step<PoolEntry>) -> Effects<PoolEntry> {
    match step.split() {
        Ready::Now(effects) => effects,
        Ready::AfterWrite(write, held) => held.release(write.stored()).unwrap(),
    }
}

fn is_failed_check<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Aborted(abort)) if abort.fault == Fault::ExtensionCheck)
}

#[test]
fn open_runs_end_alike_after_a_failed_check_whether_or_not_theirs_would_pass() {
    let victim = Victim::new();
    let [first, failing, valid, invalid] = [(1, true), (2, false), (3, true), (4, false)]
        .map(|(run, is_valid)| victim.pending_run(run, is_valid));

    assert_eq!(first.check().unwrap().send.len(), 1);
    assert!(is_failed_check(&failing.check()));
    let [valid, invalid] = [valid, invalid].map(|run| run.check().map(|it| it.send.len()));
    assert_matches!(valid, Err(Error::Misuse(Misuse::InvalidSigners(_))));
    assert_eq!(valid, invalid);
}

#[test]
fn a_failed_recheck_ends_open_runs_and_later_rechecks() {
    let victim = Victim::new();
    let [valid, invalid] = [victim.pending_run(1, true), victim.pending_run(2, false)];

    victim.recheck(&valid).unwrap();
    assert!(is_failed_check(&victim.recheck(&invalid)));
    assert!(is_failed_check(&victim.recheck(&valid)));
    assert_matches!(valid.check(), Err(Error::Misuse(_)));
}

#[test]
fn of_many_threads_with_invalid_messages_one_reports_a_failed_check() {
    let victim = Victim::new();
    let runs = [1, 2, 3, 4, 5, 6, 7, 8].map(|run| victim.pending_run(run, false));
    let results = std::thread::scope(|scope| {
        runs.map(|run| scope.spawn(|| is_failed_check(&run.check()))).map(|it| it.join().unwrap())
    });
    assert_eq!(results.into_iter().filter(|has_failed| *has_failed).count(), 1);
}

#[test]
fn drive_sends_nothing_after_a_check_of_another_run_has_failed() {
    let (victim, cluster) = (Victim::new(), Cluster::new(1));
    let mut failing = Some(victim.pending_run(1, false));
    cluster.network.borrow_mut().tamper = Some(Box::new(move |_, _| {
        assert!(failing.take().is_none_or(|run| is_failed_check(&run.check())));
    }));

    let run = async |node| {
        let started = victim.start(&victim.setup, 2);
        drive(started, &mut cluster.channel(node), &mut cluster.load(node).1).await.map(drop)
    };
    let result = cluster.run(&[0], run).remove(0);
    assert_eq!(cluster.network.borrow().sent.len(), 1);
    assert_matches!(result, Err(DriveError::Protocol(Error::Misuse(_))));
}

impl SharedStore for MemoryStore {
    async fn compare_and_swap(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        changes: &[RecordChange<'_>],
    ) -> io::Result<bool> {
        let mut disk = self.disk.borrow_mut();
        if disk.get(key).map(Vec::as_slice) != expected {
            return Ok(false);
        }
        for (key, value) in changes {
            match value {
                Some(value) => disk.insert((*key).to_owned(), value.to_vec()),
                None => disk.remove(*key),
            };
        }
        Ok(true)
    }
}

fn copy_to_memory(cluster: &Cluster, node: usize) -> MemoryStore {
    let (mut files, mut memory) = (cluster.load(node).1, MemoryStore::default());
    for key in now(files.list("")).unwrap() {
        now(memory.put(&key, &now(files.get(&key)).unwrap().unwrap())).unwrap();
    }
    memory
}

/// A party runs one operation at a time, so only handles on a shared store can overlap. Each stores
/// a message before it checks it, and that write fails once another handle has written.
#[test]
fn a_party_answers_no_check_after_another_handle_has_failed_one() {
    let (hostile, key) = Cluster::two_of_two(Purpose::Ecdsa);
    let mut honest = Cluster::new(2);
    honest.keys = vec![hostile.load(0).0, hostile.load(1).0];
    cheat(&hostile, "SIG/P1P", ROW_HASH);

    let (shared, hostile) = (copy_to_memory(&hostile, 0), Rc::new(hostile));
    let source = Rc::clone(&hostile);
    let sign_on = move |cluster: &Cluster| {
        let stores = [shared.clone(), copy_to_memory(&source, 1)];
        let task = async |node: usize| {
            let store = FencedStore::open(stores[node].clone()).await?;
            let identity = source.load(node).0.identity;
            let mut party = Party::open(identity, store, cluster.channel(node)).await?;
            sign(&mut party, KEY, &key, &source.ids(&[0, 1])).await
        };
        cluster.run(&[0, 1], task).remove(0)
    };

    // The second handle's check fails while the first waits for the peer's valid message.
    let (me, second_handle) = (hostile.id(0), sign_on.clone());
    honest.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
        if from == me && envelope_of(frame, "SIG/P1P").is_some() {
            let Err(PartyError::Protocol(error)) = second_handle(&hostile) else { panic!() };
            assert!(is_failed_check::<()>(&Err(error)));
        }
    }));
    let result = sign_on(&honest);
    assert_matches!(result, Err(PartyError::Store(error)) if StaleHandle::is_cause_of(&error));
    assert!(honest.sent(0, "SIG/P2").is_empty());
}

#[test]
fn handles_on_a_shared_store_get_different_starts_and_stay_current() {
    let (cluster, _) = Cluster::two_of_two(Purpose::Ed25519);
    let shared = copy_to_memory(&cluster, 0);
    let mut handles = [(); 2].map(|()| {
        let store = now(FencedStore::open(shared.clone())).unwrap();
        now(Party::open(cluster.load(0).0.identity, store, cluster.channel(0))).unwrap()
    });

    for handle in &mut handles {
        now(handle.start_counter()).unwrap();
    }
    for handle in &mut handles {
        now(handle.pair_signer(KEY)).unwrap();
    }
    assert_eq!(shared.disk.borrow()["starts"], [1, 0, 0, 0, 0, 0, 0, 0, 2]);
}
