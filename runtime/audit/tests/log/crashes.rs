//! Crashes, tampering and disk failures.

use std::assert_matches;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use audit::{Error, Reader};

use super::*;

fn damaged(dir: &Path) -> String {
    match Log::open(dir, key(1), options()) {
        Err(Error::Damaged { path, .. }) => path.strip_prefix(dir).unwrap().display().to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_journal_torn_at_any_byte_gives_its_whole_entries_and_their_mark() {
    let (dir, log) = fresh(1);
    log.append_marked(entry(0), 100).unwrap();
    log.flush().await.unwrap();
    let mut ends = Vec::new();
    for n in 0..3 {
        if n > 0 {
            let ticket = log.append_marked(entry(n), 100 + u128::from(n)).unwrap();
            assert_eq!(ticket.durable().await, Ok(n));
        }
        ends.push(fs::read(dir.path().join("journal")).unwrap().len());
    }
    assert_eq!((*log.durable().borrow(), *log.published().borrow()), (3, 1));
    // Each field of the last two records is hit.
    let near = ends.iter().flat_map(|end| [0, 1, 2, 50, end - ends[0]].map(|n| ends[0] + n));
    let lengths = near.chain([1, 16, 17, 32, 33, 34].map(|n| ends[2] - n));
    for length in lengths.collect::<std::collections::BTreeSet<_>>() {
        let crashed = copy(dir.path());
        edit(&crashed.path().join("journal"), |bytes| {
            bytes.truncate(length);
        });
        let log = open(crashed.path(), 1);
        let whole = ends.iter().filter(|end| **end <= length).count() as u64;
        assert_eq!(log.mark(), Some(99 + u128::from(whole)));
        let reader = log.reader().unwrap();
        let mut entries: Vec<_> = reader.entries(0).map(|record| record.unwrap().entry).collect();
        if !ends.contains(&length) {
            assert_eq!(entries.pop().unwrap().text("event"), Some("torn-journal"));
        }
        assert_eq!(entries, (0..whole).map(entry).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_crash_between_tiles_and_checkpoint_ends_in_the_same_tree() {
    let (dir, log) = fresh(1);
    fill(&log, 0..200).await;
    log.append(entry(200));
    log.append_marked(entry(201), 7).unwrap().durable().await.unwrap();
    for n in 202..600 {
        log.append(entry(n));
    }
    log.append(entry(600)).durable().await.unwrap();
    let crashed = copy(dir.path());
    fs::write(crashed.path().join("tile/entries/000"), b"half").unwrap();
    fs::write(crashed.path().join("tile/0/000"), b"").unwrap();
    fs::write(crashed.path().join("checkpoint.new"), b"quo").unwrap();
    fs::write(crashed.path().join("index"), [0; 77]).unwrap();
    for _ in 0..2 {
        let recovered = open(crashed.path(), 1);
        assert_eq!(recovered.checkpoint(), log.flush().await.unwrap());
        assert_eq!(recovered.mark(), Some(7));
        recovered.reader().unwrap().verify().unwrap();
    }
    let index = |dir: &TempDir| fs::read(dir.path().join("index")).unwrap();
    assert_eq!(index(&crashed), index(&dir));
}

#[tokio::test]
async fn a_long_journal_restarts_and_keeps_the_mark() {
    let (dir, log) = fresh(1);
    log.append_marked(entry(0), 5).unwrap();
    for n in 1..100 {
        log.append(entry(n).with("filler", "x".repeat(50_000)));
    }
    log.flush().await.unwrap();
    log.append(entry(100)).durable().await.unwrap();
    assert!(fs::read(dir.path().join("journal")).unwrap().len() < 1000);
    let crashed = copy(dir.path());
    let log = open(crashed.path(), 1);
    assert_eq!((log.mark(), log.checkpoint().size()), (Some(5), 101));
}

#[tokio::test]
async fn the_mark_follows_its_source_with_entries_when_idle_and_at_the_close() {
    let dir = TempDir::new().unwrap();
    let source = Arc::new(AtomicU64::new(1));
    let follow = |interval| {
        let mut options = options();
        options.interval = interval;
        let log = Log::open(dir.path(), key(1), options).unwrap();
        let source = Arc::clone(&source);
        log.mark_entries_with(move || source.load(Ordering::SeqCst).into());
        log
    };
    let after_crash = || open(copy(dir.path()).path(), 1).mark();

    let log = follow(Duration::from_secs(3600));
    log.append(entry(0)).durable().await.unwrap();
    source.store(2, Ordering::SeqCst);
    assert_eq!(after_crash(), Some(1));
    drop(log);
    assert_eq!(after_crash(), Some(2));

    let log = follow(Duration::from_millis(5));
    let journal = || fs::read(dir.path().join("journal")).unwrap();
    let before = journal();
    source.store(3, Ordering::SeqCst);
    let begun = std::time::Instant::now();
    while journal() == before && begun.elapsed() < Duration::from_secs(30) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(after_crash(), Some(3));
    assert_eq!(log.statistics().entries, 1);
}

#[tokio::test]
async fn a_head_that_was_cut_or_edited_does_not_open() {
    let (dir, log) = fresh(1);
    fill(&log, 0..290).await;
    let older = log.checkpoint().to_string();
    let journal = fs::read(dir.path().join("journal")).unwrap();
    fill(&log, 290..300).await;
    drop(log);
    let files =
        ["checkpoint", "journal", "tile/0/001.p/44", "tile/1/000.p/1", "tile/entries/001.p/44"];
    let changes: [fn(&Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| edit(path, |bytes| bytes.truncate(bytes.len() - 1)),
        |path| edit(path, |bytes| *bytes.iter_mut().nth_back(9).unwrap() ^= 1),
    ];
    for file in files {
        for change in changes {
            let spoiled = copy(dir.path());
            change(&spoiled.path().join(file));
            assert_eq!(damaged(spoiled.path()), file);
        }
    }
    let spoiled = copy(dir.path());
    fs::write(spoiled.path().join("checkpoint"), older).unwrap();
    assert_eq!(damaged(spoiled.path()), "checkpoint");
    fs::write(spoiled.path().join("journal"), journal).unwrap();
    assert_eq!(damaged(spoiled.path()), "journal");
}

#[tokio::test]
async fn a_folder_has_one_writer_and_one_key() {
    let (dir, log) = fresh(1);
    let again =
        |party| Log::open(dir.path(), key(party), options()).map(|log| log.origin().clone());
    assert_matches!(again(1), Err(Error::Locked(_)));
    log.close().unwrap();
    assert_eq!(log.append(entry(0)).durable().await, Err(Error::Closed));
    assert_matches!(again(2), Err(Error::OtherKey(_)));
    assert_eq!(again(1).as_ref(), Ok(log.origin()));
    assert_ne!(fresh(1).1.origin(), log.origin());
    assert_matches!(Reader::open(&dir.path().join("none")), Err(Error::NoLog(_)));
}

/// A folder in place of the next file makes writes fail even for root.
#[tokio::test]
async fn disk_failure_counts_lost_entries_and_recovers_without_restart() {
    for obstacle in ["journal.new", "tile", "checkpoint.new"] {
        let (dir, log) = fresh(1);
        drop(log);
        let path = dir.path().join(obstacle);
        let mut options = options();
        (options.interval, options.queue_bytes) = (Duration::from_millis(20), 0);
        match obstacle {
            "tile" => fs::write(&path, "").unwrap(),
            _ => fs::create_dir(&path).unwrap(),
        }
        let log = Log::open(dir.path(), key(1), options).unwrap();
        let first = log.append(entry(0)).durable().await;
        assert_eq!(first.is_err(), obstacle == "journal.new", "{first:?}");
        assert_matches!(log.flush().await, Err(Error::Io { .. }));

        let large = |n| entry(n).with("filler", "x".repeat(60_000));
        let taken: Vec<_> = (1..=10).filter_map(|n| log.append(large(n)).index()).collect();
        assert_eq!(taken, [1, 2, 3, 4]);
        assert_matches!(log.append_marked(large(11), 1), Err(Error::Full));
        let statistics = log.statistics();
        assert_eq!((statistics.lost, statistics.published, log.mark()), (6, 0, None));
        assert!(statistics.failures > 0 && statistics.failing.is_some());

        fs::remove_dir(&path).or_else(|_| fs::remove_file(&path)).unwrap();
        let mut published = log.published();
        let healed = tokio::time::timeout(WAIT_TIMEOUT, published.wait_for(|size| *size == 6));
        drop(healed.await.unwrap().unwrap());
        let reader = Reader::open(dir.path()).unwrap();
        reader.verify().unwrap();
        let loss = reader.entries(5).next().unwrap().unwrap().entry;
        assert_eq!((&loss.kind, &loss.details["entries"]), (&Kind::LOSS, &6.into()));
        assert_eq!(log.statistics().failing, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_append_while_one_reads() {
    let dir = TempDir::new().unwrap();
    let mut options = options();
    options.interval = Duration::from_millis(2);
    let log = Log::open(dir.path(), key(1), options).unwrap();
    let seen = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&seen);
    log.observe(move |_| {
        counter.fetch_add(1, Ordering::SeqCst);
    });
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..30 {
        let log = log.clone();
        writers.spawn(async move {
            let mut places = Vec::new();
            for n in writer * 30..(writer + 1) * 30 {
                places.push((log.append(entry(n)).durable().await.unwrap(), entry(n)));
            }
            places
        });
    }
    let (mut reader, mut read) = (Reader::open(dir.path()).unwrap(), Vec::new());
    let mut published = log.published();
    while read.len() < 900 {
        let more = published.wait_for(|size| *size > read.len() as u64);
        drop(tokio::time::timeout(WAIT_TIMEOUT, more).await.unwrap().unwrap());
        reader.refresh().unwrap();
        let records = reader.entries(read.len() as u64).map(Result::unwrap);
        read.extend(records.map(|record| (record.index, record.entry)));
    }
    let mut written = writers.join_all().await.concat();
    written.sort_by_key(|(index, _)| *index);
    assert_eq!(read, written);
    assert_eq!(seen.load(Ordering::SeqCst), 900);
}

/// The test runs itself as a child process that writes, and kills it at an arbitrary point.
#[tokio::test]
async fn a_writer_that_is_killed_loses_no_durable_entry() {
    const FOLDER: &str = "AUDIT_TEST_FOLDER";
    if let Some(dir) = std::env::var_os(FOLDER) {
        let mut options = options();
        options.interval = Duration::from_millis(1);
        let log = Log::open(dir.as_ref(), key(1), options).unwrap();
        for n in log.mark().map_or(0, |mark| u64::try_from(mark + 1).unwrap())..u64::MAX {
            let ticket = log.append_marked(entry(n), n.into()).unwrap();
            if n % 40 == 0 {
                ticket.durable().await.unwrap();
                println!("\ndurable {n}");
            }
        }
    }
    let (dir, log) = fresh(1);
    drop(log);
    let mut reader = Reader::open(dir.path()).unwrap();
    for round in 0..10 {
        let mut writer = Command::new(std::env::current_exe().unwrap())
            .args(["a_writer_that_is_killed", "--nocapture"])
            .env(FOLDER, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(writer.stdout.take().unwrap()).lines().map_while(Result::ok);
        let mut durable =
            lines.filter_map(|line| line.strip_prefix("durable ")?.parse::<u64>().ok());
        let told = durable.nth(round).unwrap();
        writer.kill().unwrap();
        writer.wait().unwrap();
        let told = durable.last().unwrap_or(told);

        reader.refresh().unwrap();
        reader.verify().unwrap();
        let mark = open(dir.path(), 1).mark().unwrap();
        reader.refresh().unwrap();
        let entries = reader.entries(0).map(|record| record.unwrap().entry);
        let entries: Vec<_> = entries.filter(|entry| entry.kind != Kind::LOSS).collect();
        assert!(mark >= told.into());
        assert_eq!(entries, (0..=mark.try_into().unwrap()).map(entry).collect::<Vec<_>>());
    }
}
