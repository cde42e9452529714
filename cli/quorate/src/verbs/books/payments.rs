//! The references and notes of a statement's rows. Only the coordinator has them, so they are not
//! verified.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::Client;
use quorate_coordinator::store::{RequestId, books::PaymentReference};
use quorate_formats::statement::{StatementLine, StatementScope};
use quorate_proto::v1::{RowPayment, RowPaymentsQuery};

use crate::fail::Fail;

/// The most payments of one row, as in the coordinator's answers.
const MAX_PAYMENTS: usize = 16;

/// Adds the payments to lines that are ordered by time.
pub(super) async fn add_payments(
    client: &Client,
    scope: &StatementScope,
    lines: &mut [StatementLine],
) -> Result<(), Fail> {
    // Each answer covers hundreds of rows, so a coordinator that needs more never ends.
    let max_answers = lines.len();
    let mut paid = Vec::from_iter(lines.iter_mut().filter(|line| line.row.request_id.is_some()));
    let Some((first, last)) = paid.first().zip(paid.last()) else { return Ok(()) };
    let mut query = RowPaymentsQuery {
        wallet: scope.wallet.clone(),
        asset: scope.asset.to_string(),
        from_ms: first.row.time_ms,
        until_ms: last.row.time_ms.saturating_add(1),
        page: String::new(),
    };
    let by_row = paid.iter_mut().map(|line| (line.row.id.clone(), &mut line.references));
    let mut by_row = BTreeMap::from_iter(by_row);

    let mut books = client.books_api();
    for _ in 0..max_answers {
        let answer =
            client.with_extended_timeout(Duration::ZERO, books.list_row_payments(query.clone()));
        let answer = answer.await?;

        for RowPayment { row_id, id, is_transfer, idempotency_key, note } in answer.payments {
            let payments = by_row.get_mut(&row_id).filter(|payments| payments.len() < MAX_PAYMENTS);
            if let (Some(payments), Ok(id)) = (payments, <[u8; 32]>::try_from(id.as_ref())) {
                let id = RequestId::from_bytes(id);
                payments.push(PaymentReference {
                    id,
                    is_transfer,
                    reference: idempotency_key,
                    note,
                });
            }
        }
        if answer.next_page.is_empty() {
            return Ok(());
        }
        query.page = answer.next_page;
    }
    Err(Fail::failed("the coordinator's list does not end; check the coordinator"))
}
