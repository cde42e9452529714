//! Finds the addresses that were paid and that resemble given ones.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::Address,
    text::appearance::{appearance, lookalike_starts},
};

use super::insist_on_indexes;
use crate::store::{
    StoreError,
    search::terms,
    sql::{Database, params},
    steps::exists,
};

/// Lists the distinct recipients in a range. It seeks from each to the next, so that the work does
/// not depend on how often they were paid.
const RECIPIENTS: &str = "WITH RECURSIVE seen (recipient) AS ( \
     SELECT min(recipient) FROM payment_transfer WHERE recipient > ?1 AND recipient < ?2 \
     UNION ALL \
     SELECT (SELECT min(later.recipient) FROM payment_transfer AS later \
         WHERE later.recipient > seen.recipient AND later.recipient < ?2) \
     FROM seen WHERE seen.recipient IS NOT NULL) \
     SELECT recipient FROM seen WHERE recipient IS NOT NULL";

/// Finds a payment to a recipient: a transfer that is in a block, or a signed raw transaction,
/// whose outcome the coordinator never learns. A request alone must not make an address known.
const PAYMENT: &str = "SELECT 1 FROM payment_transfer AS moved \
     JOIN payment ON payment.number = moved.number JOIN request ON request.id = payment.id \
     LEFT JOIN transfer ON transfer.id = payment.id \
     WHERE moved.recipient = ?1 AND moved.amount <> ?2 \
     AND (transfer.state IN ('included', 'final') OR transfer.id IS NULL AND request.state = 'released') \
     LIMIT 1";

pub(in crate::store) fn resembling(
    db: &dyn Database,
    addresses: &[Address],
) -> Result<Vec<Address>, StoreError> {
    insist_on_indexes(db)?;
    let texts = Vec::from_iter(addresses.iter().map(ToString::to_string));
    let appearances = BTreeSet::from_iter(texts.iter().map(|text| appearance(text)));
    let starts = BTreeSet::from_iter(texts.iter().flat_map(|text| lookalike_starts(text)));

    // All queries are queued before the first answer is read, to save round trips.
    let mut answers = Vec::new();
    for start in starts {
        // The tilde sorts after every character of an address.
        let end = format!("{start}~");
        answers.push(db.ask(RECIPIENTS, params![start, end])?);
    }

    let mut candidates = Vec::new();
    for answer in answers {
        for mut row in answer.wait()? {
            let recipient: String = row.take(0)?;
            if appearances.contains(&appearance(&recipient)) {
                candidates.push(recipient);
            }
        }
    }

    let zero = terms::of_amount(Amount::ZERO);
    let mut paid = Vec::new();
    for recipient in candidates {
        if exists(db, PAYMENT, params![recipient, zero])?
            && let Ok(address) = Address::parse(&recipient)
        {
            paid.push(address);
        }
    }
    Ok(paid)
}
