//! Finding a request's entries through the request tables.

use std::assert_matches;
use std::path::PathBuf;

use audit::{Error, Query, Reader, archive};

use super::*;

fn tables(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir.join("requests")).unwrap().map(|file| file.unwrap().path()).collect()
}

/// Returns the indices of a request's entries, which must be those that a search finds.
fn found(dir: &Path, id: [u8; 32]) -> Vec<u64> {
    let reader = Reader::open(dir).unwrap();
    let mut query = Query::default();
    query.request = Some(id);
    let records = reader.request(&id).unwrap();
    assert_eq!(records, reader.search(query).collect::<Result<Vec<_>, _>>().unwrap());
    records.iter().map(|record| record.index).collect()
}

/// Returns the bytes that this thread reads to look up a request with this many entries.
#[cfg(target_os = "linux")]
fn bytes_read(dir: &Path, id: [u8; 32], entries: usize) -> u64 {
    let so_far = || -> u64 {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
    };
    let reader = Reader::open(dir).unwrap();
    let before = so_far();
    assert_eq!(reader.request(&id).unwrap().len(), entries);
    so_far() - before
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn ten_times_the_log_costs_an_old_or_unknown_request_no_more_reading() {
    let (old, unknown) = ([200; 32], [201; 32]);
    let costs = |dir: &Path| [bytes_read(dir, old, 1), bytes_read(dir, unknown, 0)];
    let (dir, log) = fresh(1);
    log.append(entry(0).request(old));
    fill(&log, 1..1_100).await;
    drop(log);
    let few = costs(dir.path());

    let log = open(dir.path(), 1);
    fill(&log, 1_100..11_084).await;
    drop(log);
    let many = costs(dir.path());
    assert!(many[0] < few[0] + 1_024 && many[1] < few[1] + 1_024, "{few:?}, then {many:?}");
    assert_eq!(tables(dir.path()).len(), 4, "of 8,192, 2,048, 512 and 256 entries");

    // Earlier releases wrote no tables.
    fs::remove_dir_all(dir.path().join("requests")).unwrap();
    assert!(costs(dir.path())[1] > 8 * 11_000);
    drop(open(dir.path(), 1));
    assert!(costs(dir.path())[1] < few[1] + 1_024);
}

#[tokio::test]
async fn entries_are_found_whatever_their_times_and_whichever_index_is_missing() {
    let (dir, log) = fresh(1);
    let id = [0; 32];
    let mut same_prefix = id;
    same_prefix[3] = 1;
    for n in 0..900 {
        let at_ms = [1_000, u64::MAX, 5_000][n % 3];
        let entry = AuditEntry::new(Kind::SHARE, at_ms);
        log.append(match n {
            0 | 511 | 512 | 767 | 768 | 899 => entry.request(id),
            1 | 600 | 800 => entry.request(same_prefix),
            _ => entry,
        });
    }
    drop(log);

    let check = || assert_eq!(found(dir.path(), id), [0, 511, 512, 767, 768, 899]);
    check();
    fs::write(dir.path().join("index"), [0; 8 * 900]).unwrap();
    check();
    fs::remove_dir_all(dir.path().join("requests")).unwrap();
    check();
    fs::remove_file(dir.path().join("index")).unwrap();
    check();
    drop(open(dir.path(), 1));
    assert_eq!(tables(dir.path()).len(), 2);
    check();
}

#[tokio::test]
async fn tables_of_another_history_are_not_used() {
    let ((dir, log), (other, other_log)) = (fresh(1), fresh(1));
    fill(&log, 0..300).await;
    fill(&other_log, 50..350).await;
    drop((log, other_log));

    fs::remove_dir_all(dir.path().join("requests")).unwrap();
    fs::rename(other.path().join("requests"), dir.path().join("requests")).unwrap();
    assert_eq!(found(dir.path(), request(7)), [7, 107, 207]);
}

#[tokio::test]
async fn a_truncated_or_zeroed_table_is_not_used() {
    let (dir, log) = fresh(1);
    fill(&log, 0..300).await;
    drop(log);

    let changes: [fn(&mut Vec<u8>); 3] =
        [Vec::clear, |bytes| bytes.truncate(8), |bytes| bytes.fill(0)];
    for change in changes {
        let spoiled = copy(dir.path());
        edit(&tables(spoiled.path()).remove(0), change);
        assert_eq!(found(spoiled.path(), request(7)), [7, 107, 207]);
    }
}

#[tokio::test]
async fn a_table_outlives_the_archiving_of_its_first_entries() {
    let ((dir, log), to) = (fresh(1), TempDir::new().unwrap());
    fill(&log, 0..600).await;
    drop(log);
    archive(dir.path(), to.path(), 256, &mut || ()).unwrap();

    assert_eq!(found(dir.path(), request(7)), [307, 407, 507]);
    assert_eq!(found(to.path(), request(7)), [7, 107, 207]);
    Reader::open(dir.path()).unwrap().verify().unwrap();
}

#[tokio::test]
async fn verify_reports_a_table_that_hides_an_entry() {
    let (dir, log) = fresh(1);
    fill(&log, 0..300).await;
    drop(log);

    let changes: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes.truncate(800), |bytes| bytes[807] ^= 1, |bytes| bytes[..8].fill(0xff)];
    for change in changes {
        let spoiled = copy(dir.path());
        let table = tables(spoiled.path()).remove(0);
        edit(&table, change);
        let result = Reader::open(spoiled.path()).unwrap().verify();
        assert_matches!(result, Err(Error::Damaged { path, .. }) if path == table);
    }
}
