//! Compares the processor time of an ECDSA signature: three hosts over loopback against two `Party`
//! values on Unix sockets. Both sides use files, and all their threads are in this process.
//!
//! The optional argument is the number of signatures in each of ten alternating batches. The
//! default is 30, or 1 under `cargo test`.
#![expect(clippy::print_stdout, reason = "the results are this program's output")]

use std::net::TcpListener;
use std::path::Path;
use std::{env, fs, thread};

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

async fn open_parties(folder: &Path) -> Result<(Vec<UnixParty>, Roster)> {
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
    Ok((parties, Roster::new(members)?))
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

#[tokio::main]
async fn main() -> Result {
    let default = if env::args().any(|argument| argument == "--bench") { 30 } else { 1 };
    let batch: u32 = env::args().find_map(|argument| argument.parse().ok()).unwrap_or(default);
    let folder = tempfile::tempdir()?;
    let item = Item::new(Scheme::EcdsaKeccak256, "m/0/7".parse()?, [2; 120]);

    let hosts = start_hosts(folder.path()).await?;
    let proposer = hosts.first().ok_or("no host")?;
    proposer.generate("key", Purpose::Ecdsa).await?;

    let (mut parties, roster) = open_parties(folder.path()).await?;
    on_each(&mut parties, async |party| {
        party.generate("key", Purpose::Ecdsa, &roster, 2).await?;
        Ok(())
    })?;
    parties.truncate(2);
    let signers: Vec<_> = parties.iter().map(Party::node_id).collect();

    let mut party_ms = 0.0;
    let mut committee_ms = 0.0;
    for _ in 0..BATCHES {
        let start = processor_ms()?;
        on_each(&mut parties, async |party| {
            for _ in 0..batch {
                party.sign_item("key", &signers, &item).await?;
            }
            Ok(())
        })?;
        let middle = processor_ms()?;
        for _ in 0..batch {
            proposer.sign("key", item.clone()).await?;
        }
        party_ms += middle - start;
        committee_ms += processor_ms()? - middle;
    }

    let count = f64::from(batch) * f64::from(BATCHES);
    let ratio = committee_ms / party_ms;
    println!("processor time of all members for one signature, mean of {count}");
    println!("Party on Unix sockets  {:.2} ms", party_ms / count);
    println!("Committee on loopback  {:.2} ms", committee_ms / count);
    println!("ratio                  {ratio:.2} (target: at most {MAX_RATIO})");
    Ok(())
}
