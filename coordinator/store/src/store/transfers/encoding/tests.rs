//! Pins the stored bytes. They are spelt out field by field, apart from the code that writes them.

use super::*;

/// Encodes a number with a tag below 16.
fn number(tag: u8, value: u8) -> Vec<u8> {
    vec![tag << 3, value]
}

/// Encodes fewer than 128 bytes with a tag below 16.
fn field(tag: u8, value: impl AsRef<[u8]>) -> Vec<u8> {
    let value = value.as_ref();
    [&[(tag << 3) | 2, value.len().try_into().unwrap()], value].concat()
}

fn id(byte: u8) -> RequestId {
    RequestId::from_bytes([byte; 32])
}

#[track_caller]
fn check_progress(fields: &[Vec<u8>], expected: &TransferProgress) {
    assert_eq!(&decode_progress(fields.concat().into()).unwrap(), expected);
    assert_eq!(encode_progress(expected), fields.concat());
}

#[track_caller]
fn check_closing(row: &ClosingRow, expected: &Closing) {
    assert_eq!(&row.clone().decode().unwrap(), expected);
    assert_eq!(&ClosingRow::encode(expected), row);
}

fn row(fields: &[Vec<u8>]) -> ClosingRow {
    ClosingRow { detail: fields.concat(), ..ClosingRow::default() }
}

#[test]
fn each_fact_of_the_progress_keeps_its_stored_bytes() {
    let report = |block| v1::ChainReport { block, ..Default::default() };
    let received = v1::ReceivedAmount { amount: "4".into(), ..Default::default() };
    let origin =
        |relayer: &str, issued_ms| Some(ReportOrigin { relayer: relayer.into(), issued_ms });
    let empty = || TransferProgress { is_announced: true, ..TransferProgress::default() };

    for (fields, expected) in [
        (vec![], empty()),
        (vec![field(1, "5 SOL")], TransferProgress { amount_text: "5 SOL".into(), ..empty() }),
        (vec![number(2, 9)], TransferProgress { expires_ms: 9, ..empty() }),
        (
            vec![field(4, report(1).encode_to_vec()), field(5, "relayer"), number(6, 7)],
            TransferProgress {
                report: Some(report(1)),
                report_origin: origin("relayer", 7),
                ..empty()
            },
        ),
        // A signature has outdated the report.
        (
            vec![field(5, "relayer")],
            TransferProgress { report_origin: origin("relayer", 0), ..empty() },
        ),
        (
            vec![field(7, report(2).encode_to_vec())],
            TransferProgress { chain_report: Some(report(2)), ..empty() },
        ),
        (vec![field(8, [3; 32])], TransferProgress { awaiting_approval: Some(id(3)), ..empty() }),
        (vec![number(9, 1)], TransferProgress { has_non_signing_commitments: true, ..empty() }),
        (vec![number(11, 2)], TransferProgress { report_events: 2, ..empty() }),
        (vec![number(12, 3)], TransferProgress { reported_payment_events: 3, ..empty() }),
        (vec![number(13, 1)], TransferProgress { is_announced: false, ..empty() }),
        (
            vec![field(14, received.encode_to_vec())],
            TransferProgress { received: Some(received), ..empty() },
        ),
        (vec![number(15, 8)], TransferProgress { relearnt_ms: Some(8), ..empty() }),
        // Tag 16 takes two bytes.
        (vec![vec![0x80, 1, 1]], TransferProgress { is_unrepeated: true, ..empty() }),
        (vec![vec![0x88, 1, 1]], TransferProgress { is_wait_logged: true, ..empty() }),
    ] {
        check_progress(&fields, &expected);
    }

    assert_eq!(decode_progress(number(10, 1).into()), Ok(empty()));
}

#[test]
fn each_fact_of_a_round_keeps_its_stored_bytes() {
    let retry = EndedBy::Retry { id: id(2), evidence: "end".into() };
    let empty = Round::default;

    for (fields, round) in [
        (vec![], empty()),
        (vec![field(1, [1; 32])], Round { conflict_key: Some([1; 32]), ..empty() }),
        (vec![field(2, "end")], Round { ended_by: Some(EndedBy::Proof("end".into())), ..empty() }),
        (vec![field(2, "end"), field(3, [2; 32])], Round { ended_by: Some(retry), ..empty() }),
        (
            vec![field(4, "a"), field(4, "b")],
            Round { observations: vec!["a".into(), "b".into()], ..empty() },
        ),
        (vec![number(5, 1)], Round { is_unpaid: true, ..empty() }),
        (vec![number(6, 1)], Round { has_lost_signature: true, ..empty() }),
        (vec![number(7, 1)], Round { is_relearnt: true, ..empty() }),
    ] {
        let expected = TransferProgress { rounds: vec![round], ..TransferProgress::default() };
        check_progress(&[field(3, fields.concat()), number(13, 1)], &expected);
    }
}

#[test]
fn each_fact_of_the_closing_keeps_its_stored_bytes() {
    let empty = Closing::default;
    check_closing(&row(&[]), &empty());
    check_closing(&row(&[number(3, 9)]), &Closing { since_ms: Some(9), ..empty() });
    check_closing(&row(&[number(8, 1)]), &Closing { is_abandoned: true, ..empty() });
    check_closing(
        &ClosingRow { due_ms: Some(0), tries: 2, ..row(&[]) },
        &Closing { due_ms: Some(0), tries: 2, ..empty() },
    );
    check_closing(
        &ClosingRow { waivers: Some(r#"{"waivers":["61","62"]}"#.into()), ..row(&[]) },
        &Closing { non_signing_commitments: vec!["a".into(), "b".into()], ..empty() },
    );

    let reason = v1::Reason { code: "limit".into(), ..Default::default() };
    for (name, cause) in [
        ("deny", Event::Deny),
        ("cancel", Event::Cancel),
        ("expire", Event::Expire),
        ("fail", Event::Fail),
    ] {
        let stop = Some(Stop { cause, reasons: vec![reason.clone()] });
        let fields = [field(1, name), field(2, reason.encode_to_vec())];
        check_closing(&row(&fields), &Closing { stop, ..empty() });
    }

    for reason in UnknownReason::ALL {
        for (holder_field, key_holder) in [(vec![], None), (field(7, [4; 32]), Some(id(4)))] {
            let obstacle = Some(PublishedObstacle { reason, key_holder });
            let fields = [field(6, reason.as_str()), holder_field];
            check_closing(&row(&fields), &Closing { obstacle, ..empty() });
        }
    }

    for (flag, is_observed, is_ended_by_approvers) in
        [(vec![], false, false), (number(5, 1), true, false), (number(9, 1), false, true)]
    {
        let proof = Some(ClosingProof {
            commitments: vec!["a".into()],
            is_observed,
            is_ended_by_approvers,
        });
        check_closing(&row(&[field(4, "a"), flag]), &Closing { proof, ..empty() });
    }
}

#[test]
fn a_damaged_field_is_refused_and_not_read_as_absent() {
    for progress in [
        field(3, field(1, [1; 31])),
        field(3, [field(2, "end"), field(3, [2; 31])].concat()),
        field(3, field(3, [2; 32])),
        field(8, [3; 33]),
    ] {
        assert_eq!(decode_progress(progress.into()), Err(UNREADABLE));
    }

    for closing in [
        row(&[field(1, "other")]),
        row(&[field(6, "key_taken"), field(7, [4; 31])]),
        ClosingRow { waivers: Some(r#"{"waivers":["6"]}"#.into()), ..row(&[]) },
    ] {
        assert_eq!(closing.decode(), Err(UNREADABLE));
    }
}
