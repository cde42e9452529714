//! Tries payments under a policy, without keys or a cluster.
//!
//! A trial gives the policy stand-in keys, signs a request and its approvals with them, and calls
//! the evaluator's dry run. The verdict is therefore the evaluator's own, and authorises nothing.
//! The payments of one trial share a ledger and a clock.

pub mod cases;
mod keys;
mod ledger;
pub mod operation;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::keys::{RealKey, StandInKeys, StandInSigner, address_at, gate_statement};
use self::ledger::TrialLedger;
use self::operation::{Builder, Operation, OperationError};
use super::prepare::{PrepareError, Prepared, pasted_recipient, prepare};
use crate::base::moment::Moment;
use crate::base::record_id::{PolicyHash, RecordId};
use crate::base::text::shown;
use crate::base::time::Period;
use crate::chains::intent::{Intent, IntentError, MAX_LIFETIME_MS, SignedIntent};
use crate::chains::pasted::PastedAddress;
use crate::chains::transaction::WalletKeys;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::deposit::{Sender, resolve_selector};
use crate::rules::document::address_book::entry::{AddressListEntry, EntryError, Recipient};
use crate::rules::document::address_book::index::{AcceptedAddition, derive_token_accounts};
use crate::rules::document::address_book::record::{Addition, Header};
use crate::rules::document::address_list::ListId;
use crate::rules::document::{Document, Voter};
use crate::rules::evaluate::approval_times::approval_time_key;
use crate::rules::evaluate::attempt::FirstSeen;
use crate::rules::evaluate::explanation::{Explanation, Outflow, explain_timed, outflow_of};
use crate::rules::evaluate::transfers::is_ready;
use crate::rules::evaluate::{Code, Facts, Fraction, Missing, Reason};
use crate::rules::gate::Answer;
use crate::rules::statement::approval::{Approval, Decision};
use crate::rules::statement::{self, SignedStatement, Statement, StatementError, StatementHeader};

/// The policy that a trial's approvals name. No document has this hash.
const NO_POLICY: PolicyHash = PolicyHash::from_bytes([0; 32]);

/// A request to try, in the words of the person who asks.
#[derive(Clone, Debug, Default)]
pub struct Payment {
    /// The person or machine that initiates it.
    pub initiator: String,
    /// The wallet's id, or a selector.
    pub wallet: String,
    /// The request, unless it is a transfer.
    pub operation: Option<Operation>,
    /// The amount of a transfer, or the coins of a call, with its unit; empty for none.
    pub amount: String,
    /// A pasted address or the label of an `[[address]]`. Without it, the recipient is a stand-in
    /// that is in no list but those of `listed_in`.
    pub to: Option<String>,
    /// The address lists that gain the recipient, for this payment's asset and without a wait.
    pub listed_in: Vec<String>,
    /// The memo; empty for none.
    pub memo: String,
    /// The highest fee; empty for the wallet's default.
    pub fee_cap: String,
    /// The time until it expires; by default the longest valid one.
    pub lifetime: Option<Period>,
    /// The risk gate's reply; by default `go`.
    pub gate: Option<GateReply>,
    /// The real key of the sending address in hex, optionally after its scheme and a colon.
    pub public_key: Option<String>,
}

/// The reply of the risk gate to a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateReply {
    /// It answers at once.
    Answer(Answer),
    /// Its timeout passes without an answer.
    Silent,
}

impl GateReply {
    /// Parses `go`, `ask`, `refuse` or `silent`.
    ///
    /// # Errors
    /// Any other text.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match Answer::parse(text) {
            Some(answer) => Ok(Self::Answer(answer)),
            None if text == "silent" => Ok(Self::Silent),
            None => Err("expected \"go\", \"ask\", \"refuse\" or \"silent\""),
        }
    }
}

/// The state in which a payment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialVerdict {
    /// The nodes would sign it.
    Signed,
    /// It lacks approvals, or waits for a delay or a budget.
    Waiting,
    /// The policy refuses it.
    Denied,
}

impl TrialVerdict {
    /// Returns its name in a cases file and in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Signed => "signed",
            Self::Waiting => "waiting",
            Self::Denied => "denied",
        }
    }
}

/// The result of trying one payment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The verdict.
    pub verdict: TrialVerdict,
    /// The evaluator's reasons, unless it is signed.
    pub reasons: Vec<Reason>,
    /// The groups that lack approvals.
    pub groups: Vec<Missing>,
    /// The time that it waited after its last approval or, without one, after its submission.
    pub delay: Period,
    /// The end of that wait in Unix milliseconds, if it waited.
    pub until_ms: Option<u64>,
    /// The approvers who were not asked, because no approval was missing any more.
    pub unasked: Vec<String>,
}

impl Outcome {
    fn of(explanation: Explanation) -> Self {
        let (verdict, reasons, groups) = match explanation {
            Explanation::Denied(denied) => (TrialVerdict::Denied, denied.reasons, Vec::new()),
            Explanation::Needs(needs) if !is_ready(&needs) => {
                (TrialVerdict::Waiting, needs.reasons, needs.groups)
            }
            _ => (TrialVerdict::Signed, Vec::new(), Vec::new()),
        };
        Self { verdict, reasons, groups, delay: Period::ZERO, until_ms: None, unasked: Vec::new() }
    }
}

/// Error for a payment that cannot be tried. A misspelt name is such an error and not a denial, so
/// that a test which expects a denial cannot pass by it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrialError {
    /// The policy has no such person or machine.
    #[error("the policy has no person or machine {0}; check the name")]
    UnknownName(String),
    /// The initiator has no credential that can sign a request.
    #[error("{0} has only SSH keys, which cannot initiate a payment; enrol an Ed25519 key")]
    OnlySshKeys(String),
    /// The policy has no such address list.
    #[error("the policy has no address list {0}; check the name")]
    UnknownList(String),
    /// A reply is given for a wallet that no risk gate screens.
    #[error("no risk gate screens wallet {0}; remove the gate's answer")]
    NoGate(String),
    /// The public key is malformed, or not for the wallet's chain.
    #[error(
        "the wallet needs a public key for its chain; write it in hex, after \"ecdsa:\" for a P2WPKH or opaque ECDSA wallet"
    )]
    PublicKey,
    /// The request is not a transfer, and cannot be built.
    #[error(transparent)]
    Operation(#[from] OperationError),
    /// The wallet, the amount or the recipient is invalid.
    #[error(transparent)]
    Transfer(#[from] PrepareError),
    /// The list cannot hold the recipient.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// A field of the request is out of bounds.
    #[error(transparent)]
    Intent(#[from] IntentError),
    /// A field of an approval is out of bounds.
    #[error(transparent)]
    Approval(#[from] StatementError),
    /// A stand-in key could not be derived.
    #[error("no stand-in key could be derived for this payment; report this as a bug")]
    StandIn,
}

/// A signed request with the approvals that it has so far.
struct Request<'k> {
    signed: SignedIntent,
    keys: &'k dyn WalletKeys,
    /// `None` if the evaluator refuses the request before any rule applies.
    outflow: Option<Outflow>,
    approvals: Vec<SignedStatement>,
    approval_times: FirstSeen,
}

/// A sequence of payments under one policy.
#[derive(Debug)]
pub struct Trial<'d> {
    policy: &'d Document,
    stand_in: Document,
    ledger: TrialLedger,
    payment_count: u64,
}

impl<'d> Trial<'d> {
    /// Starts a trial at a Unix time in milliseconds, with nothing spent.
    #[must_use]
    pub fn new(policy: &'d Document, start_ms: u64) -> Self {
        let ledger = TrialLedger::new(start_ms);
        Self { policy, stand_in: policy.with_stand_ins(), ledger, payment_count: 0 }
    }

    /// Adds entries to address lists, each with the end of its wait in Unix milliseconds.
    pub fn list(&mut self, entries: impl IntoIterator<Item = (ListId, AddressListEntry, u64)>) {
        let mut index = self.stand_in.address_index().clone();
        for (list, entry, effective_ms) in entries {
            let addition = Addition {
                header: Header::new(self.policy, list, effective_ms),
                policy: NO_POLICY,
                restores: BTreeSet::new(),
                entries: vec![entry],
            };
            let accounts = derive_token_accounts(&addition);
            let accepted = AcceptedAddition {
                record: RecordId::of_text(&addition.render()),
                addition,
                signers: BTreeSet::new(),
                effective_ms,
                decided: Moment::of_wall(0),
            };
            index.add(accepted, &accounts);
        }
        self.stand_in.set_address_index(Arc::new(index));
    }

    /// Follows a payment to its end. After `approved_after`, the approvers approve in order for as
    /// long as an approval is missing, and then every delay runs out. Only a signed payment counts
    /// against limits and budgets.
    ///
    /// # Errors
    /// [`TrialError`].
    pub fn pay(
        &mut self,
        payment: &Payment,
        approvers: &[String],
        approved_after: Period,
    ) -> Result<Outcome, TrialError> {
        self.follow(payment, approvers, approved_after, false)
    }

    /// Like [`Self::pay`]. With `drops_delayed`, a payment that would be signed after a wait is
    /// reported as waiting and is dropped, so that neither the clock nor the ledger moves.
    fn follow(
        &mut self,
        payment: &Payment,
        approvers: &[String],
        approved_after: Period,
        drops_delayed: bool,
    ) -> Result<Outcome, TrialError> {
        let approvers = approvers.iter().map(|name| self.voter(name));
        let mut approvers = approvers.collect::<Result<Vec<_>, _>>()?.into_iter();
        let Sender { wallet, path, .. } = self.sender(payment)?;
        let real =
            payment.public_key.as_ref().map(|text| RealKey::parse(text, path)).transpose()?;
        let name = format!("wallet {}", payment.wallet);
        let keys = StandInKeys { chain: wallet.chain, name, real };
        let mut request = self.request(payment, &keys)?;

        let submitted_ms = self.ledger.now_ms;
        let mut approved_ms = submitted_ms;
        if payment.gate == Some(GateReply::Silent)
            && let Some(gate) = self.policy.gate()
        {
            self.wait(gate.timeout());
        }

        let mut explanation = self.evaluate(&request);
        if lacks_approvals(&explanation) {
            approved_ms =
                submitted_ms.saturating_add(approved_after.as_ms()).max(self.ledger.now_ms);
            self.ledger.now_ms = approved_ms;
            explanation = self.evaluate(&request);
        }
        while lacks_approvals(&explanation)
            && let Some(approver) = approvers.next()
        {
            self.approve(&mut request, approver)?;
            explanation = self.evaluate(&request);
        }

        let mut outlasts_expiry = false;
        while let Explanation::Needs(needs) = &explanation
            && needs.groups.is_empty()
            && needs.not_before_ms > self.ledger.now_ms
        {
            outlasts_expiry = needs.not_before_ms >= needs.expires_ms;
            self.ledger.now_ms = if lacks_room(&explanation) {
                self.refill_ms(&request, needs.not_before_ms)
            } else {
                needs.not_before_ms
            };
            explanation = self.evaluate(&request);
        }

        let mut outcome = Outcome {
            delay: Period::from_ms(self.ledger.now_ms.saturating_sub(approved_ms)),
            until_ms: (self.ledger.now_ms > approved_ms).then_some(self.ledger.now_ms),
            unasked: approvers.map(|approver| approver.id().to_string()).collect(),
            ..Outcome::of(explanation)
        };
        if outlasts_expiry {
            for reason in outcome.reasons.iter_mut().filter(|it| it.code == Code::Expired) {
                let remedy =
                    "its delay outlasts the expiry, so approve earlier or shorten the delay";
                reason.remedy = Some(remedy.to_owned());
            }
        }
        if outcome.verdict == TrialVerdict::Signed {
            if drops_delayed && outcome.until_ms.is_some() {
                self.ledger.now_ms = approved_ms;
                let Outcome { verdict, reasons, .. } = Outcome::of(self.evaluate(&request));
                return Ok(Outcome { verdict, reasons, ..outcome });
            }
            self.charge(&request);
        }
        Ok(outcome)
    }

    /// Evaluates a payment at its submission, with the wallet's real public keys. Unless it is
    /// denied, it counts from now on as if it were approved and paid.
    ///
    /// # Errors
    /// [`TrialError`].
    pub fn submit(
        &mut self,
        payment: &Payment,
        keys: &dyn WalletKeys,
    ) -> Result<Outcome, TrialError> {
        let request = self.request(payment, keys)?;
        let outcome = Outcome::of(self.evaluate(&request));
        if outcome.verdict != TrialVerdict::Denied {
            self.charge(&request);
        }
        Ok(outcome)
    }

    /// Returns when the budgets have room for a request again, or `end_ms` if that is earlier. A
    /// cluster then signs without the rest of a budget's delay.
    fn refill_ms(&mut self, request: &Request<'_>, end_ms: u64) -> u64 {
        // A binary search: nothing else is spent meanwhile, so the room only grows.
        let mut full_ms = self.ledger.now_ms;
        let mut free_ms = end_ms;
        while free_ms.saturating_sub(full_ms) > 1 {
            self.ledger.now_ms = full_ms.midpoint(free_ms);
            if lacks_room(&self.evaluate(request)) {
                full_ms = self.ledger.now_ms;
            } else {
                free_ms = self.ledger.now_ms;
            }
        }
        free_ms
    }

    fn wait(&mut self, period: Period) {
        self.ledger.now_ms = self.ledger.now_ms.saturating_add(period.as_ms());
    }

    fn voter(&self, name: &str) -> Result<Voter<'d>, TrialError> {
        self.policy.voter(name).ok_or_else(|| TrialError::UnknownName(shown(name)))
    }

    fn sender(&self, payment: &Payment) -> Result<Sender<'d>, PrepareError> {
        Ok(resolve_selector(self.policy, &payment.wallet, &[])?)
    }

    /// Returns the text of a payment's recipient address.
    fn recipient(&self, payment: &Payment) -> Result<String, TrialError> {
        let chain = self.sender(payment)?.wallet.chain;
        let Some(to) = &payment.to else {
            let name = format!("recipient {}", payment.listed_in.join(" "));
            let keys = StandInKeys { chain, name, real: None };
            return Ok(address_at(&keys, chain, &[]).ok_or(TrialError::StandIn)?.to_string());
        };

        // An address is never read as a label, which could name another one.
        if let Ok(pasted) = PastedAddress::parse(to) {
            let address = match payment.operation {
                None => pasted_recipient(self.policy, &payment.wallet, &payment.amount, &pasted)?,
                Some(_) => pasted.recipient(chain, None).map_err(PrepareError::from)?,
            };
            return Ok(address.to_string());
        }
        let mut entries = self.policy.addresses().iter();
        let labelled = entries.find(|entry| entry.chain == chain && entry.label == *to);
        Ok(labelled.map_or_else(|| to.clone(), |entry| entry.to.to_string()))
    }

    /// Builds and signs a request, lists its recipients, and adds the risk gate's answer.
    fn request<'k>(
        &mut self,
        payment: &Payment,
        keys: &'k dyn WalletKeys,
    ) -> Result<Request<'k>, TrialError> {
        let initiator = &payment.initiator;
        let signer = StandInSigner::of(self.voter(initiator)?, |key| key.kind() != "ssh")
            .ok_or_else(|| TrialError::OnlySshKeys(initiator.clone()))?;
        let Sender { wallet, path, .. } = self.sender(payment)?;
        let chain = wallet.chain;

        self.payment_count = self.payment_count.saturating_add(1);
        let now_ms = self.ledger.now_ms;
        let lifetime_ms = payment.lifetime.map_or(MAX_LIFETIME_MS, Period::as_ms);
        let expires_ms = now_ms.saturating_add(lifetime_ms);

        let raw_tx = match &payment.operation {
            None => self.transfer(payment)?,
            Some(operation) => {
                let spender = match operation {
                    Operation::Allowance(_) | Operation::Permit(_) => self.recipient(payment)?,
                    _ => String::new(),
                };
                let builder = Builder {
                    policy: self.policy,
                    wallet,
                    caller: address_at(keys, chain, &path)
                        .ok_or(TrialError::PublicKey)?
                        .to_string(),
                    spender: &spender,
                    coins: &payment.amount,
                    nonce: self.payment_count,
                    expires_ms,
                };
                builder.build(operation)?
            }
        };
        let signed = signer.sign_intent(Intent {
            cluster_id: self.policy.cluster_id().to_string(),
            key_id: wallet.key_id,
            wallet: payment.wallet.clone(),
            chain: chain.to_string(),
            raw_tx,
            initiator: initiator.clone(),
            idempotency_key: format!("trial-{}", self.payment_count),
            created_ms: now_ms,
            expires_ms,
            note: String::new(),
        })?;

        // Only the decoder knows whom an operation pays.
        if payment.operation.is_some()
            && let Some(outflow) = outflow_of(&self.stand_in, keys, &signed, now_ms)
        {
            for transfer in outflow.transaction.transfers {
                self.list_recipient(payment, chain, transfer.to, transfer.asset)?;
            }
        }

        let outflow = outflow_of(&self.stand_in, keys, &signed, now_ms);
        let mut approvals = Vec::new();
        let gate = self.policy.gate().filter(|gate| gate.covers(&wallet.id));
        if gate.is_none() && payment.gate.is_some() {
            return Err(TrialError::NoGate(wallet.id.to_string()));
        }
        if let Some((gate, outflow)) = gate.zip(outflow.as_ref())
            && let GateReply::Answer(answer) = payment.gate.unwrap_or(GateReply::Answer(Answer::Go))
        {
            approvals.push(gate_statement(gate, answer, signed.intent(), &outflow.transaction)?);
        }
        Ok(Request { signed, keys, outflow, approvals, approval_times: FirstSeen::new() })
    }

    /// Lists the recipient of a transfer, and returns the transfer's bytes.
    fn transfer(&mut self, payment: &Payment) -> Result<Vec<u8>, TrialError> {
        let Payment { wallet, amount, fee_cap, .. } = payment;
        let recipient = self.recipient(payment)?;
        let Prepared { chain, mut transfer, .. } =
            prepare(&self.stand_in, wallet, amount, &recipient, fee_cap)?;
        transfer.memo.clone_from(&payment.memo);
        self.list_recipient(payment, chain, transfer.recipient, transfer.asset)?;
        Ok(transfer.encode())
    }

    /// Adds an address to each list in a payment's `listed_in`.
    fn list_recipient(
        &mut self,
        payment: &Payment,
        chain: Chain,
        address: Address,
        asset: Asset,
    ) -> Result<(), TrialError> {
        for name in &payment.listed_in {
            let list = self.policy.address_lists().values().find(|list| list.id.as_str() == name);
            let list = list.ok_or_else(|| TrialError::UnknownList(shown(name)))?;
            let recipient = Recipient::new(chain, address, None)?;
            let entry = AddressListEntry::new(recipient, [asset].into(), "recipient")?;
            entry.check_list(list)?;
            self.list([(list.id.clone(), entry, 0)]);
        }
        Ok(())
    }

    fn approve(&self, request: &mut Request<'_>, approver: Voter<'_>) -> Result<(), TrialError> {
        let signer = StandInSigner::of(approver, |_| true).ok_or(TrialError::StandIn)?;
        let intent = request.signed.intent();
        let now_ms = self.ledger.now_ms;
        let header = StatementHeader {
            cluster: intent.cluster_id.clone(),
            person: approver.id().to_string(),
            credential: signer.credential.to_owned(),
            nonce: [0; 16],
            issued_ms: now_ms,
            expires_ms: now_ms.saturating_add(statement::MAX_LIFETIME_MS),
        };

        let policy = *NO_POLICY.as_bytes();
        let key = approval_time_key(&intent.digest(), &policy, &header.person, signer.credential);
        let lines = request.outflow.iter().flat_map(|outflow| outflow.lines.all()).cloned();
        let approval = Approval::new(header, intent, policy, Decision::Approve, lines.collect());
        request.approvals.push(signer.sign(&Statement::Approval(approval))?);
        request.approval_times.entry(key).or_insert(now_ms);
        Ok(())
    }

    fn evaluate(&self, request: &Request<'_>) -> Explanation {
        let Request { signed, keys, approvals, approval_times, .. } = request;
        let facts = Facts {
            now_ms: self.ledger.now_ms,
            first_seen_ms: Some(signed.intent().created_ms),
            frozen: false,
            ledger: &self.ledger,
            share_of_limit: Fraction::WHOLE,
        };
        self.ledger.begin_evaluation();
        explain_timed(
            (&self.stand_in, &NO_POLICY),
            *keys,
            signed,
            approvals,
            &facts,
            approval_times,
        )
    }

    fn charge(&mut self, request: &Request<'_>) {
        if let Some(outflow) = &request.outflow {
            self.ledger.charge(&outflow.debits);
        }
    }
}

fn lacks_approvals(explanation: &Explanation) -> bool {
    matches!(explanation, Explanation::Needs(needs) if !needs.groups.is_empty())
}

fn lacks_room(explanation: &Explanation) -> bool {
    let Explanation::Needs(needs) = explanation else { return false };
    needs.reasons.iter().any(|reason| reason.code == Code::Limit)
}
