//! A folder or journal that is removed, moved or replaced under an open log.

use std::path::PathBuf;

use audit::Reader;

use super::*;

/// Opens a log with 300 published entries, in a folder that has room beside it.
async fn filled() -> (TempDir, PathBuf, Log) {
    let top = TempDir::new().unwrap();
    let dir = top.path().join("audit");
    let mut options = options();
    options.interval = Duration::from_millis(20);

    let log = Log::open(&dir, key(1), options).unwrap();
    fill(&log, 0..300).await;
    (top, dir, log)
}

async fn assert_unwritable(log: &Log, dir: &Path) {
    let error = log.append(entry(300)).durable().await.unwrap_err().to_string();
    assert!(error.contains(dir.to_str().unwrap()), "{error}");
    assert!(log.statistics().failing.is_some());
}

fn verified_size(dir: &Path) -> u64 {
    drop(open(dir, 1));
    let reader = Reader::open(dir).unwrap();
    reader.verify().unwrap();
    reader.size()
}

#[tokio::test]
async fn nothing_is_durable_without_the_folder_and_a_restart_begins_a_new_log() {
    let (top, dir, log) = filled().await;
    fs::rename(&dir, top.path().join("moved")).unwrap();
    assert_unwritable(&log, &dir).await;

    drop(log);
    assert!(!dir.exists());
    assert_eq!(verified_size(&dir), 0);
}

#[tokio::test]
async fn an_emptied_folder_stays_empty() {
    let (top, dir, log) = filled().await;
    for name in ["checkpoint", "journal", "key.pub", "tile"] {
        fs::rename(dir.join(name), top.path().join(name)).unwrap();
    }
    assert_unwritable(&log, &dir).await;

    drop(log);
    assert_eq!(verified_size(&dir), 0);
}

#[tokio::test]
async fn nothing_is_written_into_a_folder_that_replaces_the_open_one() {
    let (top, dir, log) = filled().await;
    let other = copy(&dir);
    fs::rename(&dir, top.path().join("moved")).unwrap();
    fs::rename(other.path(), &dir).unwrap();
    assert_unwritable(&log, &dir).await;

    drop(log);
    assert_eq!(verified_size(&dir), 300);
}

#[tokio::test]
async fn the_log_continues_once_its_folder_is_back() {
    let (top, dir, log) = filled().await;
    fs::rename(&dir, top.path().join("moved")).unwrap();
    assert_unwritable(&log, &dir).await;

    fs::rename(top.path().join("moved"), &dir).unwrap();
    log.close().unwrap();
    assert_eq!(verified_size(&dir), 301);
}

#[tokio::test]
async fn a_deleted_journal_is_written_again() {
    let (dir, log) = fresh(1);
    fill(&log, 0..300).await;
    log.append_marked(entry(300), 7).unwrap().durable().await.unwrap();

    fs::remove_file(dir.path().join("journal")).unwrap();
    log.append(entry(301)).durable().await.unwrap();

    let crashed = copy(dir.path());
    assert_eq!(open(crashed.path(), 1).mark(), Some(7));
    assert_eq!(verified_size(crashed.path()), 302);
}

#[tokio::test]
async fn nothing_is_durable_without_a_tile_that_a_restart_needs() {
    for name in ["tile", "tile/0", "tile/1", "tile/entries", "tile/1/000.p/1"] {
        let (top, dir, log) = filled().await;
        fs::rename(dir.join(name), top.path().join("moved")).unwrap();
        assert_unwritable(&log, &dir).await;
        assert!(log.flush().await.is_err(), "{name}");
        assert!(!dir.join(name).exists(), "{name}");

        fs::rename(top.path().join("moved"), dir.join(name)).unwrap();
        log.close().unwrap();
        assert_eq!(verified_size(&dir), 301, "{name}");
    }
}

#[tokio::test]
async fn a_slow_removal_that_begins_with_the_journal_stops_the_log() {
    let (top, dir, log) = filled().await;
    fs::remove_file(dir.join("journal")).unwrap();
    fill(&log, 300..301).await;
    for name in ["checkpoint", "key.pub", "tile"] {
        fs::rename(dir.join(name), top.path().join(name)).unwrap();
    }
    assert_unwritable(&log, &dir).await;

    drop(log);
    assert!(!dir.join("tile").exists() && !dir.join("checkpoint").exists());
}
