use std::assert_matches;

use quorate_policy::payload::RoundEnd;

use super::*;
use crate::fixtures::{EXPIRES_MS, attempt, transfer};

async fn accepts(journal: &Journal, attempt: SignedAttempt) -> bool {
    !journal.record("hot", vec![attempt]).await.expect("written").is_empty()
}

#[tokio::test]
async fn a_round_keeps_its_first_conflict_key_across_restarts() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("journal.db");
    let journal = Journal::open(&path, "relayer").expect("a journal");
    let both = vec![attempt(Vec::new(), 1), attempt(Vec::new(), 2)];
    assert_eq!(journal.record("hot", both).await.expect("written").len(), 1);
    assert_matches!(Journal::open(&path, "relayer"), Err(JournalError::InUse));
    let instance = journal.instance().to_owned();
    drop(journal);

    assert_matches!(Journal::open(&path, "other"), Err(JournalError::OtherOwner(_)));
    let journal = Journal::open(&path, "relayer").expect("the journal");
    assert_eq!(journal.instance(), instance);
    journal.adopt("hot", vec![attempt(Vec::new(), 2)]).await.expect("written");
    assert!(!accepts(&journal, attempt(Vec::new(), 2)).await);
    assert!(accepts(&journal, attempt(Vec::new(), 1)).await);
    assert!(accepts(&journal, attempt(vec![RoundEnd::Waived(Vec::new())], 2)).await);
}

#[tokio::test]
async fn a_closed_round_takes_no_attempt_and_outlives_its_transfer() {
    let dir = tempfile::tempdir().expect("a directory");
    let journal = Journal::open(&dir.path().join("journal.db"), "relayer").expect("a journal");
    let (id, first) = (transfer().digest(), attempt(Vec::new(), 1));
    assert!(accepts(&journal, first.clone()).await);
    journal.prune(u64::MAX).await.expect("pruned");
    let outcome = v1::ChainReport { transfer_id: id.to_vec().into(), ..Default::default() };
    journal.close(vec![outcome], vec![first.intent.digest()]).await.expect("written");
    assert!(journal.accounts(0).await.expect("read").is_empty());
    journal.prune(EXPIRES_MS + RETENTION_MS).await.expect("pruned");
    assert!(!accepts(&journal, first).await);
    journal.prune(EXPIRES_MS + RETENTION_MS + 1).await.expect("pruned");
    assert!(journal.rounds(vec![id]).await.expect("read").is_empty());
}

#[tokio::test]
async fn a_key_that_a_settled_round_has_used_is_never_claimed_again() {
    for (outcome, is_free) in [("final", false), ("unpaid", false), ("", true)] {
        let dir = tempfile::tempdir().expect("a directory");
        let journal = Journal::open(&dir.path().join("journal.db"), "relayer").expect("a journal");
        assert!(accepts(&journal, attempt(Vec::new(), 1)).await);
        let (transfer_id, outcome) = (transfer().digest().to_vec().into(), outcome.to_owned());
        let report = v1::ChainReport { transfer_id, outcome, ..Default::default() };
        journal.close(vec![report], Vec::new()).await.expect("written");
        let next = attempt(vec![RoundEnd::Observed(Vec::new())], 1);
        assert_eq!(accepts(&journal, next).await, is_free);
    }
}

#[tokio::test]
async fn a_journal_that_lost_a_file_records_nothing_and_keeps_its_earlier_commits() {
    for name in ["journal.db", "journal.db-wal"] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal.db");
        let journal = Journal::open(&path, "relayer").expect("a journal");
        assert!(accepts(&journal, attempt(Vec::new(), 1)).await);

        let moved = dir.path().join("moved");
        std::fs::rename(dir.path().join(name), &moved).expect("moved");
        let recorded = journal.record("hot", vec![attempt(Vec::new(), 1)]).await;
        assert_matches!(recorded, Err(JournalError::Lost(_)));

        // The database file alone has everything, as it must after a crash.
        let copy = dir.path().join("copy.db");
        std::fs::copy(if path.exists() { &path } else { &moved }, &copy).expect("copied");
        let restarted = Journal::open(&copy, "relayer").expect("the journal");
        assert!(!accepts(&restarted, attempt(Vec::new(), 2)).await);
    }
}
