//! The watcher's findings about each transaction of a block, and their effect on its rows.
//!
//! A *verdict* gives the rows their request id, or a mark such as `unsigned`. It also decides
//! whether a transfer to a deposit address is an *own payment*, which credits the customer, or gas.
//! Deposits and outflows are stored as *movements*. A *sighting* is one endpoint's report of a
//! movement at a height.

use std::collections::{HashMap, HashSet};

use quorate_chain_access::{directory::Directory, driver::Digest, movement::MovementKind};
use quorate_policy::{
    chain::{Asset, Chain, Family},
    wallet_selector::{WalletSelector, wallet_id},
};
use quorate_proto::books::{OWN_PAYMENT_MARK, Row, RowKind};

use super::{
    MovementState, Stored, Tx, decode_movement, entries::UNSIGNED, named, query_all, query_value,
};

/// The watcher's findings about the movements of one transaction.
#[derive(Default)]
pub(super) struct TransactionVerdict {
    /// The request for which the nodes signed it.
    request: Option<Digest>,
    /// The wallet selector of that request, which names its sender and any own recipient.
    selector: Option<String>,
    /// The mark of its losses, if an outflow is not verified.
    mark: Option<&'static str>,
    /// Whether an outflow is still being compared with the requests.
    is_undecided: bool,
    /// Whether such an outflow waits for a current cluster file.
    awaits_cluster_file: bool,
    /// The addresses of its outflows.
    senders: HashSet<String>,
    /// The addresses of its deposits.
    recipients: HashSet<String>,
}

impl TransactionVerdict {
    pub(super) fn has_outflow(&self) -> bool {
        !self.senders.is_empty()
    }

    /// Returns whether a row is a gain that a deposit movement reports.
    pub(super) fn has_deposit_for(&self, row: &Row) -> bool {
        row.amount.is_positive() && self.recipients.contains(&row.address)
    }

    /// Returns whether a row may still turn out to be a side of an own payment, or to be verified
    /// with a current cluster file.
    pub(super) fn is_open_for(&self, directory: &Directory, row: &Row) -> bool {
        self.awaits_cluster_file
            || (self.is_undecided && self.paid_account(directory, row).is_some())
    }

    pub(super) fn apply_to(&self, directory: &Directory, row: &mut Row) {
        row.request_id = self.request.map(hex::encode);

        if let Some(account) = self.paid_account(directory, row) {
            self.classify(directory, account, row);
        }

        // A loss that a trace has shown is marked as unsigned already.
        if let Some(mark) = self.mark
            && row.amount.is_negative()
            && !row.has_mark(mark)
        {
            row.marks.push(mark.to_owned());
        }
    }

    /// Returns the deposit address's account, such as `hot/7`, if a row is either side of a
    /// transfer to it from another watched address.
    fn paid_account<'a>(&self, directory: &'a Directory, row: &Row) -> Option<&'a str> {
        if row.kind != RowKind::Internal || row.has_mark(UNSIGNED) {
            return None;
        }
        let own = Some(&row.address);
        let other = row.counterparty.as_ref();
        let (payer, payee) = if row.amount.is_negative() { (own, other?) } else { (other, own?) };

        // A sender's own gain is change, or the proceeds of its call.
        if self.senders.contains(payee) {
            return None;
        }

        // A transfer that a search has found has no deposit movement. On Bitcoin, only the change
        // of an address among the inputs lacks one.
        let is_from_sender = payer.is_some_and(|payer| self.senders.contains(payer));
        let is_through_contract = row.block_hash.is_some();
        let is_found =
            directory.chain.family() != Family::Bitcoin && (is_from_sender || is_through_contract);
        if !is_found && !self.recipients.contains(payee) {
            return None;
        }

        directory.account(payee).filter(|account| wallet_id(account) != *account)
    }

    /// Sets the kind of a row of a transfer to the deposit address with this account.
    fn classify(&self, directory: &Directory, account: &str, row: &mut Row) {
        if self.is_named_recipient(directory, account) {
            if directory.chain.family() != Family::Bitcoin
                && Asset::parse(&row.asset) == Ok(Asset::Native)
                && self.parsed_selector().is_some_and(|selector| selector.child.is_none())
            {
                row.kind = RowKind::TopUp;
            }
            return;
        }

        // A thief must not be credited for paying a deposit address with a leaked key.
        if self.has_outflow() && self.mark.is_none() {
            row.kind =
                if row.amount.is_negative() { RowKind::Withdrawal } else { RowKind::Deposit };
            row.marks.push(OWN_PAYMENT_MARK.to_owned());
        }
    }

    /// Returns whether the request names the deposit address with this account as its recipient.
    fn is_named_recipient(&self, directory: &Directory, account: &str) -> bool {
        let Some(selector) = self.parsed_selector() else { return false };
        let Ok(paid) = WalletSelector::parse(account) else { return false };

        // The wallet may have another id by now, which its sending address then has too.
        let mut sending_accounts = self.senders.iter().filter_map(|from| directory.account(from));
        let is_same_wallet = selector.wallet == paid.wallet
            || sending_accounts.any(|sender| wallet_id(sender) == paid.wallet);
        is_same_wallet && selector.to_child == paid.child
    }

    fn parsed_selector(&self) -> Option<WalletSelector<'_>> {
        WalletSelector::parse(self.selector.as_ref()?).ok()
    }
}

/// Returns the verdicts in a block, by transaction.
fn verdicts_in(
    tx: &Tx<'_>,
    chain: Chain,
    height: u64,
) -> Stored<HashMap<String, TransactionVerdict>> {
    let select = "SELECT body, state, request, id IN (SELECT movement FROM unknown_signer) \
        FROM movement WHERE has_quorum \
        AND id IN (SELECT movement FROM sighting \
            WHERE follower IN (SELECT id FROM follower WHERE chain = :chain) AND height = :height)";
    let movements: Vec<(String, String, Option<Digest>, bool)> =
        query_all(tx, select, named![chain, height])?;

    let mut verdicts = HashMap::<String, TransactionVerdict>::new();
    for (body, state, request, has_unknown_signer) in movements {
        let movement = decode_movement(&body)?;
        let verdict = verdicts.entry(movement.transaction).or_default();
        if movement.kind == MovementKind::Deposit {
            verdict.recipients.insert(movement.address);
            continue;
        }
        verdict.senders.insert(movement.address);

        let state = MovementState::parse(&state);
        verdict.is_undecided |= matches!(state, Some(MovementState::New | MovementState::Matched));
        verdict.awaits_cluster_file |= has_unknown_signer && state == Some(MovementState::Matched);
        match state {
            Some(MovementState::Signed) => {
                let select = "SELECT sender FROM request \
                    WHERE fingerprint IN (:exact, :partial) AND id = :request";
                let values = named![exact = movement.exact, partial = movement.partial, request];
                verdict.request = request;
                verdict.selector = query_value(tx, select, values)?;
            }
            Some(MovementState::Expected) => {}
            Some(MovementState::Unsigned | MovementState::Answered) => {
                verdict.mark = Some(UNSIGNED);
            }
            // An unsigned outflow in the same transaction matters more.
            _ => verdict.mark = verdict.mark.or(Some("unverified")),
        }
    }
    Ok(verdicts)
}

/// The verdicts of the block that was last asked about. Rows are finished block by block.
#[derive(Default)]
pub(super) struct VerdictCache {
    height: Option<u64>,
    verdicts: HashMap<String, TransactionVerdict>,
}

impl VerdictCache {
    /// Returns the verdict on a row's transaction, if that has a movement.
    pub(super) fn get(
        &mut self,
        tx: &Tx<'_>,
        chain: Chain,
        row: &Row,
    ) -> Stored<Option<&TransactionVerdict>> {
        let Some(transaction) = &row.transaction_hash else { return Ok(None) };
        if self.height != Some(row.block) {
            self.verdicts = verdicts_in(tx, chain, row.block)?;
            self.height = Some(row.block);
        }
        Ok(self.verdicts.get(transaction))
    }
}
