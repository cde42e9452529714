//! The steps that all kinds of request share: rules and limits, then approvals and times.
//!
//! A step adds a reason to `denials` if the request must be refused, and continues, so that a
//! denial lists every reason. An unmet *condition*, such as a missing approval, only makes the
//! request wait. The *risk gate* is an external service that can refuse a request or ask for more
//! approvals.

use core::cell::OnceCell;
use std::collections::BTreeSet;

use super::attempt::FirstSeen;
use super::earlier::Predecessor;
use super::gate::GateOutcome;
use super::quorums::Quorums;
use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use super::votes::{Subject, Votes};
use super::{Facts, Needs, authorizations, blocked, calls, change, hours, limits, validity};
use crate::base::id::PrincipalId;
use crate::base::moment::Moment;
use crate::base::record_id::PolicyHash;
use crate::base::time::{Period, format_utc};
use crate::chains::context::SummaryVersion;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::WalletKeys;
use crate::rules::decode::counting::Counting;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{Document, Rule};
use crate::rules::limit_counter::LimitDemand;
use crate::rules::statement::SignedStatement;

/// The inputs of an evaluation besides the request.
#[derive(Clone, Copy)]
pub(super) struct Evaluation<'a> {
    /// The versions of the decoders, of the counting of outflows and of the meaning of rules. All
    /// three are the current ones, except when the receipt of an older build is verified.
    pub(super) version: SummaryVersion,
    pub(super) counting: Counting,
    pub(super) semantics: Semantics,
    pub(super) document: &'a Document,
    pub(super) hash: &'a PolicyHash,
    pub(super) keys: &'a dyn WalletKeys,
    pub(super) statements: &'a [SignedStatement],
    pub(super) facts: Facts<'a>,
    /// The first-seen times of approvals, and of the transfers and retries of an attempt.
    pub(super) first_seen: &'a FirstSeen,
}

/// A request whose approvals and times are checked.
pub(super) struct Candidate<'a> {
    pub(super) signed: &'a SignedIntent,
    pub(super) request: &'a Request<'a>,
    /// An earlier request whose approvals and first-seen time count for it.
    pub(super) predecessor: Option<&'a Predecessor>,
    /// For a retry, the initiator of its transfer, whose approval does not count either.
    pub(super) other_initiator: Option<&'a str>,
    /// Its votes, which are verified when they are first needed.
    pub(super) votes: OnceCell<Votes>,
}

/// The state of a request's approvals and delays.
pub(super) struct Conditions {
    /// The unmet conditions. If it has no reasons, all are met.
    pub(super) needs: Needs,
    pub(super) approvers: BTreeSet<PrincipalId>,
    /// The submitted statements that do not count.
    pub(super) ignored: Vec<Reason>,
}

impl<'a> Candidate<'a> {
    pub(super) const fn new(signed: &'a SignedIntent, request: &'a Request<'a>) -> Self {
        Self { signed, request, predecessor: None, other_initiator: None, votes: OnceCell::new() }
    }
}

impl<'a> Evaluation<'a> {
    /// Returns an evaluation with this build's decoders and semantics.
    pub(super) const fn new(
        document: &'a Document,
        hash: &'a PolicyHash,
        keys: &'a dyn WalletKeys,
        statements: &'a [SignedStatement],
        facts: &Facts<'a>,
        first_seen: &'a FirstSeen,
    ) -> Self {
        let version = SummaryVersion::V2;
        let semantics = Semantics::Current;
        let counting = Counting::Current;
        let facts = *facts;
        Self { version, counting, semantics, document, hash, keys, statements, facts, first_seen }
    }

    /// Authenticates and decodes a request.
    pub(super) fn request(&self, signed: &SignedIntent) -> Result<Request<'a>, Vec<Reason>> {
        Request::check(
            self.document,
            self.keys,
            signed,
            self.facts.now_ms,
            self.version,
            self.counting,
        )
    }

    /// Returns the rules that match a request, without checking them.
    pub(super) fn find_rules(&self, request: &Request<'a>) -> Matched<'a> {
        let Facts { now_ms, ledger, .. } = self.facts;
        let now = Moment { wall_ms: now_ms, witnessed_ms: ledger.witnessed(now_ms) };
        Matched::find(self.document, request, ledger.reached(now_ms), &now, self.semantics)
    }

    /// Checks the wallet's bounds, the rules, the block lists and the limits.
    pub(super) fn check_rules(
        &self,
        request: &Request<'a>,
        denials: &mut Vec<Reason>,
    ) -> (Matched<'a>, Vec<LimitDemand>) {
        request.check_wallet_bounds(denials);
        let mut matched = self.find_rules(request);
        matched.check(request, denials);
        // Earlier releases signed without these checks, and their receipts must still verify.
        if self.counting == Counting::Current {
            denials.extend(calls::check_embedded(request));
            denials.extend(change::check_sweep(&matched, request));
            denials.extend(authorizations::check_named(request, &matched));
        }
        blocked::check(self.document, request, denials);

        let demands = self.check_limits(&mut matched, request, denials);
        (matched, demands)
    }

    /// Adds the bounds of restrictions to rules that have been checked, so that they add conditions
    /// but allow nothing, and checks all limits.
    pub(super) fn check_limits(
        &self,
        matched: &mut Matched<'a>,
        request: &Request<'_>,
        denials: &mut Vec<Reason>,
    ) -> Vec<LimitDemand> {
        for bound in self.document.restrictions().bounds() {
            matched.add(bound, request);
        }
        limits::check(matched, request, &self.facts, denials)
    }

    /// Returns whether a rule's approvals were held for `hold`, and its delay from submission has
    /// ended.
    pub(super) fn meets(&self, candidate: &Candidate<'_>, rule: &Rule, hold: Period) -> bool {
        let Some(approved_ms) = self.quorums(candidate).approved_ms(rule) else {
            return false;
        };

        let now_ms = self.facts.now_ms;
        let submission_end_ms = self.submitted_ms(candidate).saturating_add(rule.delay.as_ms());
        let approval_end_ms =
            if hold == Period::ZERO { 0 } else { approved_ms.saturating_add(hold.as_ms()) };
        now_ms >= submission_end_ms.max(approval_end_ms)
    }

    /// Returns the latest end of the delays from approval that have started.
    pub(super) fn approval_delay_end_ms(
        &self,
        candidate: &Candidate<'_>,
        matched: &Matched<'_>,
    ) -> Option<u64> {
        let delays = self.quorums(candidate).delays(matched).into_iter();
        delays.filter(|delay| delay.has_started).map(|delay| delay.earliest_end_ms).max()
    }

    /// Returns whether a rule can join the matched ones without denying the request: enough people
    /// may approve, and its delay from submission ends in time for the request to be signed.
    pub(super) fn can_meet(
        &self,
        candidate: &Candidate<'_>,
        matched: &Matched<'_>,
        rule: &Rule,
    ) -> bool {
        let raw = &candidate.signed.intent().raw_tx;
        let own_expiry = validity::check(candidate.request, raw, u64::MAX, &mut Vec::new());
        let expires_ms = self.expires_ms(candidate, matched).min(own_expiry);
        let end_ms = self.submitted_ms(candidate).saturating_add(rule.delay.as_ms());
        end_ms < expires_ms
            && hours::opening(matched, end_ms.max(self.facts.now_ms), expires_ms).is_some()
            && self.quorums(candidate).is_reachable(rule)
    }

    fn votes<'c>(&self, candidate: &'c Candidate<'_>) -> &'c Votes {
        candidate.votes.get_or_init(|| {
            let subject = Subject {
                intent: candidate.signed.intent(),
                transaction: &candidate.request.transaction,
                keys: self.keys,
                predecessor: candidate.predecessor,
            };
            Votes::verify(self.document, self.hash, &subject, self.statements, self.facts.now_ms)
        })
    }

    pub(super) fn quorums<'c>(&'c self, candidate: &'c Candidate<'_>) -> Quorums<'c> {
        let initiator = candidate.signed.intent().initiator.as_str();
        Quorums {
            document: self.document,
            votes: self.votes(candidate),
            initiators: [Some(initiator), candidate.other_initiator],
            first_seen: self.first_seen,
            now_ms: self.facts.now_ms,
        }
    }

    /// Returns when this party first saw the request or its predecessor. Delays run from then,
    /// because the initiator chooses the times in the request itself.
    fn submitted_ms(&self, candidate: &Candidate<'_>) -> u64 {
        let seen_ms = self.facts.first_seen_ms.unwrap_or(self.facts.now_ms);
        candidate.predecessor.map_or(seen_ms, |earlier| earlier.first_seen_ms.min(seen_ms))
    }

    /// Returns when the request expires by its own lifetime or by a matched rule.
    fn expires_ms(&self, candidate: &Candidate<'_>, matched: &Matched<'_>) -> u64 {
        let seen_ms = self.submitted_ms(candidate);
        let rule_expiry =
            matched.expires().map_or(u64::MAX, |period| seen_ms.saturating_add(period.as_ms()));
        rule_expiry.min(candidate.signed.intent().expires_ms)
    }

    /// Counts the approvals, and applies the longest delay, the hours and the shortest expiry.
    pub(super) fn check_conditions(
        &self,
        candidate: &Candidate<'_>,
        matched: &Matched<'_>,
        gate_outcome: GateOutcome,
        denials: &mut Vec<Reason>,
    ) -> Conditions {
        let intent = candidate.signed.intent();
        let now_ms = self.facts.now_ms;
        let tally = self.votes(candidate).tally(self.document, matched, denials);
        let quorums = self.quorums(candidate);
        let (groups, mut reasons) = quorums.missing(matched, denials);

        let submission_end_ms =
            self.submitted_ms(candidate).saturating_add(matched.delay().as_ms());
        let mut not_before_ms = submission_end_ms;
        let approval_delay = quorums.running_delay(matched);
        let signing_ms = approval_delay.as_ref().map_or(now_ms, |delay| delay.earliest_end_ms);
        let signing_ms = signing_ms.max(not_before_ms);
        let opening_ms = hours::opening(matched, signing_ms, intent.expires_ms);
        let signing_ms = opening_ms.unwrap_or(signing_ms);
        let own_expiry = validity::check(candidate.request, &intent.raw_tx, signing_ms, denials);
        let expires_ms = self.expires_ms(candidate, matched).min(own_expiry);

        // Earlier releases signed without this check, and their receipts must still verify.
        if self.counting == Counting::Current {
            denials.extend(authorizations::check_end(candidate.request, expires_ms));
        }
        if now_ms >= expires_ms {
            let message = format!("the request expired at {}", format_utc(expires_ms));
            let remedy = "check whether this or another request has signed the payment";
            denials.push(Reason::new(Code::Expired, message).remedy(remedy));
        } else if not_before_ms >= expires_ms {
            let message = format!(
                "its delay ends at {}, but it expires at {}",
                format_utc(not_before_ms),
                format_utc(expires_ms)
            );
            let remedy = if intent.expires_ms <= not_before_ms {
                "a request's lifetime must be longer than the delay"
            } else if own_expiry <= not_before_ms {
                "the transaction's expiration must be later than the end of the delay"
            } else {
                "no request can pass: one matching rule expires before the delay of another has ended"
            };
            denials.push(Reason {
                rule: matched.delay_reason(not_before_ms).rule,
                ..Reason::new(Code::Expired, message).remedy(remedy)
            });
        }

        // Only the delay that ends last is reported.
        match approval_delay.filter(|delay| delay.earliest_end_ms >= not_before_ms) {
            Some(delay) => {
                reasons.push(delay.reason(expires_ms));
                if delay.has_started {
                    not_before_ms = delay.earliest_end_ms;
                }
            }
            None if now_ms < not_before_ms => reasons.push(matched.delay_reason(not_before_ms)),
            None => {}
        }

        let mut needs = Needs { reasons, groups, not_before_ms, expires_ms };
        hours::check(matched, now_ms, submission_end_ms, &mut needs, denials);
        match gate_outcome {
            GateOutcome::Until(until_ms, reason) => {
                needs.reasons.push(reason);
                needs.not_before_ms = needs.not_before_ms.max(until_ms);
            }
            GateOutcome::Asks(reason) if !needs.groups.is_empty() => needs.reasons.push(reason),
            GateOutcome::Asks(_) | GateOutcome::NoEffect => {}
        }

        Conditions { needs, approvers: tally.approvers, ignored: tally.ignored }
    }
}

impl Conditions {
    pub(super) const fn are_met(&self) -> bool {
        self.needs.reasons.is_empty()
    }

    /// Returns the unmet conditions and, if there are any, the statements that do not count.
    pub(super) fn into_needs(mut self) -> Needs {
        if !self.are_met() {
            self.needs.reasons.append(&mut self.ignored);
        }
        self.needs
    }
}
