//! Entries, searches, cursors and exports.

use audit::export::{self, Format};
use audit::{Cursor, Error, MAX_ENTRY, Query, Reader};
use proptest::prelude::*;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::*;

fn found(reader: &Reader, set: impl Fn(&mut Query)) -> Vec<u64> {
    let mut query = Query::default();
    set(&mut query);
    reader.search(query).map(|record| record.unwrap().index).collect()
}

#[tokio::test]
async fn searches_find_the_same_with_and_without_the_index() {
    let (dir, log) = fresh(1);
    fill(&log, 0..600).await;
    // The clock has jumped back.
    log.append(
        AuditEntry::new(Kind::new("later"), 300_500).actor("ann").with("note", "Say \"Grüße\""),
    );
    drop(log);
    let index = dir.path().join("index");
    let whole = fs::read(&index).unwrap();
    for rows in [whole.as_slice(), &whole[..1001], &[0; 4000], &[]] {
        fs::write(&index, rows).unwrap();
        let reader = Reader::open(dir.path()).unwrap();
        assert_eq!(found(&reader, |q| q.request = Some(request(7))), [7, 107, 207, 307, 407, 507]);
        assert_eq!(
            found(&reader, |q| (q.since_ms, q.until_ms) = (Some(300_001), Some(302_000))),
            [301, 600]
        );
        assert_eq!(found(&reader, |q| q.kinds = vec![Kind::new("later")]), [600]);
        assert_eq!(found(&reader, |q| q.actor = Some("ann".into())), [600]);
        assert_eq!(found(&reader, |q| q.text = Some("say \"GRÜ".into())), [600]);
        assert_eq!(found(&reader, |q| q.from = 599), [599, 600]);
        assert!(found(&reader, |q| q.from = u64::MAX).is_empty());
        let starts = [0, 100, 9999].map(|n| reader.start_of_last(&Query::default(), n).unwrap());
        assert_eq!(starts, [601, 501, 0]);
        reader.verify().unwrap();
    }
    drop(open(dir.path(), 1));
    assert_eq!(fs::read(&index).unwrap(), whole);
}

#[tokio::test]
async fn verify_reports_the_first_fault_and_corrupt_entries_are_not_returned() {
    let (dir, log) = fresh(1);
    fill(&log, 0..800).await;
    drop(log);
    let third = entry(256).to_bytes().len() * 2 + 20;
    let faults = [
        ("tile/entries/001", third, Some(258)),
        ("tile/0/001", 40, None),
        ("index", 8 * 300, Some(300)),
    ];
    for (file, place, index) in faults {
        let spoiled = copy(dir.path());
        edit(&spoiled.path().join(file), |bytes| bytes[place] ^= 1);
        let reader = Reader::open(spoiled.path()).unwrap();
        let Err(Error::Damaged { path, entry, .. }) = reader.verify() else {
            panic!("{file} passed");
        };
        assert_eq!((path, entry), (spoiled.path().join(file), index));
        let read = reader.entries(0).flatten().count();
        assert_eq!(read, if file == "index" { 800 } else { 256 });
    }
}

#[tokio::test]
async fn a_reader_outlives_its_partial_tiles_and_a_cursor_fits_one_history() {
    let (dir, log) = fresh(1);
    fill(&log, 0..10).await;
    let (mut reader, before) = (Reader::open(dir.path()).unwrap(), copy(dir.path()));
    fill(&log, 10..300).await;
    drop(log);
    assert_eq!(reader.entries(0).flatten().count(), 10);
    reader.refresh().unwrap();
    let record = reader.entries(20).next().unwrap().unwrap();
    let cursor: Cursor = Cursor::after(reader.origin(), &record).to_string().parse().unwrap();
    assert_eq!(reader.resume(&cursor), Ok(21));

    let (rewritten, (_other, another)) = (open(before.path(), 1), fresh(1));
    assert_eq!(rewritten.reader().unwrap().resume(&cursor), Err(Error::OtherLog));
    let mut follower = Reader::open(before.path()).unwrap();
    fill(&rewritten, 500..600).await;
    fill(&another, 0..300).await;
    for log in [&rewritten, &another] {
        assert_eq!(log.reader().unwrap().resume(&cursor), Err(Error::OtherLog));
    }
    fs::write(before.path().join("checkpoint"), another.checkpoint().to_string()).unwrap();
    assert_eq!(follower.refresh(), Err(Error::OtherLog));
}

#[test]
fn oversized_details_are_truncated_and_listed() {
    let long = "é".repeat(40_000);
    let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
    let whole = entry(1).with("data", long.as_str()).with("deep", deep);
    let read = AuditEntry::parse(&whole.to_bytes()).unwrap();
    assert_eq!((&read.details["n"], read.request), (&json!(1), whole.request));
    assert!(long.starts_with(read.text("data").unwrap()));
    let hash = hex::encode(Sha256::digest(format!("\"{long}\"")));
    assert_eq!(read.cut["details.data"], json!({"bytes": 80_002, "sha256": hash}));
    assert!(read.cut.contains_key("details.deep"));
    let later = AuditEntry::parse(br#"{"v":2,"at_ms":1,"kind":"new","more":[]}"#);
    assert_eq!(later, Ok(AuditEntry::new(Kind::new("new"), 1)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn every_entry_fits(word in 0..20_000_usize, sizes in prop::collection::vec((0..3000_usize, 0..3000_usize), 0..12)) {
        let costly = |length| "\u{1}".repeat(length);
        let mut whole = AuditEntry::new(Kind::new(&costly(word)), u64::MAX).actor(costly(word)).request([1; 32]);
        for (key, value) in sizes {
            whole = whole.with(&costly(key), costly(value));
        }
        let bytes = whole.to_bytes();
        prop_assert!(bytes.len() <= MAX_ENTRY);
        let read = AuditEntry::parse(&bytes).unwrap();
        prop_assert_eq!(read == whole, read.cut.is_empty());
    }
}

#[tokio::test]
async fn exports_escape_user_input() {
    let (_dir, log) = fresh(1);
    let entry = AuditEntry::new(Kind::SIGN_IN, 1_679_315_147_050).actor("=cmd()");
    let entry = entry.with("outcome", "refused").with("source_ip", "192.0.2.1");
    log.append(entry.with("reason", "a,\"b\"\r\n;@c"));
    log.flush().await.unwrap();
    let record = log.reader().unwrap().entries(0).next().unwrap().unwrap();
    let text =
        [Format::Csv.header().unwrap(), Format::Csv.line(log.origin(), &record)].join("\r\n");
    let mut rows = csv::Reader::from_reader(text.as_bytes());
    let row: std::collections::BTreeMap<String, String> =
        rows.deserialize().next().unwrap().unwrap();
    assert_eq!(
        [&row["actor"], &row["reason"], &row["time"]],
        ["'=cmd()", "a,\"b\"  ;'@c", "2023-03-20T12:25:47.050Z"]
    );
    assert_eq!(export::json(log.origin(), &record)["cursor"], row["cursor"]);

    let event = export::ocsf(log.origin(), &record);
    assert_eq!([&event["class_uid"], &event["type_uid"], &event["status_id"]], [3002, 300_201, 2]);
    assert_eq!([&event["user"]["name"], &event["src_endpoint"]["ip"]], ["=cmd()", "192.0.2.1"]);
}

#[tokio::test]
async fn an_id_that_begins_with_zeros_reads_no_entries_without_a_request() {
    let (dir, log) = fresh(1);
    for _ in 0..256 {
        log.append(AuditEntry::new(Kind::CLOCK, 5000));
    }
    log.append(AuditEntry::new(Kind::SHARE, 5000).request([0; 32]));
    drop(log);
    Reader::open(dir.path()).unwrap().verify().unwrap();
    // Remove the bundle, so that reading those entries would fail.
    fs::remove_file(dir.path().join("tile/entries/000")).unwrap();
    let reader = Reader::open(dir.path()).unwrap();
    assert_eq!(found(&reader, |q| q.request = Some([0; 32])), [256]);
}
