//! Audit log text formats and corrupted log files: encodings are canonical, and no unsigned entry
//! is accepted.
//!
//! An edited tile or bundle never verifies, and a witness cosigns only the genuine checkpoint.
#![no_main]

use std::fmt::{Debug, Display};
use std::fs;
use std::str::FromStr;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_audit::export::Format;
use quorate_audit::{
    AuditEntry, Checkpoint, Cosignature, Cursor, IndexedEntry, Log, LogKey, MAX_ENTRY, Offer,
    Options, Proof, PublicKey, Reader, Trust, Witness,
};
use quorate_core::identity::IdentityKey;
use tempfile::TempDir;

macro_rules! files {
    ($($name:literal),*) => { [$(($name, include_bytes!(concat!("../seeds/log/", $name)))),*] };
}

/// The log of node 1 with three entries, cosigned by node 2. The seed of node N is 32 times the
/// byte N.
const FILES: [(&str, &[u8]); 6] =
    files!["checkpoint", "key.pub", "cosigned", "index", "tile/0/000.p/3", "tile/entries/000.p/3"];

struct Genuine {
    dir: TempDir,
    records: Vec<IndexedEntry>,
    trust: Trust,
}

static GENUINE: LazyLock<Genuine> = LazyLock::new(|| {
    let dir = TempDir::new().expect("a folder");
    for (name, bytes) in FILES {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        fs::write(path, bytes).expect("written");
    }
    let reader = Reader::open(dir.path()).expect("a log");
    let records = reader.entries(0).collect::<Result<_, _>>().expect("intact");
    let identity = |node: u8| *IdentityKey::from_seed([node; 32].into()).public().as_bytes();
    let trust = Trust::new("c-01", [1, 2].map(|node| (node.into(), identity(node))));
    Genuine { dir, records, trust }
});

/// The selector of the file `range`, which only an archived log has.
const RANGE: u8 = b'R';

// The first byte selects the file that the remaining bytes replace, or parses them as text.
fuzz_target!(|bytes: &[u8]| {
    let Some((which, bytes)) = bytes.split_first() else {
        return;
    };
    if *which == RANGE {
        let path = GENUINE.dir.path().join("range");
        fs::write(&path, bytes).expect("written");
        folder(false);
        return fs::remove_file(path).expect("removed");
    }
    match FILES.get(usize::from(which % 8)) {
        Some((name, genuine)) => {
            let path = GENUINE.dir.path().join(name);
            fs::write(&path, bytes).expect("written");
            folder(name.starts_with("tile") && bytes != *genuine);
            fs::write(&path, genuine).expect("written");
        }
        None => text(&String::from_utf8_lossy(bytes)),
    }
});

fn folder(is_edited: bool) {
    let Ok(reader) = Reader::open(GENUINE.dir.path()) else {
        return;
    };
    assert!(!(is_edited && reader.verify().is_ok()));
    for record in reader.entries(0).flatten() {
        assert!(GENUINE.records.contains(&record));
        for format in [Format::Json, Format::Ocsf, Format::Csv] {
            assert!(!format.line(reader.origin(), &record).contains(char::is_control));
        }
    }
    reader.prove(1).iter().for_each(proves_nothing_new);
}

fn proves_nothing_new(proof: &Proof) {
    if let Ok(proven) = proof.verify(&GENUINE.trust) {
        assert!(GENUINE.records.contains(&proven.record));
        assert!(proven.cosigners.iter().all(|cosigner| cosigner.node == 2));
    }
}

fn cosigns_nothing_new(offer: &Offer) {
    static WITNESS: LazyLock<(TempDir, Log, Witness)> = LazyLock::new(|| {
        let dir = TempDir::new().expect("a folder");
        let key = LogKey::coordinator(&[3; 32], "c-01").expect("a key");
        let log = Log::open(dir.path(), key, Options::default()).expect("a log");
        let witness = Witness::open(&log).expect("a witness");
        (dir, log, witness)
    });
    if let Ok(cosignature) = WITNESS.2.cosign(offer, &GENUINE.trust, 0) {
        let log = Reader::open(GENUINE.dir.path()).expect("a log");
        let [signed, genuine] = [cosignature.checkpoint(), log.checkpoint()];
        assert_eq!((signed.origin(), signed.root()), (genuine.origin(), genuine.root()));
    }
}

fn text(text: &str) {
    if let Some(checkpoint) = read::<Checkpoint>(text) {
        assert_eq!(checkpoint.to_string(), text);
    }
    if let Some(cursor) = read::<Cursor>(text) {
        assert_eq!(cursor.to_string(), text);
    }
    read::<PublicKey>(text);
    read::<Offer>(text).iter().for_each(cosigns_nothing_new);
    read::<Cosignature>(text);
    read::<Proof>(text).iter().for_each(proves_nothing_new);
    if let Ok(entry) = AuditEntry::parse(text.as_bytes()) {
        let bytes = entry.to_bytes();
        assert!(bytes.len() <= MAX_ENTRY && AuditEntry::parse(&bytes).is_ok());
    }
}

/// Parses the text and checks that the value round-trips.
fn read<T: FromStr + Display + PartialEq + Debug>(text: &str) -> Option<T> {
    let value: T = text.parse().ok()?;
    assert_eq!(value.to_string().parse().ok().as_ref(), Some(&value));
    Some(value)
}
