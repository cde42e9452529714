//! No turn outlives its connection: each role dies at every message and after every write.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use quorate_core::Zeroizing;
use quorate_core::io::FileStore;
use quorate_core::party::RecordStore;
use quorate_testkit::size::quick_or_full;
use tokio::time::Instant;

use super::cluster::{Cluster, ECDSA, ED25519, policy, settle};
use crate::node::shut_down;
use crate::{ErrorKind, Purpose, lock};

/// The number of writes that succeed before one fails, by store.
static WRITES_LEFT: Mutex<BTreeMap<PathBuf, usize>> = Mutex::new(BTreeMap::new());

/// The prefix of the records that cannot be opened for lack of descriptors, by store.
static SHORTAGES: Mutex<BTreeMap<PathBuf, &str>> = Mutex::new(BTreeMap::new());

pub(super) fn exhaust_descriptors(store: &Path, prefix: &'static str) {
    lock(&SHORTAGES).insert(store.to_owned(), prefix);
}

pub(super) fn free_descriptors(store: &Path) {
    lock(&SHORTAGES).remove(store);
}

/// A file store that can fail before it opens a file, or just after a write.
pub(crate) struct FaultyStore(FileStore, PathBuf);

impl FaultyStore {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        lock(&WRITES_LEFT).remove(path);
        Ok(Self(FileStore::open(path)?, path.to_owned()))
    }

    fn take_descriptor(&self, key: &str) -> io::Result<()> {
        const EMFILE: i32 = 24;
        match lock(&SHORTAGES).get(&self.1) {
            Some(prefix) if key.starts_with(prefix) => Err(io::Error::from_raw_os_error(EMFILE)),
            _ => Ok(()),
        }
    }

    fn count_write(&self) -> io::Result<()> {
        if let Some(left) = lock(&WRITES_LEFT).get_mut(&self.1) {
            *left = left.checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
        }
        Ok(())
    }
}

impl RecordStore for FaultyStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.take_descriptor(key)?;
        self.0.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.take_descriptor("")?;
        self.0.list(prefix).await
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.take_descriptor(key)?;
        let is_new = self.0.create(key, value).await?;
        self.count_write().map(|()| is_new)
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.take_descriptor(key)?;
        self.0.put(key, value).await?;
        self.count_write()
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.0.erase(key).await?;
        self.count_write()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Crash {
    AtMessage,
    AfterWrite,
}

/// Runs `operation` with a crash. Returns false if it ends before that point.
async fn crashes(
    cluster: &mut Cluster,
    victim: u16,
    crash: Crash,
    point: usize,
    operation: impl AsyncFn(&Cluster),
) -> bool {
    println!("member {victim}: {crash:?} {point}");
    let node = cluster.node(victim);
    if crash == Crash::AfterWrite {
        lock(&WRITES_LEFT).insert(cluster.path(victim), point);
    } else {
        let mut count = 0;
        cluster.filter(move |from, _, _| {
            count += usize::from(from == victim);
            let is_dead = from == victim && count > point;
            if is_dead {
                node.stop(shut_down());
            }
            !is_dead
        });
    }
    operation(cluster).await;
    settle().await;
    lock(&cluster.wire).filter = None;

    let Err(cause) = cluster.node(victim).check_running() else {
        assert!(point > 2, "the host must stop at the early points");
        return false;
    };
    assert_eq!(cause.kind() == ErrorKind::Store, crash == Crash::AfterWrite);
    cluster.stop(victim).await;
    true
}

/// The points of a sweep. The full size continues until the operation ends before the point.
fn points(crash: Crash) -> std::ops::Range<usize> {
    quick_or_full(if crash == Crash::AtMessage { 7..8 } else { 2..3 }, 0..usize::MAX)
}

fn cases(victims: &[u16]) -> impl Iterator<Item = (u16, Crash)> {
    victims.iter().flat_map(|victim| [(*victim, Crash::AtMessage), (*victim, Crash::AfterWrite)])
}

/// Crashes member 1 or 2 at the messages of `operation`, which writes nothing.
async fn assert_later_jobs_run_after_a_crash(operation: impl AsyncFn(&Cluster, u16)) {
    for victim in [1, 2] {
        for point in quick_or_full(2..3, 0..usize::MAX) {
            let mut cluster = Cluster::new().await;
            let started = Instant::now();
            let operation = async |cluster: &Cluster| operation(cluster, victim).await;
            if !crashes(&mut cluster, victim, Crash::AtMessage, point, operation).await {
                break;
            }

            // The restarted member repeats its job while its only peer goes on with the queue.
            cluster.restart(victim).await;
            cluster.stop(3).await;
            let peer = 3 - victim;
            let repeat = tokio::spawn(cluster.attempt(victim, peer, quick_or_full(ED25519, ECDSA)));
            for _ in 0..5 {
                cluster.sign(peer, ED25519).await.unwrap();
            }
            repeat.await.unwrap().unwrap();
            tokio::try_join!(cluster.catch_up(victim, peer), cluster.catch_up(peer, victim))
                .unwrap();
            assert!(started.elapsed() < Duration::from_secs(1), "nobody waited for a time limit");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn later_jobs_run_after_a_crash_in_a_signature() {
    let sign = async |cluster: &Cluster, victim| {
        if let Err(error) = cluster.sign(1, ECDSA).await {
            assert!(victim == 1 && error.may_be_signed(), "{error}");
        }
    };
    assert_later_jobs_run_after_a_crash(sign).await;
}

#[tokio::test(start_paused = true)]
async fn later_jobs_run_after_a_crash_in_a_catch_up() {
    let catch_up = async |cluster: &Cluster, _| drop(cluster.catch_up(1, 2).await);
    assert_later_jobs_run_after_a_crash(catch_up).await;
}

#[tokio::test(start_paused = true)]
async fn the_third_member_signs_after_a_crash_on_a_channel() {
    for point in 0..4 {
        let mut cluster = Cluster::new().await;
        let started = Instant::now();
        let node = cluster.node(2);
        let mut count = 0;
        cluster.filter(move |from, _, _| {
            count += usize::from(from == 2);
            if count > point {
                node.stop(shut_down());
            }
            from != 2 || count <= point
        });
        cluster.sign(1, ECDSA).await.unwrap();
        cluster.node(2).check_running().unwrap_err();

        lock(&cluster.wire).filter = None;
        cluster.restart(2).await;
        cluster.attempt(1, 2, ECDSA).await.unwrap();
        assert!(started.elapsed() < Duration::from_secs(1), "nobody waited for a time limit");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_cannot_count_its_start_does_not_start() {
    let mut cluster = Cluster::new().await;
    exhaust_descriptors(&cluster.path(1), "starts");
    let error = cluster.restart_with(1, policy(|_| true)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Store);
}

#[tokio::test(start_paused = true)]
async fn the_survivors_of_a_refresh_sign_and_replace_the_lost_member() {
    for (victim, crash) in cases(&[1, 2]) {
        for point in points(crash) {
            let mut cluster = Cluster::new().await;
            let refresh = async |cluster: &Cluster| drop(cluster.host(1).refresh(ED25519).await);
            if !crashes(&mut cluster, victim, crash, point, refresh).await {
                break;
            }
            cluster.sign(3, ED25519).await.unwrap();

            let cluster = cluster.with_new_member(victim).await;
            cluster.host(3).replace(ED25519).await.unwrap();
            cluster.sign(victim, ED25519).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_generation_can_be_repeated() {
    for (victim, crash) in cases(&[1, 2]) {
        for point in points(crash) {
            let mut cluster = Cluster::empty().start_all().await;
            let generate = async |cluster: &Cluster| {
                drop(cluster.host(1).generate(ED25519, Purpose::Ed25519).await);
            };
            if !crashes(&mut cluster, victim, crash, point, generate).await {
                break;
            }

            cluster.restart(victim).await;
            let key = async |index| cluster.host(index).generate(ED25519, Purpose::Ed25519).await;
            let (first, second, third) = tokio::try_join!(key(1), key(2), key(3)).unwrap();
            assert!(first == second && second == third);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_replacement_can_be_repeated() {
    for (victim, crash) in cases(quick_or_full(&[3], &[1, 2, 3])) {
        for point in points(crash) {
            let mut cluster = Cluster::new().await.with_new_member(3).await;
            let replace = async |cluster: &Cluster| drop(cluster.host(1).replace(ED25519).await);
            if !crashes(&mut cluster, victim, crash, point, replace).await {
                break;
            }

            cluster.restart(victim).await;
            cluster.host(1).replace(ED25519).await.unwrap();
            cluster.sign(3, ED25519).await.unwrap();
        }
    }
}

/// Stops a member in a batch of ceremonies, restarts it, and expects every pair to sign.
async fn assert_no_crash_loses_a_share(is_replacement: bool) {
    for (victim, crash) in cases(quick_or_full(&[3], &[1, 2, 3])) {
        let late = if crash == Crash::AtMessage { 40 } else { 7 };
        for point in quick_or_full(late..late + 1, 0..usize::MAX) {
            let (mut cluster, names) = Cluster::with_keys(3).await;
            let public_key =
                |cluster: &Cluster, name| cluster.host(2).key(name).unwrap().public_key();
            let public_keys: Vec<_> = names.iter().map(|name| public_key(&cluster, name)).collect();
            if is_replacement {
                cluster = cluster.with_new_member(3).await;
            }
            let batch = async |cluster: &Cluster| match is_replacement {
                true => drop(cluster.host(1).replace_all().await),
                false => drop(cluster.host(1).refresh_all().await),
            };
            if !crashes(&mut cluster, victim, crash, point, batch).await {
                break;
            }

            cluster.restart(victim).await;
            if is_replacement {
                cluster.host(2).replace_all().await.unwrap();
            }
            for (name, expected) in names.iter().zip(public_keys) {
                for (proposer, peer) in [(1, 2), (2, 3), (3, 1)] {
                    cluster.attempt(proposer, peer, name).await.unwrap();
                }
                assert_eq!(public_key(&cluster, name), expected);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_crash_in_a_batch_of_refreshes_loses_a_share() {
    assert_no_crash_loses_a_share(false).await;
}

#[tokio::test(start_paused = true)]
async fn no_crash_in_a_batch_of_replacements_loses_a_share() {
    assert_no_crash_loses_a_share(true).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_during_a_turn_stops_the_host() {
    let cluster = Cluster::new().await;
    let turn = cluster.node(1).turn(1).await.unwrap();
    let work = async move {
        let _turn = turn;
        panic!("a bug")
    };
    crate::blocking::<()>(work).await.unwrap_err();
    cluster.node(1).check_running().unwrap_err();
}
