//! Moving old entries to archives.

use std::assert_matches;

use audit::{Error, Query, Reader, archive};

use super::cosigning::{ask, witness};
use super::*;

fn moved(log: &Path, to: &Path, end: u64) -> Result<Range<u64>, Error> {
    archive(log, to, end, &mut || ())
}

fn is_out_of_range<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::OutOfRange { .. }))
}

/// Verifies a folder and a cosigned proof of its first entry, and returns its range.
fn verified(dir: &Path) -> Range<u64> {
    let reader = Reader::open(dir).unwrap();
    reader.verify().unwrap();
    for cosigned in reader.cosigned().unwrap() {
        assert_eq!(reader.continues(cosigned.checkpoint()), Ok(true));
    }
    let range = reader.range();
    let proven = reader.prove(range.start).unwrap().verify(&trust()).unwrap();
    assert_eq!(proven.record.entry, entry(range.start));
    range
}

#[tokio::test]
async fn an_archived_log_is_still_written_searched_and_cosigned() {
    let ((dir, log), shelf) = (fresh(0), TempDir::new().unwrap());
    let [first, second] = ["first", "second"].map(|name| shelf.path().join(name));
    let (offline, online) = (witness(1), witness(2));
    fill(&log, 0..10).await;
    ask(&log, &offline.2).unwrap();
    fill(&log, 10..1100).await;
    ask(&log, &online.2).unwrap();
    let before = log.reader().unwrap();

    assert_eq!(moved(dir.path(), &first, 255), Ok(0..0));
    assert!(!first.exists());
    assert_eq!(moved(dir.path(), &first, 300), Ok(0..256));
    assert_eq!(moved(dir.path(), &first, 768), Ok(256..768));
    let cursors = [766, 767].map(|index| before.cursor(index).unwrap());
    let reader = log.reader().unwrap();
    assert!(is_out_of_range(&reader.resume(&cursors[0])));
    assert_eq!(reader.resume(&cursors[1]), Ok(768));
    assert!(is_out_of_range(&reader.entries(0).next().unwrap()));
    assert!(is_out_of_range(&reader.prove(767)));
    assert!(is_out_of_range(&before.prove(300)), "a running reader sees no tampering");
    assert_eq!(reader.search(Query::default()).count(), 1100 - 768);
    assert_eq!(Reader::open(&first).unwrap().request(&request(7)).unwrap().len(), 8);

    assert_eq!(moved(dir.path(), &second, u64::MAX), Ok(768..1024));
    assert!(is_out_of_range(&Reader::open(&second).unwrap().prove(1024)));
    drop(log);
    fs::remove_file(dir.path().join("index")).unwrap();
    let log = open(dir.path(), 0);
    fill(&log, 1100..1101).await;
    assert_eq!(ask(&log, &offline.2).unwrap().checkpoint().size(), 1101);
    log.close().unwrap();
    assert_eq!(fs::metadata(dir.path().join("index")).unwrap().len(), 8 * 1101);
    assert_eq!([&*first, &second, dir.path()].map(verified), [0..768, 768..1024, 1024..1101]);
    assert_matches!(Log::open(&second, key(0), options()), Err(Error::Damaged { .. }));
}

#[tokio::test]
async fn a_witness_whose_cosignature_was_lost_needs_its_tile_from_the_archive() {
    let ((dir, log), to, node) = (fresh(0), TempDir::new().unwrap(), witness(1));
    fill(&log, 0..10).await;
    node.2.cosign(&log.offer(&log.checkpoint(), None).unwrap(), &trust(), 5000).unwrap();
    let held = log.checkpoint();
    fill(&log, 10..600).await;
    moved(dir.path(), to.path(), 600).unwrap();
    assert!(is_out_of_range(&log.offer(&log.checkpoint(), Some(&held))));
    fs::copy(to.path().join("tile/0/000"), dir.path().join("tile/0/000")).unwrap();
    ask(&log, &node.2).unwrap();
}

#[tokio::test]
#[ignore = "slow: repeats the archiving from every intermediate state"]
async fn a_crash_after_any_step_loses_no_entry_and_a_second_run_finishes() {
    let ((dir, log), to, node) = (fresh(0), TempDir::new().unwrap(), witness(1));
    // The first run creates the archive, and the second extends it.
    for (entries, end) in [(0..600, 512), (600..1100, 1024)] {
        fill(&log, entries).await;
        ask(&log, &node.2).unwrap();
        let mut states = Vec::new();
        let mut crash = || states.push((copy(dir.path()), copy(to.path())));
        archive(dir.path(), to.path(), end, &mut crash).unwrap();
        assert!(states.len() > 10);
        for (dir, to) in &states {
            let _running = open(dir.path(), 0);
            let first = verified(dir.path()).start;
            assert!(first == 0 || verified(to.path()).end >= first);
            assert_eq!(moved(dir.path(), to.path(), end), Ok(first..end));
            assert_eq!((verified(to.path()), verified(dir.path()).start), (0..end, end));
            let bundles = fs::read_dir(dir.path().join("tile/entries")).unwrap();
            assert_eq!(bundles.count(), 1, "only the partial bundle is left");
        }
    }
}

#[tokio::test]
async fn nothing_is_removed_without_a_correct_copy() {
    let ((dir, log), to) = (fresh(1), TempDir::new().unwrap());
    fill(&log, 0..600).await;
    let (bundle, flip) = ("tile/entries/001", |bytes: &mut Vec<u8>| bytes[20] ^= 1);
    let is_damaged = |result| matches!(result, Err(Error::Damaged { .. }));

    // The archive's disk stores other bytes than it was given.
    let mut corrupt = || {
        if to.path().join("cosigned").exists() {
            fs::write(to.path().join(bundle), "other").unwrap();
        }
    };
    assert!(is_damaged(archive(dir.path(), to.path(), 600, &mut corrupt)));
    assert_eq!(verified(dir.path()), 0..600);

    edit(&dir.path().join(bundle), flip);
    assert!(is_damaged(moved(dir.path(), to.path(), 600)));
    edit(&dir.path().join(bundle), flip);

    // A forged range does not make the next run remove the entries before it.
    let (forged, other) = (copy(dir.path()), TempDir::new().unwrap());
    let range = format!(r#"{{"log":"{}","first":256}}"#, log.origin());
    fs::write(forged.path().join("range"), range).unwrap();
    assert_eq!(moved(forged.path(), other.path(), 600), Ok(256..512));
    assert!(forged.path().join("tile/entries/000").exists());

    assert_eq!(moved(dir.path(), to.path(), 600), Ok(0..512));
    assert_eq!(verified(to.path()), 0..512);
}

#[tokio::test]
async fn only_an_empty_folder_or_the_latest_archive_is_written() {
    let ((dir, log), (other_dir, other)) = (fresh(1), fresh(2));
    let [old, new, used] = [(); 3].map(|()| TempDir::new().unwrap());
    fill(&log, 0..10).await;
    let fork = copy(dir.path());
    fill(&log, 10..800).await;
    fill(&other, 0..300).await;
    moved(dir.path(), old.path(), 256).unwrap();

    let rewritten = open(fork.path(), 1);
    fill(&rewritten, 1000..1900).await;
    assert_matches!(moved(fork.path(), old.path(), 600), Err(Error::Damaged { .. }));
    let attached = rewritten.reader().unwrap().attach(&Reader::open(old.path()).unwrap());
    assert_matches!(attached, Err(Error::Damaged { .. }));

    let mut rival = || assert_matches!(moved(dir.path(), used.path(), 800), Err(Error::Locked(_)));
    archive(dir.path(), new.path(), 512, &mut rival).unwrap();
    assert_matches!(moved(dir.path(), other_dir.path(), 800), Err(Error::Locked(_)));
    fs::write(used.path().join("notes"), "").unwrap();
    for (from, to) in [
        (dir.path(), old.path()),
        (dir.path(), used.path()),
        (dir.path(), &dir.path().join("inside")),
        (other_dir.path(), new.path()),
        (new.path(), old.path()),
    ] {
        assert_matches!(moved(from, to, 800), Err(Error::Unsuitable { .. }), "{to:?}");
    }
    assert_eq!([old.path(), new.path(), dir.path()].map(verified), [0..256, 256..512, 512..800]);
}
