//! Two copies of one signer's memory (specification, 9.7). Equal seeds model the same VM snapshot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::ecdsa::{Payload, PoolEntry, Preprocessing};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, PoolId, Purpose};
use quorate_core::session::{Inbound, Ready, Recipient, Session as _};
use quorate_core::testing::{Signers, rng};

/// A run that always starts identically and redraws from `later` before each message. Returns its
/// entries and its round 2 messages.
fn resumed(signers: &Signers, later: u64) -> (BTreeMap<NodeId, PoolEntry>, Vec<Vec<u8>>) {
    let (set, image, later) = (signers.set(&[1, 2, 3]), &mut rng(0), &mut rng(later));
    let (mut runs, mut letters) = (BTreeMap::new(), VecDeque::new());
    for node in &set {
        let setup = signers.setup(&set, *node, PoolId::from_bytes([1; 32]));
        let identity = Arc::clone(signers.committee.identity_of(node));
        let (run, step) = Preprocessing::start(setup, identity, image, 0, 1).unwrap();
        let Ready::AfterWrite(write, held) = step.split() else { panic!("a write is due") };
        let sent = held.release(write.stored()).unwrap().send;
        letters.extend(sent.into_iter().map(|said| (*node, said)));
        runs.insert(*node, run);
    }
    let (mut entries, mut second) = (BTreeMap::new(), Vec::new());
    while let Some((from, said)) = letters.pop_front() {
        let (Recipient::One(to), bytes) = (said.to, said.bytes) else {
            panic!("a message without a single recipient")
        };
        let run = runs.get_mut(&to).unwrap();
        run.redraw(later);
        let Ready::Now(effects) = run.handle(Inbound { from, bytes }, 0).unwrap().split() else {
            panic!("no write is due")
        };
        entries.extend(effects.output.map(|entry| (to, entry)));
        second.extend(effects.send.iter().map(|said| said.bytes.clone()));
        letters.extend(effects.send.into_iter().map(|said| (to, said)));
    }
    (entries, second)
}

#[test]
fn a79_copies_that_redraw_share_their_nonce_and_no_multiplication() {
    let signers = Signers::deal(Purpose::Ecdsa, 3, 3, 7);
    let (set, path) = (signers.set(&[1, 2, 3]), DerivationPath::default());
    let request = signers.request(&set, &path, &Payload::Sha256(b"m"));
    let [(one, first), (other, second)] = [1, 2].map(|later| resumed(&signers, later));
    assert_eq!(first.len(), 6);
    assert!(first.iter().all(|message| !second.contains(message)));
    assert_eq!(signers.sign(one, &request), signers.sign(other, &request));
}
