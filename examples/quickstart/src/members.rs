//! Runs three members as threads. In production, each has a machine of its own.

use std::path::Path;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::{env, fs, panic, thread};

use quorate_core::id::PartyIndex;
use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::os_rng;
use quorate_core::party::{NodeKeys, Party};
use quorate_core::rand_core::Rng as _;
use quorate_core::roster::Roster;

use crate::Result;

pub(crate) type LocalParty = Party<FileStore, UnixTransport>;

/// Runs `program` at three new members, whose files are removed afterwards.
pub(crate) fn run_three(
    program: impl AsyncFn(&mut LocalParty, &Roster) -> Result + Sync,
) -> Result {
    let dir = env::temp_dir().join(format!("quorate-{:08x}", os_rng().next_u32()));
    fs::create_dir(&dir)?;
    let result = block_on(open_parties(&dir)).and_then(|(mut parties, roster)| {
        thread::scope(|scope| {
            let threads: Vec<_> = parties
                .iter_mut()
                .map(|party| scope.spawn(|| block_on(program(party, &roster))))
                .collect();
            threads.into_iter().try_for_each(|thread| {
                thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
            })
        })
    });
    fs::remove_dir_all(&dir)?;
    result
}

async fn open_parties(dir: &Path) -> Result<(Vec<LocalParty>, Roster)> {
    // ANCHOR: open
    let (mut parties, mut members) = (Vec::new(), Vec::new());
    for index in 1..=3 {
        let mut store = FileStore::open(dir.join(format!("member-{index}")))?;
        let keys = NodeKeys::load_or_generate(&mut store).await?;
        members.push(keys.member(PartyIndex::new(index)?));

        let node_id = keys.identity.public().node_id();
        let transport = UnixTransport::bind(dir.join("sockets"), node_id)?;
        parties.push(Party::open(keys.identity, store, transport).await?);
    }
    let roster = Roster::new(members)?;
    // ANCHOR_END: open
    Ok((parties, roster))
}

/// Runs a future without an async runtime. `FileStore` and `UnixTransport` block instead of
/// yielding, so the first poll completes it.
fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err("a future yielded; run it on an async runtime such as tokio".into()),
    }
}
