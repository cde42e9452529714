//! Verdicts and classifications in the form in which they are compared.

use std::collections::BTreeSet;

use quorate_policy::document::Document;
use quorate_policy::evaluate::transfers::is_ready;
use quorate_policy::evaluate::{Code, Needs, Verdict};
use quorate_policy::governance::{Change, check_tightening, classify};
use quorate_policy::limit_counter::LimitDemand;
use serde::Deserialize;

/// A verdict without its messages.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "verdict", rename_all = "lowercase", rename_all_fields = "camelCase")]
pub(super) enum Outcome {
    /// A transfer request that is ready counts as approved. Its verdict has neither `rules` nor
    /// `charges`.
    Approved {
        expires_ms: u64,
        rules: Option<BTreeSet<String>>,
        /// The counter, quantity and amount of each demand on a budget.
        charges: BTreeSet<String>,
    },
    Needs {
        not_before_ms: u64,
        expires_ms: u64,
        groups: BTreeSet<MissingApprovals>,
    },
    Denied {
        codes: BTreeSet<String>,
    },
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct MissingApprovals {
    pub(super) group: String,
    pub(super) min: u32,
    pub(super) have: u32,
}

impl Outcome {
    pub(super) fn of(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Approved(approved) => Self::Approved {
                expires_ms: approved.expires_ms(),
                rules: Some(approved.outline().rules.iter().map(ToString::to_string).collect()),
                charges: approved.metered().iter().filter_map(describe_charge).collect(),
            },
            Verdict::Needs(needs) if is_ready(&needs) => Self::Approved {
                expires_ms: needs.expires_ms,
                rules: None,
                charges: BTreeSet::new(),
            },
            Verdict::Needs(Needs { not_before_ms, expires_ms, groups, .. }) => {
                let groups = groups.iter().map(|it| MissingApprovals {
                    group: it.group.to_string(),
                    min: it.min,
                    have: it.have,
                });
                Self::Needs { not_before_ms, expires_ms, groups: groups.collect() }
            }
            Verdict::Denied(denied) => {
                let is_decoded = denied.reasons.iter().all(|it| it.code != Code::Undecodable);
                assert!(is_decoded, "a generated payload is invalid; fix its builder: {denied:?}");
                Self::Denied {
                    codes: denied.reasons.iter().map(|it| it.code.to_string()).collect(),
                }
            }
        }
    }

    pub(super) fn agrees_with(&self, model: &Self) -> bool {
        match (self, model) {
            (
                Self::Approved { expires_ms, rules: None, .. },
                Self::Approved { expires_ms: other, .. },
            ) => expires_ms == other,
            _ => self == model,
        }
    }
}

fn describe_charge(demand: &LimitDemand) -> Option<String> {
    let LimitDemand { meter, asked, .. } = demand;
    meter.is_budget().then(|| format!("{} {:?} {asked}", meter.scope(), meter.counted()))
}

/// The treatment of a newly submitted version.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct ChangeClass {
    change: String,
    refused: bool,
}

impl ChangeClass {
    pub(super) fn of(old: &Document, new: &Document) -> Self {
        let change = match classify(old, new).change {
            Change::Tighten => "tighten",
            Change::Loosen => "loosen",
        };
        Self { change: change.to_owned(), refused: check_tightening(old, new).is_err() }
    }

    pub(super) fn name(&self) -> &str {
        if self.refused { "refused" } else { &self.change }
    }
}
