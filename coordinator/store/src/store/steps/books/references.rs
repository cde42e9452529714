//! Finds the transfers and raw requests that rows paid.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount,
    intent::SignedIntent,
    payload::{Payload, PayloadKind},
};
use quorate_proto::books::{Row, RowKind};

use super::{batch, index::id_bytes};
use crate::store::{
    StoreError,
    books::{ListedRow, PaymentReference},
    sql::{self, Database},
};

/// The most references of one row.
const MAX_REFERENCES: usize = 16;

/// Selects the transfers that attempts pay. In both queries, the first column is the signed request
/// that a row names, and the others describe the payment.
const TRANSFERS: &str = "SELECT linked, id, idempotency_key, signed_intent FROM transfer_link CROSS JOIN request \
     WHERE request.id = transfer_link.transfer AND linked IN ({keys}) ORDER BY request.rowid";

const REQUESTS: &str =
    "SELECT id, id, idempotency_key, signed_intent FROM request WHERE id IN ({keys})";

struct Payment {
    reference: PaymentReference,
    /// Known only for a transfer that is not archived.
    output: Option<Output>,
}

struct Output {
    recipient: String,
    amount: Amount,
}

/// Fills in the references of these rows.
pub(super) fn attach(db: &dyn Database, rows: &mut [ListedRow]) -> Result<(), StoreError> {
    let ids = rows.iter().filter_map(|listed| listed.row.request_id.as_deref());
    let ids: BTreeSet<_> = ids.map(id_bytes).collect::<Result<_, _>>()?;
    let mut payments = BTreeMap::<String, Vec<Payment>>::new();
    // Only one chunk of signed intents is in memory at a time.
    for chunk in Vec::from_iter(ids).chunks(batch::CHUNK) {
        for (sql, is_transfer) in [(TRANSFERS, true), (REQUESTS, false)] {
            let unmatched = chunk.iter().filter(|id| !payments.contains_key(&hex::encode(id)));
            for mut row in batch::select(db, sql, &Vec::from_iter(unmatched))? {
                let signed_for = hex::encode(row.take::<[u8; 32]>(0)?);
                payments.entry(signed_for).or_default().extend(read(row, is_transfer)?);
            }
        }
    }

    for listed in rows {
        if let Some(payments) = listed.row.request_id.as_ref().and_then(|id| payments.get(id)) {
            listed.references = paid_by(&listed.row, payments);
        }
    }
    Ok(())
}

fn read(mut row: sql::Row, is_transfer: bool) -> Result<Option<Payment>, StoreError> {
    let signed = SignedIntent::decode(&row.take::<Bytes>(3)?).ok();
    let intent = signed.as_ref().map(SignedIntent::intent);
    // An archived request may have been an attempt, whose key is the relayer's and no reference.
    if !is_transfer && intent.is_none_or(|intent| PayloadKind::of(&intent.raw_tx).is_some()) {
        return Ok(None);
    }

    let output = match intent.map(|intent| Payload::decode(&intent.raw_tx)) {
        Some(Ok(Some(Payload::Transfer(transfer)))) => {
            Some(Output { recipient: transfer.recipient.to_string(), amount: transfer.amount })
        }
        _ => None,
    };
    let note = intent.map(|intent| intent.note.clone()).unwrap_or_default();
    let reference =
        PaymentReference { id: row.take(1)?, is_transfer, reference: row.take(2)?, note };
    Ok(Some(Payment { reference, output }))
}

/// Selects a row's payments among those of its transaction: by recipient, then by amount.
fn paid_by(row: &Row, payments: &[Payment]) -> Vec<PaymentReference> {
    if let [only] = payments {
        return vec![only.reference.clone()];
    }
    if row.kind == RowKind::Fee {
        return Vec::new();
    }

    let recipient =
        if row.amount.is_negative() { row.counterparty.as_ref() } else { Some(&row.address) };
    let mut to_recipient = Vec::new();
    let mut with_amount = Vec::new();
    for payment in payments {
        let Some(output) = &payment.output else { continue };
        if Some(&output.recipient) == recipient {
            to_recipient.push(&payment.reference);
            if output.amount == row.amount.magnitude() {
                with_amount.push(&payment.reference);
            }
        }
    }

    let matching = if with_amount.is_empty() { to_recipient } else { with_amount };
    matching.into_iter().take(MAX_REFERENCES).cloned().collect()
}
