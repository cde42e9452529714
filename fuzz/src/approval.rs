//! Checks that every decoded transaction can be shown to an approver in full and signed.

use quorate_policy::approval::{Approval, Decision, summary_lines};
use quorate_policy::intent::{Intent, MAX_NOTE};
use quorate_policy::statement::{Statement, StatementHeader};

/// Checks that a transaction summary fits in an approval whose other fields have maximum length,
/// and survives parsing.
///
/// # Panics
/// If it does not.
pub fn fits(raw: &[u8], rendering: &[String]) {
    let longest = "z".repeat(64);
    let intent = Intent {
        cluster_id: longest.clone(),
        key_id: [0; 32],
        wallet: longest.clone(),
        chain: longest.clone(),
        raw_tx: raw.to_vec(),
        initiator: longest.clone(),
        idempotency_key: longest.clone(),
        created_ms: 0,
        expires_ms: 1,
        note: "z".repeat(MAX_NOTE),
    };

    let common = StatementHeader {
        cluster: longest.clone(),
        person: longest.clone(),
        credential: longest,
        nonce: [0; 16],
        issued_ms: 0,
        expires_ms: 1,
    };

    let lines = summary_lines(&intent, rendering);
    let approval =
        Statement::Approval(Approval::new(common, &intent, [0; 32], Decision::Approve, lines));
    assert_eq!(Statement::parse(&approval.render()), Ok(approval));
}
