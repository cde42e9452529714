//! Verifies approvals and rejections.
//!
//! An approval counts only if it covers the *summary* that this party renders itself: the text of
//! the request that the approver read. Summaries have two versions. An approval's *assurance*
//! describes its credential, such as a synced passkey, which a group may refuse.

use core::cell::OnceCell;
use std::collections::BTreeSet;

use super::approval_times::signed_time_key;
use super::earlier::Predecessor;
use super::reason::{Code, Reason};
use super::rules::Matched;
use crate::base::assurance::Assurance;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::id::{GroupId, PrincipalId};
use crate::base::record_id::PolicyHash;
use crate::chains::intent::Intent;
use crate::chains::transaction::{Transaction, WalletKeys};
use crate::rules::document::{Document, Rule, Voter};
use crate::rules::reading::TransactionSummary;
use crate::rules::reading::summary::{Summary, accepts_v1, lines_v2};
use crate::rules::statement::approval::{Approval, Decision, Mismatch};
use crate::rules::statement::{SignedStatement, Statement};

/// The verified votes on one request. They do not depend on the rules that apply to it.
#[derive(Debug)]
pub(super) struct Votes {
    /// One for each submitted statement, in their order.
    all: Vec<Vote>,
}

#[derive(Debug)]
enum Vote {
    Approve(VerifiedApproval),
    Reject(PrincipalId),
    /// A statement that counts under no rule, and the reason.
    Invalid {
        person: String,
        is_approval: bool,
        why: String,
    },
}

/// An approval with a valid signature, summary and lifetime, by somebody other than the initiator.
#[derive(Debug)]
pub(super) struct VerifiedApproval {
    pub(super) approver: PrincipalId,
    /// It decides in which groups the approval counts.
    pub(super) assurance: Assurance,
    /// The key of the time at which a party first held it.
    pub(super) time_key: [u8; 32],
}

/// The votes on one request, under the rules that apply to it.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The principals whose approval counts.
    pub(super) approvers: BTreeSet<PrincipalId>,
    /// The submitted statements that do not count, except superseded approvals.
    pub(super) ignored: Vec<Reason>,
}

/// The subject of the votes.
pub(super) struct Subject<'a> {
    pub(super) intent: &'a Intent,
    pub(super) transaction: &'a Transaction,
    pub(super) keys: &'a dyn WalletKeys,
    /// An earlier request whose approvals count for it.
    pub(super) predecessor: Option<&'a Predecessor>,
}

/// The summaries of one request. Each version is rendered when an approval first needs it, so that
/// a payment without approvals is decoded only once.
struct LazySummaries<'a> {
    intent: &'a Intent,
    transaction: &'a Transaction,
    keys: &'a dyn WalletKeys,
    v1: OnceCell<Option<Summary>>,
    v2: OnceCell<TransactionSummary>,
}

impl<'a> LazySummaries<'a> {
    const fn new(
        intent: &'a Intent,
        transaction: &'a Transaction,
        keys: &'a dyn WalletKeys,
    ) -> Self {
        Self { intent, transaction, keys, v1: OnceCell::new(), v2: OnceCell::new() }
    }

    /// Checks an approval against the current summary and, if the request permits that, against
    /// version 1.
    fn check(
        &self,
        document: &Document,
        hash: &PolicyHash,
        approval: &Approval,
    ) -> Result<(), Mismatch> {
        let Self { intent, transaction, keys, .. } = *self;
        let check = |summary: &TransactionSummary| summary.check(approval, intent, hash.as_bytes());
        match check(self.v2.get_or_init(|| lines_v2(document, intent, keys, transaction))) {
            Err(mismatch) if accepts_v1(intent, transaction) => {
                let v1 = self.v1.get_or_init(|| Summary::v1(document, intent, keys));
                v1.as_ref().map_or(Err(mismatch), |v1| check(&v1.lines))
            }
            result => result,
        }
    }
}

impl Votes {
    /// Verifies the submitted statements, and those that the request inherits from a request that
    /// it replaces.
    pub(super) fn verify(
        document: &Document,
        hash: &PolicyHash,
        subject: &Subject<'_>,
        statements: &[SignedStatement],
        now_ms: u64,
    ) -> Self {
        let inherited = subject.predecessor.map_or(&[][..], |predecessor| &predecessor.approvals);
        // The risk gate's answer is a statement too, but it is not a vote.
        let gate = document.gate().map(|gate| gate.id().as_str());
        let is_vote = |signed: &&SignedStatement| Some(signed.person()) != gate;

        let own = LazySummaries::new(subject.intent, subject.transaction, subject.keys);
        let earlier = subject.predecessor.map(|predecessor| {
            (
                predecessor.signed.digest(),
                LazySummaries::new(
                    predecessor.signed.intent(),
                    &predecessor.transaction,
                    subject.keys,
                ),
            )
        });

        let mut all = Vec::new();
        for signed in statements.iter().chain(inherited).filter(is_vote) {
            let approval = match signed.statement() {
                Statement::LateBlockhash(_) => continue,
                Statement::Approval(approval) => Some(approval),
                _ => None,
            };
            let about = approval.map(|approval| approval.request);
            let summaries = match &earlier {
                Some((digest, summaries)) if about == Some(*digest) => summaries,
                _ => &own,
            };

            let verified = vote(document, hash, summaries, signed, now_ms);
            all.push(verified.unwrap_or_else(|why| Vote::Invalid {
                person: signed.person().to_owned(),
                is_approval: approval.is_some_and(|vote| vote.decision == Decision::Approve),
                why,
            }));
        }
        Self { all }
    }

    pub(super) fn approvals(&self) -> impl Iterator<Item = &VerifiedApproval> {
        self.all.iter().filter_map(|vote| match vote {
            Vote::Approve(approval) => Some(approval),
            Vote::Reject(_) | Vote::Invalid { .. } => None,
        })
    }

    /// Finds the votes that count under the matched rules, and adds a denial for each rejection;
    /// one is enough. Any person may reject; a machine only if a rule names one of its groups.
    pub(super) fn tally(
        &self,
        document: &Document,
        matched: &Matched<'_>,
        denials: &mut Vec<Reason>,
    ) -> Tally {
        let may_reject = |voter: Voter<'_>| {
            voter.is_person() || voter.groups().iter().any(|group| is_asked(group, matched))
        };

        let mut tally = Tally::default();
        let mut rejecters = BTreeSet::new();
        let mut ignored = Vec::new();
        for vote in &self.all {
            match vote {
                Vote::Approve(approval) => match objection(document, matched, approval) {
                    Some(why) => ignored.push((approval.approver.as_str(), true, why)),
                    None => {
                        tally.approvers.insert(approval.approver.clone());
                    }
                },
                Vote::Reject(id) if document.voter(id.as_str()).is_some_and(may_reject) => {
                    rejecters.insert(id);
                }
                Vote::Reject(id) => {
                    let why = "no matching rule requires this machine's approval";
                    ignored.push((id.as_str(), false, why.to_owned()));
                }
                Vote::Invalid { person, is_approval, why } => {
                    ignored.push((person.as_str(), *is_approval, why.clone()));
                }
            }
        }

        for (person, is_approval, why) in ignored {
            // Another approval by the same person supersedes it, as after a policy change.
            let is_superseded =
                is_approval && tally.approvers.iter().any(|approver| approver.as_str() == person);
            if !is_superseded {
                let message = format!("the statement by {person} does not count: {why}");
                tally.ignored.push(Reason::new(Code::ApprovalIgnored, message));
            }
        }
        for id in rejecters {
            denials.push(
                Reason::new(Code::Rejected, format!("{id} rejected the request")).remedy(
                    "ask them why; a rejection does not stop other versions of the payment",
                ),
            );
        }
        tally
    }
}

/// Verifies one statement. The error says why it does not count.
fn vote(
    document: &Document,
    hash: &PolicyHash,
    summaries: &LazySummaries<'_>,
    signed: &SignedStatement,
    now_ms: u64,
) -> Result<Vote, String> {
    let intent = summaries.intent;
    let Statement::Approval(approval) = signed.statement() else {
        return Err("it is not an approval".to_owned());
    };

    let (voter, key) =
        document.credential(signed.person(), signed.credential()).ok_or_else(|| {
            let credential = signed.credential();
            match document.enrolled(signed.person(), credential) {
                Some(_) => format!("the credential {credential} is suspended"),
                None => format!("the policy has no credential {credential} for that approver"),
            }
        })?;
    let assurance = signed.authenticate(&key).map_err(|error| error.to_string())?;

    match approval.decision {
        Decision::Reject => reject(voter, intent, approval),
        Decision::Approve => {
            summaries.check(document, hash, approval).map_err(|error| error.to_string())?;
            approval.common.check_time(now_ms, MAX_SKEW_MS).map_err(|error| error.to_string())?;
            if signed.person() == intent.initiator {
                return Err("the initiator cannot approve their own request".to_owned());
            }
            Ok(Vote::Approve(VerifiedApproval {
                approver: voter.id(),
                assurance,
                time_key: signed_time_key(approval, signed.signature()),
            }))
        }
    }
}

/// Returns whether a matching rule asks for the approvals of a group.
fn is_asked(group: &GroupId, matched: &Matched<'_>) -> bool {
    matched.allows().flat_map(Rule::approver_groups).any(|asked| asked == group)
}

/// Returns the reason why an approval counts in none of its signer's groups that a rule asks for.
fn objection(
    document: &Document,
    matched: &Matched<'_>,
    approval: &VerifiedApproval,
) -> Option<String> {
    let groups = document.voter(approval.approver.as_str())?.groups();
    let asked = groups.iter().filter(|group| is_asked(group, matched));
    document.objection_of_all(asked, approval.assurance)
}

/// Validates a rejection. It can only stop a request, so it counts whatever summary or policy its
/// signer saw, and never expires.
fn reject(voter: Voter<'_>, intent: &Intent, approval: &Approval) -> Result<Vote, String> {
    if approval.common.cluster != intent.cluster_id || approval.request != intent.digest() {
        return Err("it is about another request".to_owned());
    }
    Ok(Vote::Reject(voter.id()))
}
