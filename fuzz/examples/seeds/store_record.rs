//! Seeds of the `store_record` target.

use std::fs;
use std::path::Path;

use quorate_core::codec::Writer;
use quorate_fuzz::store::{owner, secret};
use quorate_policy::chain::{Asset, Chain};
use quorate_signer_node::fuzzing::RECORDS;
use quorate_signer_node::seal::{Effort, Vault};

use crate::{Seeds, named};

pub fn seeds(folder: &Path) -> Seeds {
    let path = folder.join("seeds/data-key");
    if fs::read(&path).is_ok_and(|bytes| Vault::unlock(&secret(), owner(), &bytes).is_err()) {
        let (_, wrapped) =
            Vault::create(&secret(), owner(), Effort::new(8, 1)).expect("a data key");
        fs::write(&path, wrapped).expect("the data key");
    }
    let statement =
        fs::read(folder.join("corpus/statement/freeze-signed")).expect("a seed of another target");
    let document =
        fs::read(folder.join("corpus/policy_document/full")).expect("a seed of another target");
    let record = |write: &dyn Fn(&mut Writer)| {
        let mut out = Writer::default();
        write(&mut out);
        out.finish()
    };
    let order = |out: &mut Writer| {
        out.var(b"treasury")
            .bytes(&[1; 32])
            .u32(0)
            .var(b"ed25519")
            .u16(2)
            .u32(1)
            .var(&[0, 1])
            .u8(0);
    };
    let debit = |to: &[u8], asset: &Asset| {
        record(&|out| {
            out.var(b"hot")
                .var(Chain::SolanaDevnet.to_string().as_bytes())
                .var(to)
                .var(asset.to_string().as_bytes());
            out.bytes(&[0; 31]).u8(9);
        })
    };
    let mint = Asset::SplMint([8; 32]);
    let to = quorate_policy::chain::Address::from_bytes([4; 32]).to_string();
    let out = named([
        (
            "ceremony-stored",
            record(&|out| {
                out.u8(1);
                order(out);
                out.var(b"part").bytes(&[2; 32]);
            }),
        ),
        (
            "ceremony-active",
            record(&|out| {
                out.u8(2);
                order(out);
                out.bytes(&[3; 32]).bytes(&[2; 32]);
            }),
        ),
        (
            "clock-mark",
            record(&|out| {
                out.u64(1_700_000_000_000).u64(1_699_999_999_000).u64(5_000).bytes(&[6; 16]);
            }),
        ),
        (
            "head-empty",
            // 80 bytes for each table, however many the store has.
            (1..64)
                .map(|tables| vec![0; tables * 80 + 4])
                .find(|head| is_record(head))
                .unwrap_or_default(),
        ),
        (
            "intent-announced",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u64(1).u64(2).u64(3).bytes(&[4; 32]);
            }),
        ),
        (
            "intent-withdrawn",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]);
            }),
        ),
        (
            "ledger-booked",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u32(0).var(&[2; 32]);
                out.u64(3).u64(4).bytes(&[5; 32]);
                out.u32(1).var(&[6; 32]).bytes(&[1; 32]).u32(3);
                out.var(&debit(to.as_bytes(), &Asset::Native))
                    .var(&debit(to.as_bytes(), &mint))
                    .var(&debit(b"", &Asset::Native));
                out.u16(2).u32(1).var(&record(&|out| {
                    out.var(b"wallet/hot/native").u64(3_600_000).u8(0);
                    out.bytes(&[0; 31]).u8(9);
                }));
                out.var(&record(&|out| {
                    out.bytes(&[7; 32]).u32(0).u32(0);
                    out.u32(2).var(&[8; 32]).var(&[9; 32]);
                }));
            }),
        ),
        (
            "ledger-waived",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]).u64(3);
            }),
        ),
        (
            "ledger-given-back",
            record(&|out| {
                out.u8(3).bytes(&[1; 32]).u32(1);
            }),
        ),
        (
            "order",
            record(&|out| {
                // The first release stored its freeze state after the statements.
                out.u64(1).u64(2).u32(1).var(&statement).var(&[&[1, 0][..], &[0; 24]].concat());
            }),
        ),
        ("greeting", [&[3][..], &[7; 52]].concat()),
        ("note-keep", [&[6, 1][..], &[7; 32], &[0; 7], &[3]].concat()),
        ("note-kept", [&[6, 2][..], &[7; 16], &[0; 7], &[2], &[8; 64]].concat()),
        (
            "peer-message",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).u32(0).var(b"envelope");
            }),
        ),
        (
            "sharing-known",
            record(&|out| {
                out.u8(1).bytes(&[1; 32]).var(b"hot").bytes(&[2; 32]);
                out.var(b"part").u32(1).var(b"part").u64(3).bytes(&[4; 32]);
            }),
        ),
        (
            "sharing-prepared",
            record(&|out| {
                out.u8(2).bytes(&[1; 32]).u32(1).u32(0).bytes(&[2; 32]);
                out.bytes(&[3; 32]).u8(1).var(b"part").bytes(&[4; 32]).bytes(&[5; 32]);
            }),
        ),
        (
            "sharing-active",
            record(&|out| {
                out.u8(3).bytes(&[1; 32]).u32(1).u32(0).u64(3);
                out.bytes(&[4; 32]).bytes(&[5; 32]);
            }),
        ),
        (
            "sharing-retired",
            record(&|out| {
                out.u8(4).bytes(&[1; 32]).u64(3).u32(1).var(&statement);
            }),
        ),
        (
            "sharing-blind",
            record(&|out| {
                out.u8(8).bytes(&[0; 32]).u64(3);
            }),
        ),
        (
            "policy",
            record(&|out| {
                out.u64(1).u64(2).var(&document).u32(1).var(&statement);
            }),
        ),
    ]);
    let mut out = out;
    let (key, place, time) = ([1; 32], [0, 0, 0, 1, 0, 0, 0, 0], 3_u64.to_be_bytes());
    let text = record(&|out| {
        out.var(b"text");
    });
    let fields: [(&str, &[&[u8]]); 13] = [
        ("check", &[&key, &key, &key, &[0; 4], &text, &text]),
        ("pair-active", &[&[2], &key, &[0; 4], &key, &key]),
        ("pair-poisoned", &[&[4], &key, &[0; 4], &key, &time, &text]),
        ("pair-prepared", &[&[1], &key, &[0; 4], &key, &key, &[0; 4]]),
        ("pair-rekeying", &[&[3], &key, &[0; 4]]),
        ("sharing-confirmed", &[&[6], &key, &key, &time]),
        ("sharing-conflict", &[&[10], &key, &time, &text, &text]),
        ("sharing-exported", &[&[9], &key, &key, &time, &[0; 4]]),
        ("sharing-inherited", &[&[12], &key, &place, &text]),
        ("sharing-joined", &[&[11], &key, &place, &time]),
        ("sharing-late", &[&[14], &[0; 32], &time]),
        ("sharing-noted", &[&[7], &key, &place, &key]),
        ("sharing-restored", &[&[5], &key, &place, &time]),
    ];
    out.extend(fields.map(|(name, fields)| (name.to_owned(), fields.concat())));
    let stale = out.iter().filter(|(_, bytes)| !is_record(bytes));
    let stale: Vec<_> = stale.map(|(name, _)| name).collect();
    assert!(stale.is_empty(), "{stale:?} do not decode; update them");
    out.insert("data-key".to_owned(), fs::read(&path).expect("the data key"));
    out
}

fn is_record(bytes: &[u8]) -> bool {
    let mut decoders = RECORDS.iter();
    decoders.any(|(_, recode)| recode(bytes).as_deref() == Some(bytes))
}
