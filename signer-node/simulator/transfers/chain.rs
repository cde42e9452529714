//! A chain that accepts every signed transaction in any order, unless one of its coins is spent. The
//! invariants use only these transactions, and none of the node's code.

use std::collections::BTreeSet;

use quorate_node_state::id::TransferId;

/// One output to a recipient.
#[derive(Clone, Debug)]
pub(super) struct Payment {
    /// The initiator's idempotency key.
    pub(super) key: u8,
    /// The transfer id; `None` for a raw request.
    pub(super) transfer: Option<TransferId>,
    /// The transfer's round.
    pub(super) round: usize,
}

impl Payment {
    const fn duplicates(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

#[derive(Clone, Debug)]
pub(super) struct Transaction {
    pub(super) inputs: Vec<u64>,
    pub(super) payments: Vec<Payment>,
    /// The amounts and the fee, in satoshi.
    pub(super) outflow: u64,
}

impl Transaction {
    fn pays(&self, transfer: &TransferId) -> bool {
        self.payments.iter().any(|payment| payment.transfer.as_ref() == Some(transfer))
    }
}

struct SignedTransaction {
    transaction: Transaction,
    signers: Vec<usize>,
    is_confirmed: bool,
}

#[derive(Default)]
pub(super) struct ModelChain {
    /// The signed transactions that are confirmed or still can be.
    payable: Vec<SignedTransaction>,
    spent: BTreeSet<u64>,
    /// The transfers of all signed transactions.
    signed: BTreeSet<TransferId>,
    /// The transfers that are reported as never signed.
    void: BTreeSet<TransferId>,
    /// The idempotency keys of the closed transfers.
    closed: BTreeSet<u8>,
}

impl ModelChain {
    /// Adds a signed transaction. Fails if any order of confirmations would violate an invariant.
    pub(super) fn submit(&mut self, new: &Transaction, signers: &[usize]) -> Result<(), String> {
        self.signed.extend(new.payments.iter().filter_map(|payment| payment.transfer));
        self.check_void()?;
        if new.inputs.iter().any(|coin| self.spent.contains(coin)) {
            return Ok(());
        }
        for (position, payment) in new.payments.iter().enumerate() {
            let others = self.payable.iter().map(|other| &other.transaction);
            let compatible =
                others.filter(|other| other.inputs.iter().all(|coin| !new.inputs.contains(coin)));
            let mut payments =
                compatible.flat_map(|other| &other.payments).chain(&new.payments[..position]);
            if payments.any(|other| other.duplicates(payment)) {
                return Err(format!("payout {} can be paid twice", payment.key));
            }
        }
        let (transaction, signers) = (new.clone(), signers.to_vec());
        self.payable.push(SignedTransaction { transaction, signers, is_confirmed: false });
        self.check_closed()
    }

    /// Notes that a transfer is closed. Fails if anything has paid or can pay under its idempotency
    /// key.
    pub(super) fn declare_closed(&mut self, key: u8) -> Result<(), String> {
        self.closed.insert(key);
        self.check_closed()
    }

    fn check_closed(&self) -> Result<(), String> {
        let mut payments = self.payable.iter().flat_map(|it| &it.transaction.payments);
        let closed = payments.find(|payment| self.closed.contains(&payment.key));
        closed.map_or(Ok(()), |it| Err(format!("payout {} is closed and can be paid", it.key)))
    }

    /// Notes that a transfer is reported as void. Fails if it is signed.
    pub(super) fn declare_void(&mut self, transfer: TransferId) -> Result<(), String> {
        self.void.insert(transfer);
        self.check_void()
    }

    fn check_void(&self) -> Result<(), String> {
        self.void
            .is_disjoint(&self.signed)
            .then_some(())
            .ok_or_else(|| "a void transfer is signed".into())
    }

    /// Spends a coin in another transaction, such as a cancellation.
    pub(super) fn spend(&mut self, coin: u64) {
        self.spent.insert(coin);
        self.payable.retain(|it| it.is_confirmed || !it.transaction.inputs.contains(&coin));
    }

    /// Confirms one pending transaction, chosen by its position among them. Returns false if there
    /// is none.
    pub(super) fn confirm(&mut self, choose: impl FnOnce(usize) -> usize) -> bool {
        let mut pending: Vec<_> = self.payable.iter_mut().filter(|it| !it.is_confirmed).collect();
        if pending.is_empty() {
            return false;
        }
        let chosen = pending.swap_remove(choose(pending.len()));
        chosen.is_confirmed = true;
        let inputs = chosen.transaction.inputs.clone();
        for coin in inputs {
            self.spend(coin);
        }
        true
    }

    fn confirmed(&self) -> impl Iterator<Item = &SignedTransaction> {
        self.payable.iter().filter(|it| it.is_confirmed)
    }

    pub(super) fn is_paid(&self, transfer: &TransferId) -> bool {
        self.confirmed().any(|it| it.transaction.pays(transfer))
    }

    /// Returns the total outflow of the confirmed transactions that a node has signed.
    pub(super) fn outflow_signed_by(&self, node: usize) -> u64 {
        let signed = self.confirmed().filter(|it| it.signers.contains(&node));
        signed.map(|it| it.transaction.outflow).sum()
    }
}
