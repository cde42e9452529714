//! Witnesses and proofs.

use std::assert_matches;

use audit::{Checkpoint, Cosignature, CosigningRefusal, Error, Invalid, Offer, Proof, Witness};

use super::*;

/// Runs one cosigning round through the text formats.
pub(super) fn ask(log: &Log, witness: &Witness) -> Result<Cosignature, CosigningRefusal> {
    let offer = |held: Option<&Checkpoint>| {
        let offer = log.offer(&log.checkpoint(), held).unwrap();
        witness.cosign(&offer.to_string().parse().unwrap(), &trust(), 5000)
    };
    let cosignature = match offer(None) {
        Err(CosigningRefusal::Stale { held }) => offer(held.as_deref()),
        other => other,
    }?;
    log.cosigned(&cosignature.to_string().parse()?, &trust())?;
    Ok(cosignature)
}

pub(super) fn witness(node: u8) -> (TempDir, Log, Witness) {
    let (dir, log) = fresh(node);
    let witness = Witness::open(&log).unwrap();
    (dir, log, witness)
}

async fn events(log: &Log) -> Vec<String> {
    log.flush().await.unwrap();
    let reader = log.reader().unwrap();
    let event = |record: audit::IndexedEntry| record.entry.text("event").unwrap().to_owned();
    reader.entries(0).map(Result::unwrap).map(event).collect()
}

#[tokio::test]
async fn a_proof_has_as_many_cosignatures_as_cover_its_entry() {
    let (dir, log) = fresh(0);
    let nodes = [1, 2, 3].map(witness);
    fill(&log, 0..5).await;
    let proven = |log: &Log, index| {
        let proof = log.reader().unwrap().prove(index).unwrap();
        proof.to_string().parse::<Proof>().unwrap().verify(&trust())
    };
    assert_eq!(proven(&log, 2).unwrap_err(), Invalid::Unwitnessed);
    for node in &nodes {
        ask(&log, &node.2).unwrap();
    }
    for size in 6..12 {
        fill(&log, size - 1..size).await;
        ask(&log, &nodes[0].2).unwrap();
    }
    drop(log);
    let log = open(dir.path(), 0);
    let (early, late) = (proven(&log, 2).unwrap(), proven(&log, 7).unwrap());
    assert_eq!((early.size, early.cosigners.len(), early.record.entry), (5, 3, entry(2)));
    assert_eq!((late.size, late.cosigners.len()), (11, 1));
    let last: Vec<_> =
        log.statistics().witnesses.iter().map(|w| (w.node, w.size, w.at_s)).collect();
    assert_eq!(last, [(1, 11, 5), (2, 5, 5), (3, 5, 5)]);
    assert_eq!(log.reader().unwrap().cosigned().unwrap().len(), 4);
    assert_eq!(log.reader().unwrap().prove(11), Err(Error::Beyond { size: 11 }));
}

#[tokio::test]
async fn tampered_proof_never_proves_another_entry() {
    let ((_dir, log), node) = (fresh(1), witness(2));
    fill(&log, 0..3).await;
    ask(&log, &node.2).unwrap();
    let proof = log.reader().unwrap().prove(1).unwrap();
    let text = proof.to_string();
    for place in 0..text.len() {
        let mut bytes = text.clone().into_bytes();
        bytes[place] ^= 1;
        let changed = String::from_utf8_lossy(&bytes).parse::<Proof>();
        if let Ok(proven) = changed.and_then(|proof| proof.verify(&trust())) {
            // Only the witness's key was corrupted, so its cosignature no longer counts.
            assert_eq!((proven.record.entry, proven.cosigners), (entry(1), vec![]), "{place}");
        }
    }
    let outsiders = Trust::new("c-01", [(1, identity(2).verifying_key().to_bytes())]);
    let elsewhere = Trust::new("c-02", [(1, identity(1).verifying_key().to_bytes())]);
    for trust in [outsiders, elsewhere] {
        assert_matches!(proof.verify(&trust), Err(Invalid::Untrusted(_)));
    }
}

#[tokio::test]
async fn a_log_that_was_rolled_back_is_never_cosigned_again() {
    let ((dir, log), (folder, own, node)) = (fresh(1), witness(2));
    fill(&log, 0..5).await;
    let before = copy(dir.path());
    fill(&log, 5..9).await;
    ask(&log, &node).unwrap();
    let back = open(before.path(), 1);
    assert_eq!(ask(&back, &node), Err(CosigningRefusal::Shrink { first: true }));
    drop((node, own));
    let own = open(folder.path(), 2);
    let node = Witness::open(&own).unwrap();
    assert_matches!(Witness::open(&own), Err(Error::Locked(_)));
    for more in [100..104, 104..110] {
        fill(&back, more).await;
        assert_eq!(ask(&back, &node), Err(CosigningRefusal::Fork { first: false }));
    }
    assert_eq!((node.forks(), node.held()), (vec![log.origin().clone()], vec![log.checkpoint()]));
    let evidence = &audit::WitnessedLog::read_all(folder.path()).unwrap()[0].dir;
    let read = |name| fs::read_to_string(evidence.join(name)).unwrap();
    assert_eq!(read("fork-held"), log.checkpoint().to_string());
    assert_eq!(read("fork-offer").parse::<Offer>().unwrap().checkpoint().size(), 5);

    let (_anew, log) = fresh(1);
    ask(&log, &node).unwrap();
    assert_eq!(events(&own).await, ["first-log", "log-shrunk", "new-log"]);
}

#[tokio::test]
async fn a_relay_cannot_frame_a_log() {
    let ((_dir, log), (_folder, _own, node)) = (fresh(1), witness(2));
    fill(&log, 0..3).await;
    let old = log.offer(&log.checkpoint(), None).unwrap();
    fill(&log, 3..7).await;
    let held = ask(&log, &node).unwrap();
    assert_matches!(node.cosign(&old, &trust(), 0), Err(CosigningRefusal::Stale { .. }));
    let again = log.offer(old.checkpoint(), Some(held.checkpoint())).unwrap();
    assert_eq!(node.cosign(&again, &trust(), 0).unwrap().checkpoint().size(), 7);

    fill(&log, 7..12).await;
    let offer = log.offer(&log.checkpoint(), Some(held.checkpoint())).unwrap();
    let mut spoiled = serde_json::to_value(&offer).unwrap();
    spoiled["proof"].as_array_mut().unwrap().pop();
    let refusal = node.cosign(&spoiled.to_string().parse().unwrap(), &trust(), 0);
    assert_matches!(refusal, Err(CosigningRefusal::Invalid(_)));
    let made_up = held.checkpoint().to_string().replace("\n7\n", "\n70\n");
    assert!(log.offer(&log.checkpoint(), Some(&made_up.parse().unwrap())).is_err());
    assert_eq!(node.forks(), []);
}

#[test]
fn only_other_nodes_of_the_cluster_count() {
    let (_dir, log) = fresh(1);
    let offer = log.offer(&log.checkpoint(), None).unwrap();
    for party in [0, 1, 4] {
        let (_folder, _own, node) = witness(party);
        let taken = log.cosigned(&node.cosign(&offer, &trust(), 0).unwrap(), &trust());
        assert_matches!(taken, Err(Error::Invalid(Invalid::Untrusted(_))), "{party}");
    }
    let ((_other, outsider), node) = (fresh(4), witness(2));
    assert_matches!(ask(&outsider, &node.2), Err(CosigningRefusal::Invalid(Invalid::Untrusted(_))));
}

#[test]
fn new_logs_cannot_evict_witness_state() {
    let (_folder, _own, node) = witness(2);
    let answers = (0..65).map(|_| {
        let (_dir, log) = fresh(0);
        let offer = log.offer(&log.checkpoint(), None).unwrap();
        node.cosign(&offer, &trust(), 0).err()
    });
    assert_eq!(answers.flatten().collect::<Vec<_>>(), [CosigningRefusal::TooManyLogs]);
    let (_dir, log) = fresh(1);
    ask(&log, &node).unwrap();
    assert_eq!(node.held().len(), 65);
}
