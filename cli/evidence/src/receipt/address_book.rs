//! The address book records in a receipt, and their verification.
//!
//! An addition counts only under the policy version that it names, and only if the hash chain leads
//! from the receipt's policy back to that version.

mod gather;

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::admin::Wallet;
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
pub(crate) struct VerifiedAddition {
    pub(crate) id: RecordId,
    /// The addition, with only the entries that cover the payment.
    pub(crate) addition: Addition,
    pub(crate) signers: BTreeSet<PersonId>,
    pub(crate) policy_version: u64,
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
        (ballot, wallet): (&ApprovalContext, &Wallet),
        roster: &Roster,
        attestations: &[Attestation],
        version: SummaryVersion,
    ) -> Self {
        let applies = |rule: &Rule| {
            roster.is_quorum(attestations.iter().filter(|one| one.names_rule(rule.id.as_str())))
        };
        let request = (&ballot.request.signed, version);
        let times = || attestations.iter().map(|one| one.logged.entry.at_ms);
        Self {
            destinations: list_destinations(&ballot.document, wallet, request, applies),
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
        AddressRecord::Addition(it) => Ok((RecordId::of_text(text.as_bytes()), it)),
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
        let entries: usize = self.additions.iter().map(|it| it.entries.len().max(1)).sum();
        VerifyError::unless(
            (1..=MAX_ENTRIES).contains(&entries)
                && self.earlier_policies.len() <= MAX_EARLIER_POLICIES,
            FIELD,
            format_args!(
                "it must have 1 to {MAX_ENTRIES} entries and at most {MAX_EARLIER_POLICIES} earlier policies"
            ),
        )?;

        let mut by_policy = BTreeMap::<[u8; 32], BTreeMap<_, _>>::new();
        for signed in &self.additions {
            let (id, addition) = parse_addition(&signed.text)?;
            let same_policy = by_policy.entry(*addition.policy.as_bytes()).or_default();
            let is_new = same_policy.insert(id, (signed, addition)).is_none();
            VerifyError::unless(is_new, FIELD, "an addition appears twice")?;
        }

        let (mut text, mut earlier) = (policy.to_owned(), self.earlier_policies.iter());
        let (mut hash, mut verified) = (PolicyHash::of(text.as_bytes()), Vec::new());
        loop {
            let document = Document::parse(text.as_bytes()).map_err(invalid)?;
            for (id, (signed, addition)) in by_policy.remove(hash.as_bytes()).unwrap_or_default() {
                let checked = signed.verify((id, addition), (&document, &hash), payment);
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
            VerifyError::unless(
                document.prev_hash() == Some(&hash),
                FIELD,
                "an earlier policy is not the one that its successor names",
            )?;
        }
    }
}

impl SignedAddition {
    fn verify(
        &self,
        (id, addition): (RecordId, Addition),
        (document, hash): (&Document, &PolicyHash),
        payment: &ListPayment,
    ) -> Result<VerifiedAddition, String> {
        if self.entries.is_empty() || !self.entries.is_sorted_by(|one, next| one < next) {
            return Err("it must name its entries once each, in ascending order".to_owned());
        }
        let list = &addition.header.list;
        let used = self.entries.iter().map(|position| {
            let entry = addition.entries.get(*position);
            let covers = |entry: &AddressListEntry| {
                payment.destinations.iter().any(|it| it.is_covered_by(list, entry))
            };
            entry
                .filter(|entry| covers(entry))
                .cloned()
                .ok_or_else(|| format!("entry {position} is not for a recipient of this payment"))
        });
        let used = Addition {
            header: addition.header.clone(),
            policy: addition.policy,
            restores: BTreeSet::new(),
            entries: used.collect::<Result<_, _>>()?,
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
