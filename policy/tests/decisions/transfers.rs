//! Transfers, attempts and retries. The fixture has one wallet, `hot`, on the chain under test.

mod approved_cancellations;
mod bitcoin;
mod budgets;
mod endings;
mod ethereum;
mod fees;
mod policies;
mod retries;
mod rounds;
mod semantics;
mod senders;
mod solana;
mod strict;
mod time_locks;
#[cfg(feature = "tron")]
mod tron;
mod vaults;

use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset};
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::transfers::is_ready;
use quorate_policy::evaluate::{Approved, Code, Facts, Fraction, Verdict};
use quorate_policy::governance::Installed;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::{Ledger, LedgerEntry};
use quorate_policy::payload::{Attempt, Claim, TransferIntent};
use quorate_policy::reading::summary::Summary;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transaction::WalletKeys;

use crate::decisions::support::*;

const RELAYER: &str = "svc:relayer";
const ANYWHERE: &str = "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {}\n";

/// Returns a `[[relayer]]` or `[[observer]]` table.
fn service(table: &str, name: &str) -> String {
    format!("[[{table}]]\nid = '{name}'\nkey = '{}'\n", hex::encode(public(name, "key")))
}

/// Returns a policy in which `hot` has these further keys and a relayer with every option.
fn policy_text(chain: &str, wallet: &str, rules: &str) -> String {
    let text = format!(
        "[[wallet]]\nid = 'hot'\nkey_id = '{}'\nchain = '{chain}'\n{wallet}\n{}wallets = ['hot']\n\
         retry_approvals = [{{ group = 'treasury', min = 1 }}]\nobservers = 2\n\
         cancellations = {{ count = 2, window = '1d' }}\n{}{}{rules}\n",
        "22".repeat(32),
        service("relayer", RELAYER),
        service("observer", "svc:observer-1"),
        service("observer", "svc:observer-2"),
    );
    document_of(1, None, &[GOVERNANCE, &people(), &text])
}

fn payment(asset: Asset, amount: u64, recipient: Address) -> TransferIntent {
    TransferIntent {
        asset,
        amount: Amount::from_u64(amount),
        stated_amount: String::new(),
        recipient,
        memo: String::new(),
        fee_cap: None,
        authorization: Vec::new(),
    }
}

fn claim(transfer: &SignedIntent, conflict_key: [u8; 32]) -> Claim {
    Claim { transfer: transfer.clone(), conflict_key, ended: Vec::new() }
}

/// One party's view of the wallet.
struct Party {
    policy: Installed,
    keys: Box<dyn WalletKeys>,
    selector: &'static str,
    ledger: Ledger,
    now_ms: u64,
    first_seen: FirstSeen,
}

impl Party {
    fn new(text: &str, keys: impl WalletKeys + 'static) -> Self {
        Self {
            policy: installed(text),
            keys: Box::new(keys),
            selector: "hot",
            ledger: Ledger::new(),
            now_ms: NOW,
            first_seen: FirstSeen::new(),
        }
    }

    fn intent(&self, raw_tx: Vec<u8>, initiator: &str, idempotency_key: &str) -> Intent {
        let wallet = self.policy.document().wallets().values().next().unwrap();
        Intent {
            wallet: self.selector.to_owned(),
            chain: wallet.chain.to_string(),
            key_id: wallet.key_id,
            idempotency_key: idempotency_key.to_owned(),
            expires_ms: self.now_ms + 24 * HOUR,
            ..intent_of(raw_tx, initiator)
        }
    }

    fn transfer(&self, payment: &TransferIntent, idempotency_key: &str) -> SignedIntent {
        submit(self.intent(payment.encode(), "svc:payout", idempotency_key))
    }

    fn attempt(&self, transaction: Vec<u8>, number: u8, claims: Vec<Claim>) -> SignedIntent {
        let mut intent =
            self.intent(Attempt { transaction, number, claims }.encode(), RELAYER, "a");
        intent.expires_ms = self.now_ms + MINUTE;
        submit(intent)
    }

    fn summary(&self, signed: &SignedIntent) -> Summary {
        Summary::v2(self.policy.document(), signed.intent(), &*self.keys).unwrap()
    }

    fn vote(&self, signed: &SignedIntent, name: &str, decision: Decision) -> SignedStatement {
        let (policy, lines) = (*self.policy.hash().as_bytes(), self.summary(signed).lines);
        let common = common(name, "laptop", self.now_ms);
        let approval = Approval::new(common, signed.intent(), policy, decision, lines.all().into());
        sign(&Statement::Approval(approval))
    }

    fn decide(&self, signed: &SignedIntent, statements: &[SignedStatement]) -> Verdict {
        let facts = Facts {
            now_ms: self.now_ms,
            first_seen_ms: self.first_seen.get(&signed.digest()).copied(),
            frozen: false,
            ledger: &self.ledger.view(signed.digest()),
            share_of_limit: Fraction::WHOLE,
        };
        evaluate_with(&self.policy, &*self.keys, signed, statements, &facts, &self.first_seen)
    }

    fn is_ready(&self, signed: &SignedIntent, statements: &[SignedStatement]) -> bool {
        matches!(self.decide(signed, statements), Verdict::Needs(needs) if is_ready(&needs))
    }

    #[track_caller]
    fn approved(&self, signed: &SignedIntent, statements: &[SignedStatement]) -> Box<Approved> {
        match self.decide(signed, statements) {
            Verdict::Approved(approved) => approved,
            other => panic!("{other:?}"),
        }
    }

    /// Approves a request and records it as a signer does.
    #[track_caller]
    fn reserve(&mut self, signed: &SignedIntent) {
        let approved = self.approved(signed, &[]);
        let (raw_digest, debits) = (*approved.raw_digest(), approved.debits().to_vec());
        self.ledger.hold(signed.digest(), approved.conflicts(), signed.intent().expires_ms);
        self.ledger.record(signed.digest(), LedgerEntry { at_ms: self.now_ms, raw_digest, debits });
        self.ledger.charge(signed.digest(), approved.metered());
    }

    #[track_caller]
    fn assert_denied(&self, signed: &SignedIntent, code: Code, words: &str) {
        let verdict = self.decide(signed, &[]);
        let text = sentences(&verdict).join("\n");
        assert!(denied(&verdict).contains(&code) && text.contains(words), "{words}: {verdict:?}");
    }
}

/// Returns the amount that an approved request reserves for its fee and rent.
fn reserved_fee(approved: &Approved) -> u64 {
    let fee = approved.debits().iter().find(|debit| debit.destination.is_none());
    fee.unwrap().amount.to_u64().unwrap()
}
