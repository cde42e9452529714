//! Three nodes generate a key, each in a task of its own with its own channels and its own folder.
//!
//! `cargo run -p quorate-core --example three_nodes`
#![expect(clippy::print_stdout, reason = "an example prints its results")]

#[path = "support/node.rs"]
mod node;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_core::dkg::{DkgOutput, KeyGeneration, Setup};
use quorate_core::id::{Attempt, NodeId, Params, PartyIndex, Purpose, RequestId};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::io::FileStore;
use quorate_core::rand_core::Rng as _;
use quorate_core::roster::{Member, Roster};
use quorate_core::{DriveError, Transport as _, drive, os_rng};

use self::node::Channels;

type Failure = Box<dyn std::error::Error>;
type End = Result<DkgOutput, DriveError<Infallible, io::Error>>;

/// Runs a 2-of-3 key generation and returns each node's result.
async fn generate(stores: [FileStore; 3], round_ms: u64) -> Result<Vec<(NodeId, End)>, Failure> {
    let rng = &mut os_rng();
    let (mut members, mut nodes) = (Vec::new(), Vec::new());
    for (index, store) in (1..=3).zip(stores) {
        let identity = Arc::new(IdentityKey::generate(rng));
        members.push(Member {
            index: PartyIndex::new(index)?,
            identity: identity.public(),
            exchange: ExchangeKey::generate(rng).public(),
        });
        nodes.push((identity, store));
    }
    let network = Channels::among(members.iter().map(|member| member.identity.node_id()));
    // The parameters that all three nodes agree on beforehand.
    let (roster, mut request) = (Roster::new(members)?, [0; 32]);
    rng.fill_bytes(&mut request);

    let mut tasks = Vec::new();
    for ((identity, mut store), mut channels) in nodes.into_iter().zip(network) {
        let me = identity.public().node_id();
        let setup = Setup {
            roster: roster.clone(),
            me,
            purpose: Purpose::Ed25519,
            params: Params::new(2, 3)?,
            request_id: RequestId::from_bytes(request),
            attempt: Attempt(0),
            pairs: BTreeMap::new(),
        };
        let session = KeyGeneration::start(setup, identity, rng, channels.now_ms(), round_ms)?;
        tasks.push(tokio::spawn(
            async move { (me, drive(session, &mut channels, &mut store).await) },
        ));
    }
    let mut ends = Vec::new();
    for task in tasks {
        ends.push(task.await?);
    }
    Ok(ends)
}

fn open_stores(parent: &Path) -> io::Result<[FileStore; 3]> {
    let open = |name| FileStore::open(parent.join(name));
    Ok([open("1")?, open("2")?, open("3")?])
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let disk = tempfile::tempdir()?;
    for (_, end) in generate(open_stores(disk.path())?, 60_000).await? {
        let share = end?.share;
        let key = hex::encode(share.public().public_key());
        println!("node {} holds a share of {key}", share.index().get());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_core::party::RecordStore as _;
    use quorate_core::session::Write;

    use super::*;

    #[tokio::test]
    async fn all_nodes_get_one_key_and_store_session_id_share_and_certificate() {
        let disk = tempfile::tempdir().unwrap();
        let stores = open_stores(disk.path()).unwrap();
        let ends = generate(stores, 120_000).await.unwrap();
        let public = |at: usize| ends[at].1.as_ref().unwrap().share.public();
        for (at, mut store) in open_stores(disk.path()).unwrap().into_iter().enumerate() {
            assert_eq!(public(at), public(0));
            let keys = store.list("").await.unwrap();
            assert_eq!(keys.len(), 3);
            assert!(keys.contains(&Write::share_key(public(0).sharing())));
        }
    }

    #[tokio::test]
    async fn a_node_that_cannot_store_sends_nothing_and_is_listed_as_missing() {
        let disk = tempfile::tempdir().unwrap();
        let stores = open_stores(disk.path()).unwrap();
        std::fs::remove_dir_all(disk.path().join("3")).unwrap();
        let ends = generate(stores, 300).await.unwrap();
        assert!(matches!(ends[2].1, Err(DriveError::Store(_))));
        for (_, end) in &ends[..2] {
            let Err(DriveError::Protocol(quorate_core::Error::TimedOut { missing })) = end else {
                panic!("{end:?}")
            };
            assert!(missing.contains(&ends[2].0));
        }
    }
}
