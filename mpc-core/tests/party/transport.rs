//! The Unix socket transport.

use std::io::ErrorKind;

use quorate_core::Transport as _;
use quorate_core::ecdsa::Payload;
use quorate_core::id::{Epoch, NodeId, Purpose};
use quorate_core::io::UnixTransport;
use quorate_core::party::{MAX_FRAME, Party};
use quorate_core::session::{Outbound, Recipient};

use super::cluster::{Cluster, KEY, now};

const WAIT_TIMEOUT_MS: u64 = 600_000;

#[test]
fn messages_arrive_in_order_and_within_bounds() {
    let disk = tempfile::tempdir().unwrap();
    let [one, two, absent] = [1, 2, 3].map(|byte| NodeId::from_bytes([byte; 32]));
    let bind = |node| UnixTransport::bind(disk.path().join("net"), node);
    drop(bind(two).unwrap());
    let (mut sender, mut receiver) = (bind(one).unwrap(), bind(two).unwrap());
    assert_eq!(bind(two).unwrap_err().kind(), ErrorKind::ResourceBusy);
    let mut send = |to, length| {
        let bytes = vec![7; length];
        now(sender.send(Outbound { to, bytes })).map_err(|error| error.kind())
    };
    assert_eq!(send(Recipient::One(absent), 1), Ok(()));
    assert_eq!(send(Recipient::One(two), MAX_FRAME + 1), Err(ErrorKind::InvalidInput));
    assert_eq!(send(Recipient::One(two), MAX_FRAME), Ok(()));
    assert_eq!(send(Recipient::Everyone, 0), Ok(()));
    for length in [MAX_FRAME, 0] {
        let message = now(receiver.receive(WAIT_TIMEOUT_MS)).unwrap().unwrap();
        assert_eq!((message.from, message.bytes.len()), (one, length));
    }
    assert_eq!(now(sender.receive(0)).unwrap(), None);
}

#[test]
fn parties_on_their_own_threads_generate_refresh_and_sign() {
    let (cluster, disk) = (Cluster::new(2), tempfile::tempdir().unwrap());
    let threads = [0, 1].map(|node| {
        let ((keys, store), roster) = (cluster.load(node), cluster.roster(&[0, 1]));
        let transport = UnixTransport::bind(disk.path().join("net"), cluster.id(node)).unwrap();
        // Moving the future to a thread shows that it is `Send`.
        let task = async move {
            let party = Party::open(keys.identity, store, transport).await?;
            let mut party = party.with_timeout_ms(WAIT_TIMEOUT_MS);
            party.generate(KEY, Purpose::Ecdsa, &roster, 2).await?;
            let signers: Vec<NodeId> = roster.nodes().collect();
            let (path, payload) = (Default::default(), Payload::Sha256(b"hello"));
            party.refresh(KEY, Epoch(1)).await?;
            party.sign_ecdsa(KEY, &signers, &path, &payload).await
        };
        std::thread::spawn(|| now(task).unwrap())
    });
    let [one, two] = threads.map(|thread| thread.join().unwrap());
    assert_eq!(one, two);
}
