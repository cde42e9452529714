//! The address book records in a receipt, and their verification.
//!
//! An addition counts only under the policy version that it names, and only if the hash chain leads
//! from the receipt's policy back to that version.

mod gather;

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    context::SummaryVersion,
    document::{
        Document, PolicyHash, Rule,
        address_book::{entry::AddressListEntry, record::Addition},
    },
    evaluate::destinations::{ListDestination, list_destinations},
    governance::MAX_SIGNATURES,
    id::PersonId,
    records::{
        RecordId,
        addresses::{AddressRecord, count_past_signatures},
    },
    statement::SignedStatement,
};
use serde::{Deserialize, Serialize};

use super::{
    Hex, Roster, VerifyError, attestation::Attestation, delta::Delta, statements::ApprovalContext,
};

const FIELD: &str = "address_book";
/// Maximum number of entries that a receipt uses, in all its additions.
const MAX_ENTRIES: usize = 10_000;
/// Maximum number of earlier policy versions in a receipt.
const MAX_EARLIER_POLICIES: usize = 10_000;

/// The additions that allowed a payment.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddressRecords {
    additions: Vec<SignedAddition>,
    /// The predecessors of the receipt's policy, newest first, down to the oldest that an addition
    /// names. Each is relative to its successor.
    earlier_policies: Vec<Delta>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedAddition {
    text: String,
    /// The positions of the entries that cover the payment, from 0 and in ascending order.
    entries: Vec<usize>,
    /// One consent of each signer.
    statements: Vec<Hex>,
}

/// An addition that its list's quorum has signed.
#[derive(Clone, Debug)]
pub struct VerifiedAddition {
    /// The record's ID.
    pub id: RecordId,
    /// The addition, with only the entries that cover the payment.
    pub addition: Addition,
    /// The people who signed it.
    pub signers: BTreeSet<PersonId>,
    /// The policy version under which they signed.
    pub policy_version: u64,
}

/// The facts about a payment that its additions must fit.
pub(super) struct ListPayment {
    destinations: BTreeSet<ListDestination>,
    /// The times at which the first and the last node signed, in Unix milliseconds.
    first_ms: u64,
    last_ms: u64,
}

impl ListPayment {
    /// Uses only the lists of the rules that a threshold of nodes applied. Other lists may have
    /// gained the recipient since.
    pub(super) fn new(
        context: &ApprovalContext,
        roster: &Roster,
        attestations: &[Attestation],
        version: SummaryVersion,
    ) -> Self {
        let applies = |rule: &Rule| {
            let naming = attestations.iter().filter(|node| node.names_rule(rule.id.as_str()));
            roster.is_quorum(naming.count())
        };
        let request = (&context.request.signed, version);
        let times = || attestations.iter().map(|node| node.logged.entry.at_ms);
        Self {
            destinations: list_destinations(&context.document, &context.wallet, request, applies),
            first_ms: times().min().unwrap_or_default(),
            last_ms: times().max().unwrap_or_default(),
        }
    }
}

fn invalid(why: impl std::fmt::Display) -> VerifyError {
    VerifyError::new(FIELD, why)
}

fn parse_addition(text: &str) -> Result<(RecordId, Addition), VerifyError> {
    match AddressRecord::parse(text.as_bytes()).map_err(invalid)? {
        AddressRecord::Addition(addition) => Ok((RecordId::of_text(text.as_bytes()), addition)),
        AddressRecord::Removal(_) => Err(invalid("a removal is listed as an addition")),
    }
}

impl AddressRecords {
    /// Verifies every addition. `policy` is the text that the nodes attest.
    pub(super) fn verify(
        &self,
        policy: &str,
        payment: &ListPayment,
    ) -> Result<Vec<VerifiedAddition>, VerifyError> {
        let entries: usize = self.additions.iter().map(|signed| signed.entries.len().max(1)).sum();
        if !(1..=MAX_ENTRIES).contains(&entries)
            || self.earlier_policies.len() > MAX_EARLIER_POLICIES
        {
            return Err(invalid(format_args!(
                "it must have 1 to {MAX_ENTRIES} entries and at most {MAX_EARLIER_POLICIES} earlier policies"
            )));
        }

        let mut by_policy = BTreeMap::<[u8; 32], BTreeMap<_, _>>::new();
        for signed in &self.additions {
            let (id, addition) = parse_addition(&signed.text)?;
            let same_policy = by_policy.entry(*addition.policy.as_bytes()).or_default();
            let is_new = same_policy.insert(id, (signed, addition)).is_none();
            if !is_new {
                return Err(invalid("an addition appears twice"));
            }
        }

        // Walk back from the receipt's policy until every addition has met the version it names.
        let mut text = policy.to_owned();
        let mut hash = PolicyHash::of(text.as_bytes());
        let mut earlier = self.earlier_policies.iter();
        let mut verified = Vec::new();
        loop {
            let document = Document::parse(text.as_bytes()).map_err(invalid)?;
            for (id, (signed, addition)) in by_policy.remove(hash.as_bytes()).unwrap_or_default() {
                let checked = signed.verify(id, addition, &document, &hash, payment);
                verified
                    .push(checked.map_err(|why| invalid(format_args!("addition {id}: {why}")))?);
            }

            let delta = match (earlier.next(), by_policy.is_empty()) {
                (None, true) => return Ok(verified),
                (None, false) => {
                    return Err(invalid("an addition names a policy that the receipt lacks"));
                }
                (Some(_), true) => return Err(invalid("no addition needs an earlier policy")),
                (Some(delta), false) => delta,
            };

            text = delta.apply(&text).ok_or_else(|| invalid("an earlier policy is malformed"))?;
            hash = PolicyHash::of(text.as_bytes());
            if document.prev_hash() != Some(&hash) {
                return Err(invalid("an earlier policy is not the one that its successor names"));
            }
        }
    }
}

impl SignedAddition {
    fn verify(
        &self,
        id: RecordId,
        addition: Addition,
        document: &Document,
        hash: &PolicyHash,
        payment: &ListPayment,
    ) -> Result<VerifiedAddition, String> {
        if self.entries.is_empty() || !self.entries.is_sorted_by(|one, next| one < next) {
            return Err("it must name its entries once each, in ascending order".to_owned());
        }

        let list = &addition.header.list;
        let covers_payment = |entry: &AddressListEntry| {
            payment.destinations.iter().any(|destination| destination.is_covered_by(list, entry))
        };
        let mut entries = Vec::new();
        for position in &self.entries {
            match addition.entries.get(*position) {
                Some(entry) if covers_payment(entry) => entries.push(entry.clone()),
                _ => {
                    return Err(format!("entry {position} is not for a recipient of this payment"));
                }
            }
        }
        let used = Addition {
            header: addition.header.clone(),
            policy: addition.policy,
            restores: BTreeSet::new(),
            entries,
        };

        let record = AddressRecord::Addition(addition);
        record.check(document, hash).map_err(|error| error.to_string())?;

        if self.statements.len() > MAX_SIGNATURES {
            return Err(format!("it has more than {MAX_SIGNATURES} statements"));
        }
        let statements = self.statements.iter().map(|bytes| SignedStatement::decode(&bytes.0));
        let statements: Vec<_> =
            statements.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        let count = count_past_signatures(document, (id, &record), &statements, payment.last_ms)
            .map_err(|error| error.to_string())?;
        if let Some(ignored) = count.ignored.first() {
            return Err(format!("a signature does not count: {ignored}"));
        }
        if !count.is_complete() || count.signers.len() != statements.len() {
            return Err("it needs one signature from each member of the list's quorum".to_owned());
        }
        let policy_version = document.version();
        Ok(VerifiedAddition { id, addition: used, signers: count.signers, policy_version })
    }
}
