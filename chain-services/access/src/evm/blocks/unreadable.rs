//! The little that is known of a transaction whose fields or receipt cannot be read.

use alloy_primitives::{Address, B256};
use serde_json::value::RawValue;

use super::{Transaction, own_transaction, receipts::BlockResults, signed_fingerprint};
use crate::{
    evm::logs::account,
    mentions::MentionScanner,
    movement::{Block, Movement},
    unreadable::{UnreadableTransaction, field},
};

/// Lists a transaction as unreadable, and adds its outflow if a watched address has sent it. `tx`
/// is `None` if its own fields are malformed.
///
/// Its token transfers are dropped: without their transaction, a signed payment would pass for a
/// theft.
pub(super) fn add_unreadable(
    position: usize,
    json: &RawValue,
    tx: Option<&Transaction<'_>>,
    results: &mut BlockResults,
    scanner: &MentionScanner<'_>,
    block: &mut Block,
) {
    let directory = scanner.directory;
    let hash = tx.map(|tx| tx.hash).or_else(|| field::<B256>(json, "/hash"));
    let mut addresses = scanner.find_in_json(json);

    if let Some(hash) = hash {
        let sender = match tx {
            Some(tx) => Some(tx.from),
            None => field::<Address>(json, "/from").or_else(|| results.watched_sender(hash)),
        };
        if let Some(sender) = sender.map(account).filter(|sender| directory.has(*sender)) {
            addresses.insert(sender);
            let tokens = results.transfers.get(&hash).map(Vec::as_slice).unwrap_or_default();
            block.movements.push(match tx {
                Some(tx) => own_transaction(directory.chain, json, tx, tokens),
                None => {
                    let exact = signed_fingerprint(directory.chain, json);
                    Movement::unreadable(sender, &hash.to_string(), exact)
                }
            });
        }
        addresses.extend(results.discard(hash, directory));
    }

    let id = hash.map(|hash| hash.to_string());
    block.unreadable.push(UnreadableTransaction { position, id, addresses });
}
