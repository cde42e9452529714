//! Counts verified approvals against the requirements of rules.
//!
//! Every requirement of every matching rule must be met, by its own group or by its *alternative*,
//! the group in its `or` key. If a delay runs from approval, an approval counts only once this
//! party has held it for the delay. The time that the approver wrote is not
//! used, because it can be back-dated.

use std::collections::{BTreeMap, BTreeSet};

use super::Missing;
use super::attempt::FirstSeen;
use super::reason::{Code, Reason};
use super::rules::Matched;
use super::votes::{VerifiedApproval, Votes};
use crate::base::id::{GroupId, PrincipalId, RuleId};
use crate::base::time::{Period, format_utc};
use crate::rules::document::{Document, Requirement, Rule};

/// The approvals of one request, and what decides whether each counts.
pub(super) struct Quorums<'a> {
    pub(super) document: &'a Document,
    pub(super) votes: &'a Votes,
    /// Those whose approvals never count: the initiator and, for a retry, that of its transfer.
    pub(super) initiators: [Option<&'a str>; 2],
    pub(super) first_seen: &'a FirstSeen,
    pub(super) now_ms: u64,
}

/// A rule's delay from approval that has not ended.
pub(super) struct ApprovalDelay<'r> {
    rule: &'r Rule,
    /// Whether the approvals from which it runs are complete.
    pub(super) has_started: bool,
    /// Its end in Unix milliseconds, if any missing approvals arrived now.
    pub(super) earliest_end_ms: u64,
}

impl Quorums<'_> {
    /// Returns the unmet requirements and a reason for each, and adds a denial for each that too
    /// few people could meet.
    pub(super) fn missing(
        &self,
        matched: &Matched<'_>,
        denials: &mut Vec<Reason>,
    ) -> (Vec<Missing>, Vec<Reason>) {
        // Of the requirements with the same group and alternative, the highest minimum implies the
        // others. Those with different alternatives are checked separately.
        let mut strictest = BTreeMap::new();
        for rule in matched.allows() {
            for (first, alternative) in rule.requirements() {
                let (highest, required_by) =
                    strictest.entry((&first.group, alternative)).or_insert((first, &rule.id));
                if first.min > highest.min {
                    *highest = first;
                    *required_by = &rule.id;
                }
            }
        }

        let mut groups = Vec::new();
        let mut reasons = Vec::new();
        for ((_, alternative), (first, rule)) in strictest {
            let Some(mut missing) = self.shortfall(first, rule) else { continue };
            let other = match alternative.map(|other| self.shortfall(other, rule)) {
                Some(None) => continue,
                other => other.flatten(),
            };

            let options = || [&missing].into_iter().chain(&other);
            if !options().any(Missing::is_reachable) {
                let message = join(options(), "; or ", Missing::why_unreachable);
                denials.push(Reason::new(Code::ApprovalsUnreachable, message).rule(rule));
            }
            let message = join(options(), ", or ", Missing::progress);
            let remedy = format!("needs {}", join(options(), ", or ", Missing::remainder));
            reasons.push(Reason::new(Code::ApprovalsMissing, message).rule(rule).remedy(remedy));

            if let Some(other) = other {
                missing.candidates.extend(other.candidates);
                missing.candidates.sort();
                missing.candidates.dedup();
            }
            groups.push(missing);
        }
        (groups, reasons)
    }

    /// Returns the one approval that a met rule lacks, if only passkeys have approved it.
    pub(super) fn missing_key(&self, rule: &Rule) -> Option<Missing> {
        let has_key_approval = |group: &GroupId| {
            let by_keys = || self.votes.approvals().filter(|it| !it.assurance.is_passkey());
            let members = self.eligible(group);
            members.iter().any(|member| by_keys().any(|it| self.counts(it, member, group)))
        };
        if rule.approver_groups().any(has_key_approval) {
            return None;
        }

        let Requirement { group, min } = rule.require.first()?;
        Some(Missing {
            group: group.clone(),
            rule: rule.id.clone(),
            min: *min,
            have: min.saturating_sub(1),
            candidates: self.eligible(group).into_iter().collect(),
        })
    }

    /// Returns whether enough people may approve to meet every requirement of a rule.
    pub(super) fn is_reachable(&self, rule: &Rule) -> bool {
        let is_reachable = |requirement: &Requirement| {
            self.shortfall(requirement, &rule.id).is_none_or(|missing| missing.is_reachable())
        };
        rule.requirements().all(|(first, alternative)| {
            is_reachable(first) || alternative.is_some_and(is_reachable)
        })
    }

    /// Returns since when this party has held approvals that meet a rule, or `None` if some are
    /// missing.
    pub(super) fn approved_ms(&self, rule: &Rule) -> Option<u64> {
        let mut latest_ms = 0;
        for (first, alternative) in rule.requirements() {
            let options = [first].into_iter().chain(alternative);
            let met_ms = options.filter_map(|requirement| self.met_ms(requirement)).min()?;
            latest_ms = latest_ms.max(met_ms);
        }
        Some(latest_ms)
    }

    /// Returns the delay from approval that ends last, unless all have ended.
    pub(super) fn running_delay<'r>(&self, matched: &Matched<'r>) -> Option<ApprovalDelay<'r>> {
        let last = self.delays(matched).into_iter().max_by_key(|delay| delay.earliest_end_ms);
        last.filter(|delay| self.now_ms < delay.earliest_end_ms)
    }

    /// Returns the delays from approval that apply.
    ///
    /// From schema 4 on, the longest delay runs from the approvals of all matching rules. A rule or
    /// restriction that has only a delay could otherwise be waited out before anybody approves. A
    /// budget's `above` is timed apart: a payment that fits does not need its approvals, so they
    /// must not hold it back.
    pub(super) fn delays<'r>(&self, matched: &Matched<'r>) -> Vec<ApprovalDelay<'r>> {
        let delay_of = |rule: &'r Rule, approved_ms: Option<u64>| ApprovalDelay {
            rule,
            has_started: approved_ms.is_some(),
            earliest_end_ms: approved_ms.unwrap_or(self.now_ms).saturating_add(rule.delay.as_ms()),
        };
        if !self.document.has_safe_meanings() {
            let delayed = matched.allows().filter(|rule| rule.approval_delay().is_some());
            return delayed.map(|rule| delay_of(rule, self.approved_ms(rule))).collect();
        }

        let mut delays = Vec::new();
        if let Some(longest) = matched.without_budgets().max_by_key(|rule| rule.delay)
            && matched.without_budgets().any(|rule| !rule.require.is_empty())
        {
            let approved_ms = matched
                .without_budgets()
                .try_fold(0, |latest, rule| Some(self.approved_ms(rule)?.max(latest)));
            delays.push(delay_of(longest, approved_ms));
        }
        for above in matched.aboves() {
            let delaying = matched.delaying_rule(self.document, above);
            delays.push(delay_of(delaying, self.approved_ms(above)));
        }
        delays.retain(|delay| delay.rule.delay > Period::ZERO);
        delays
    }

    /// Returns the members of a group whose approvals could count.
    fn eligible(&self, group: &GroupId) -> BTreeSet<PrincipalId> {
        let mut members = self.document.members(group);
        members.retain(|id| !self.initiators.contains(&Some(id.as_str())));
        members
    }

    /// Returns whether an approval is by this member, with a credential that the group accepts.
    fn counts(&self, approval: &VerifiedApproval, member: &PrincipalId, group: &GroupId) -> bool {
        approval.approver == *member && self.document.objection(group, approval.assurance).is_none()
    }

    /// Returns what one group lacks, or `None` if it has enough approvals.
    fn shortfall(&self, requirement: &Requirement, rule: &RuleId) -> Option<Missing> {
        let Requirement { ref group, min } = *requirement;
        let has_approved = |member: &PrincipalId| {
            self.votes.approvals().any(|approval| self.counts(approval, member, group))
        };
        let (approved, candidates): (Vec<_>, Vec<_>) =
            self.eligible(group).into_iter().partition(has_approved);

        let have = u32::try_from(approved.len()).unwrap_or(u32::MAX);
        (have < min).then(|| Missing {
            group: group.clone(),
            rule: rule.clone(),
            min,
            have,
            candidates,
        })
    }

    /// Returns since when this party has held enough approvals of one group.
    fn met_ms(&self, requirement: &Requirement) -> Option<u64> {
        self.votes.approvals().next()?;

        let group = &requirement.group;
        let held_ms = |approval: &VerifiedApproval| {
            let recorded_ms = self.first_seen.get(&approval.time_key);
            recorded_ms.copied().unwrap_or(self.now_ms)
        };
        let earliest_ms = |member: &PrincipalId| {
            let own =
                self.votes.approvals().filter(|approval| self.counts(approval, member, group));
            own.map(held_ms).min()
        };

        let mut times: Vec<u64> = self.eligible(group).iter().filter_map(earliest_ms).collect();
        times.sort_unstable();
        let last_needed = usize::try_from(requirement.min).ok()?.checked_sub(1)?;
        times.get(last_needed).copied()
    }
}

impl ApprovalDelay<'_> {
    /// Returns the reason for waiting. It is no denial even if the request expires first, because
    /// other parties may have held the approvals for longer.
    pub(super) fn reason(&self, expires_ms: u64) -> Reason {
        let remedy = if self.earliest_end_ms >= expires_ms {
            format!("the request expires at {}, before this delay can end", format_utc(expires_ms))
        } else if self.has_started {
            format!("unlocks at {}", format_utc(self.earliest_end_ms))
        } else {
            "it starts when the approvals are complete".to_owned()
        };
        let message = format!("a delay of {} applies after approval", self.rule.delay);
        Reason::new(Code::Delay, message).rule(&self.rule.id).remedy(remedy)
    }
}

impl Missing {
    /// Returns the number of members who have approved or still could.
    fn possible(&self) -> u32 {
        self.have.saturating_add(u32::try_from(self.candidates.len()).unwrap_or(u32::MAX))
    }

    fn is_reachable(&self) -> bool {
        self.possible() >= self.min
    }

    fn why_unreachable(&self) -> String {
        let Self { min, group, .. } = self;
        let possible = self.possible();
        format!(
            "{min} of {group} must approve and only {possible} besides the initiator are eligible"
        )
    }

    fn progress(&self) -> String {
        format!("{} of {} {} approved", self.have, self.min, self.group)
    }

    /// Says how many more approvals are needed, and from whom.
    fn remainder(&self) -> String {
        let names: Vec<&str> = self.candidates.iter().map(PrincipalId::as_str).collect();
        let more = self.min.saturating_sub(self.have);
        format!("{more} more of {} ({})", self.group, names.join(", "))
    }
}

/// Describes a requirement and its alternative in one text.
fn join<'m>(
    options: impl Iterator<Item = &'m Missing>,
    separator: &str,
    describe: fn(&Missing) -> String,
) -> String {
    options.map(describe).collect::<Vec<_>>().join(separator)
}
