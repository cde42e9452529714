//! Compares the processor time of an ECDSA signature: three hosts over loopback against two `Party`
//! values on Unix sockets. Both sides use files, and all their threads are in this process.
//!
//! The optional argument is the number of signatures in each of ten alternating batches. The
//! default is 30, or 1 under `cargo test`.
//!
//! The repository's `benches/committee.py` also builds this program against a release. It uses only
//! the crate's own dependencies for that reason, and has two more modes:
//!
//! * `host FOLDER SCALE` is one member, which takes commands on standard input.
//! * `party FOLDER PURPOSE COUNT` prints the processor time of one signature of `Party`, in ms.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

#[path = "overhead/member.rs"]
mod member;

use std::net::TcpListener;
use std::path::Path;
use std::{env, fs, process, thread};

use quorate_committee::{Committee, Host, Item, Purpose, Scheme, StoreKey};
use quorate_core::id::PartyIndex;
use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::{NodeKeys, Party};
use quorate_core::roster::Roster;
use tokio::runtime::Handle;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type UnixParty = Party<FileStore, UnixTransport>;

const BATCHES: u32 = 10;
const MAX_RATIO: f64 = 1.3;

/// The user and system time of this process. Linux counts it in ticks of 10 ms.
fn processor_ms() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit_once(')').ok_or("unknown format")?.1.split_whitespace();
    fields.skip(11).take(2).map(|ticks| Ok(ticks.parse::<f64>()? * 10.0)).sum()
}

async fn start_hosts(folder: &Path) -> Result<Vec<Committee>> {
    let mut hosts = Vec::new();
    let mut members = String::new();
    for index in 1..=3 {
        let path = folder.join(format!("host-{index}"));
        let host = Host::open(path, StoreKey::take(&mut [7; 32])).await?.with_time_scale(10);
        let reserved = TcpListener::bind("127.0.0.1:0")?;
        members.push_str(&format!("{index} {} {}\n", host.card(), reserved.local_addr()?));
        hosts.push((host, reserved));
    }

    let mut committees = Vec::new();
    for (host, reserved) in hosts {
        let address = reserved.local_addr()?;
        drop(reserved);
        let approve = async |_| Ok::<(), String>(());
        committees.push(host.start(address, members.parse()?, approve).await?);
    }
    Ok(committees)
}

fn parse_purpose(name: &str) -> Result<Purpose> {
    Ok(Purpose::parse(name).ok_or("unknown purpose; pass ecdsa, ed25519 or bip340")?)
}

/// An item of about a payment's size. Items with different numbers differ.
fn item(purpose: Purpose, number: u64) -> Result<Item> {
    let scheme = match purpose {
        Purpose::Ed25519 => Scheme::Ed25519,
        Purpose::Bip340 => Scheme::TaprootScriptPath,
        Purpose::Ecdsa | Purpose::EcdsaRaw => Scheme::EcdsaDoubleSha256,
    };
    Ok(Item::new(scheme, "m/0/7".parse()?, number.to_be_bytes().repeat(23)))
}

/// Generates a 2-of-3 key, and returns two of its holders.
async fn open_signers(folder: &Path, purpose: Purpose) -> Result<Vec<UnixParty>> {
    let mut parties = Vec::new();
    let mut members = Vec::new();
    for index in 1..=3 {
        let mut store = FileStore::open(folder.join(format!("party-{index}")))?;
        let keys = NodeKeys::load_or_generate(&mut store).await?;
        members.push(keys.member(PartyIndex::new(index)?));
        let node = keys.identity.public().node_id();
        let transport = UnixTransport::bind(folder.join("sockets"), node)?;
        parties.push(Party::open(keys.identity, store, transport).await?);
    }

    let roster = Roster::new(members)?;
    on_each(&mut parties, async |party| {
        party.generate("key", purpose, &roster, 2).await?;
        Ok(())
    })?;
    parties.truncate(2);
    Ok(parties)
}

fn on_each(
    parties: &mut [UnixParty],
    call: impl AsyncFn(&mut UnixParty) -> Result + Sync,
) -> Result {
    let runtime = Handle::current();
    thread::scope(|scope| {
        let threads = parties.iter_mut().map(|party| scope.spawn(|| runtime.block_on(call(party))));
        let threads: Vec<_> = threads.collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a party panicked")?)
    })
}

/// Returns the processor time of `count` signatures.
fn party_ms(parties: &mut [UnixParty], item: &Item, count: u32) -> Result<f64> {
    let signers: Vec<_> = parties.iter().map(Party::node_id).collect();
    let start = processor_ms()?;
    on_each(parties, async |party| {
        for _ in 0..count {
            party.sign_item("key", &signers, item).await?;
        }
        Ok(())
    })?;
    Ok(processor_ms()? - start)
}

async fn measure_party(folder: &Path, purpose: Purpose, count: u32) -> Result {
    let mut parties = open_signers(folder, purpose).await?;
    let total_ms = party_ms(&mut parties, &item(purpose, 0)?, count)?;
    println!("{}", total_ms / f64::from(count));
    Ok(())
}

async fn compare(folder: &Path, batch: u32) -> Result {
    let item = item(Purpose::Ecdsa, 0)?;
    let hosts = start_hosts(folder).await?;
    let proposer = hosts.first().ok_or("no host")?;
    proposer.generate("key", Purpose::Ecdsa).await?;
    let mut parties = open_signers(folder, Purpose::Ecdsa).await?;

    let mut parties_ms = 0.0;
    let mut committee_ms = 0.0;
    for _ in 0..BATCHES {
        parties_ms += party_ms(&mut parties, &item, batch)?;
        let start = processor_ms()?;
        for _ in 0..batch {
            proposer.sign("key", item.clone()).await?;
        }
        committee_ms += processor_ms()? - start;
    }
    for host in hosts {
        host.shutdown().await;
    }

    let count = f64::from(batch) * f64::from(BATCHES);
    let ratio = committee_ms / parties_ms;
    println!("processor time of all members for one signature, mean of {count}");
    println!("Party on Unix sockets  {:.2} ms", parties_ms / count);
    println!("Committee on loopback  {:.2} ms", committee_ms / count);
    println!("ratio                  {ratio:.2} (target: at most {MAX_RATIO})");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match *arguments.as_slice() {
        ["host", folder, scale] => member::run(folder, scale.parse()?).await,
        ["party", folder, purpose, count] => {
            measure_party(Path::new(folder), parse_purpose(purpose)?, count.parse()?).await
        }
        _ => {
            let default = if arguments.contains(&"--bench") { 30 } else { 1 };
            let batch = arguments.iter().find_map(|argument| argument.parse().ok());
            let folder = env::temp_dir().join(format!("quorate-overhead-{}", process::id()));
            fs::create_dir(&folder)?;
            let result = compare(&folder, batch.unwrap_or(default)).await;
            fs::remove_dir_all(folder)?;
            result
        }
    }
}
