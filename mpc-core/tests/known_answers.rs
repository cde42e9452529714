//! Compares the messages and stored records of seeded runs with the files in `vectors/`, which its
//! README describes.

mod runs;

use std::fs;
use std::path::{Path, PathBuf};

use quorate_core::backup::Backup;
use quorate_core::dkg::{DkgCertificate, Pending};
use quorate_core::envelope::Kind;
use quorate_core::id::PartyIndex;
use quorate_core::identity::{ExchangeKey, IdentityPublic};
use quorate_core::keys::KeyShare;
use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Certificate, Prepared};
use quorate_core::roster::{Member, Roster};
use quorate_core::{Fault, evidence, export};

use crate::records::Record;

/// The edition that this build writes.
const EDITION: u32 = 1;

fn file(edition: u32, name: &str) -> PathBuf {
    Path::new(crate::CORE_FOLDER).join(format!("vectors/{edition}/{name}.txt"))
}

/// The blocks of a file, in every edition.
fn blocks(name: &str) -> Vec<Record> {
    let read = |edition| {
        let blocks = Record::parse(&fs::read_to_string(file(edition, name)).unwrap());
        assert!(!blocks.is_empty());
        blocks
    };
    (1..=EDITION).flat_map(read).collect()
}

fn roster(record: &Record) -> Roster {
    let member = |(index, keys): (u16, &[u8])| Member {
        index: PartyIndex::new(index).unwrap(),
        identity: IdentityPublic::from_bytes(keys[..32].try_into().unwrap()).unwrap(),
        exchange: keys[32..].try_into().unwrap(),
    };
    Roster::new((1..).zip(record.bytes("roster").chunks(64)).map(member)).unwrap()
}

fn share(record: &Record) -> KeyShare {
    KeyShare::dangerous_from_bytes(&record.bytes("share")).unwrap()
}

#[test]
fn seeded_runs_match_the_known_answer_files() {
    for (name, text) in runs::all() {
        let path = file(EDITION, name);
        // An existing file is never overwritten.
        if std::env::var_os("QUORATE_GENERATE").is_some() && !path.exists() {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &text).unwrap();
        }
        let known = fs::read_to_string(&path).unwrap();
        for (number, (now, known)) in (1..).zip(text.lines().zip(known.lines())) {
            assert!(now == known, "line {number} of {name}.txt differs");
        }
        assert_eq!(text.lines().count(), known.lines().count(), "{name}.txt");
    }
}

#[test]
fn every_stored_key_generation_and_import_is_finished() {
    for record in blocks("dkg").into_iter().chain(blocks("import")) {
        let pending = Pending::dangerous_from_bytes(&record.bytes("stored Share")).unwrap();
        let certificate = record.bytes("stored Certificate");
        let certificate = DkgCertificate::decode(&roster(&record), &certificate).unwrap();
        let output = pending.finish(certificate.parts().values()).unwrap();
        assert_eq!(output.share.public(), share(&record).public());
    }
}

#[test]
fn every_stored_reshare_is_activated() {
    for record in ["reshare", "batch", "possession"].into_iter().flat_map(blocks) {
        let prepared = Prepared::dangerous_from_bytes(&record.bytes("stored Share")).unwrap();
        let certificate = Certificate::decode(&record.bytes("stored Certificate")).unwrap();
        let share = prepared.activate(&certificate).unwrap().share.unwrap();
        let lineage = Lineage::decode(&record.bytes("lineage")).unwrap();
        assert_eq!(share.public(), lineage.active());
        assert_eq!(lineage.chain(), [certificate]);
    }
}

#[test]
fn every_backup_and_export_opens() {
    for record in blocks("backup") {
        let key = record.array("recovery key").into();
        let key = ExchangeKey::dangerous_from_bytes(&key).unwrap();
        let share = share(&record);
        let backup = Backup::decode(&record.bytes("backup")).unwrap();
        let restored = backup.restore(share.public(), share.index(), &key).unwrap();
        assert_eq!(restored.dangerous_to_bytes(), share.dangerous_to_bytes());
        let gifts = ["export 1", "export 2"].map(|name| record.bytes(name));
        let opened = export::open(gifts, &key, &record.array("reason"), share.public());
        assert_eq!(opened.unwrap().refused, []);
    }
}

#[test]
fn stored_evidence_still_blames_the_same_party() {
    let faults = [
        ("complaint", Fault::InvalidShare),
        ("echo", Fault::EchoUnsupported { message: Kind::DkgRound1 }),
        ("blame", Fault::InvalidSignatureShare),
    ];
    for (name, expected) in faults {
        for record in blocks(name) {
            let verdict = evidence::verify(&roster(&record), &record.bytes("evidence"));
            let (culprit, fault) = verdict.unwrap();
            assert_eq!(*culprit.as_bytes(), record.array("cheat"));
            assert_eq!(fault, expected);
        }
    }
}
