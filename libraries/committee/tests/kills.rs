//! Three processes sign a queue of jobs over TLS, while one at a time is killed and restarted.
#![cfg(test)]

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _, stdin};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use std::{env, fs, process, thread};

use k256::ecdsa::signature::Verifier as _;
use k256::ecdsa::{Signature, VerifyingKey};
use quorate_committee::{Batch, Committee, Error, Host, Item, Members, Purpose, Scheme, StoreKey};
use quorate_testkit::process::current_test;
use quorate_testkit::size::quick_or_full;

/// Makes this test run as the member with that address, which also names its store.
const ADDRESS: &str = "QUORATE_TEST_MEMBER";
const JOBS_PER_KILL: usize = 6;
/// One more than a round takes, so that a kill can fall between two rounds.
const BATCH_ITEMS: usize = 17;

struct Member(Child);

impl Member {
    fn start(folder: &Path, address: &str, reports: Sender<String>) -> Self {
        let mut command = current_test();
        command.current_dir(folder).env(ADDRESS, address);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                if let Some((_, report)) = line.split_once("report: ") {
                    let _ended = reports.send(report.to_owned());
                }
            }
        });
        Self(child)
    }

    fn submit(&mut self, job: usize) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{job}").unwrap();
    }

    fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

async fn open(path: impl AsRef<Path>) -> Host {
    let host = Host::open(path, StoreKey::take(&mut [7; 32])).await.unwrap();
    host.with_time_scale(30).with_batches()
}

/// Signs a job and verifies it with k256. Every fifth job is a batch.
async fn sign(committee: &Committee, key: &VerifyingKey, job: usize) -> Result<(), Error> {
    let item = |part| Item::new(Scheme::EcdsaSha256, "m".parse().unwrap(), format!("{job}.{part}"));
    let count = if job.is_multiple_of(5) { BATCH_ITEMS } else { 1 };
    let items: Vec<Item> = (0..count).map(item).collect();
    let signatures = match items.as_slice() {
        [item] => vec![committee.sign("key", item.clone()).await?],
        _ => committee.sign_batch("key", Batch::new(items.clone(), [])?).await?,
    };

    assert_eq!(signatures.len(), count);
    for (item, signed) in items.iter().zip(signatures) {
        key.verify(&item.preimage, &Signature::from_slice(&signed.to_bytes()).unwrap()).unwrap();
    }
    Ok(())
}

/// Reports the key, and then each job's number once it is signed.
async fn run_member(address: String) {
    let members = Members::read("members.txt").unwrap();
    let approve = async |_| Ok::<(), String>(());
    let committee = open(&address).await.start(&address, members, approve).await.unwrap();
    let key = committee.generate("key", Purpose::Ecdsa).await.unwrap().public_key();
    println!("report: {}", hex::encode(&key));

    let key = VerifyingKey::from_sec1_bytes(&key).unwrap();
    for job in stdin().lines().map_while(Result::ok) {
        let committee = committee.clone();
        tokio::spawn(async move {
            match sign(&committee, &key, job.parse().unwrap()).await {
                Ok(()) => println!("report: {job}"),
                Err(error) => println!("report: job {job} failed: {error}"),
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_job_of_a_live_proposer_is_signed() {
    if let Ok(address) = env::var(ADDRESS) {
        return run_member(address).await;
    }

    // On a loopback address of its own, no other test takes the port of a killed member.
    let [.., high, low] = process::id().to_be_bytes();
    let listeners = [(); 3].map(|()| TcpListener::bind((Ipv4Addr::new(127, 99, high, low), 0)));
    let addresses = listeners.map(|listener| listener.unwrap().local_addr().unwrap().to_string());
    let folder = tempfile::tempdir().unwrap();
    let mut text = String::new();
    for (address, index) in addresses.iter().zip(1..) {
        text += &format!("{index} {} {address}\n", open(folder.path().join(address)).await.card());
    }
    fs::write(folder.path().join("members.txt"), text).unwrap();

    let (sender, reports) = channel();
    let start = |member: usize| Member::start(folder.path(), &addresses[member], sender.clone());
    let next_report = || reports.recv_timeout(Duration::from_secs(240)).unwrap();
    let mut members = [0, 1, 2].map(start);
    let key = next_report();
    assert!(next_report() == key && next_report() == key);
    let next_signed = || -> usize {
        let report = std::iter::repeat_with(next_report).find(|report| *report != key).unwrap();
        report.parse().expect(&report)
    };

    let jobs = quick_or_full(18, 300);
    for round in 0..jobs / JOBS_PER_KILL {
        let mut unsigned: BTreeSet<usize> = (round * JOBS_PER_KILL..).take(JOBS_PER_KILL).collect();
        for job in &unsigned {
            members[job % 3].submit(*job);
        }
        unsigned.remove(&next_signed());
        thread::sleep(Duration::from_millis((round * 7 % 40).try_into().unwrap()));
        let victim = round % 3;
        members[victim].kill();

        // In every other round, the survivors must finish before the restart.
        while round % 2 == 0 && unsigned.iter().any(|job| job % 3 != victim) {
            unsigned.remove(&next_signed());
        }
        members[victim] = start(victim);
        for job in unsigned.iter().filter(|job| *job % 3 == victim) {
            members[victim].submit(*job);
        }
        while !unsigned.is_empty() {
            unsigned.remove(&next_signed());
        }
    }
    println!("{jobs} jobs signed, with {} kills", jobs / JOBS_PER_KILL);
}
