//! The approvals, delay and expiry of a new rule: inherited from other rules, chosen, or defaults.

use std::collections::{BTreeMap, btree_map::Entry};

use quorate_policy::{
    document::{Document, Requirement, Rule},
    id::GroupId,
    rule_keys::rule_keys,
    time::Period,
};

use crate::{
    Cause, EditError, listed, quorums,
    render::{NewTable, array, string},
};

pub(crate) const DAY: Period = Period::from_ms(24 * 3_600_000);
pub(crate) const DEFAULT_APPROVALS: u32 = 2;
const DEFAULT_DELAY: Period = Period::from_ms(30 * 60_000);

/// The approvers of a large payment or an opaque message. For a token, whatever is not chosen is as for
/// the wallet's coin.
#[derive(Clone, Debug, Default)]
pub struct ApprovalTerms {
    /// The number of approvals; by default 2.
    pub approvals: Option<u32>,
    /// The group that approves; by default the policy's only group.
    pub group: Option<GroupId>,
    /// The wait after the last approval; by default 30 minutes.
    pub delay: Option<Period>,
}

impl ApprovalTerms {
    /// Returns the chosen group, or else the policy's only group.
    pub(crate) fn group<'a>(&'a self, document: &'a Document) -> Result<&'a GroupId, EditError> {
        let groups = Vec::from_iter(quorums::groups(document));
        match (&self.group, groups.as_slice()) {
            (Some(chosen), _) => Ok(chosen),
            (None, &[only]) => Ok(only),
            (None, _) => {
                Err(EditError::usage("the policy has several groups, so --group is required")
                    .because(Cause::UnclearGroup)
                    .hint(format_args!("its groups are: {}", listed(&groups))))
            }
        }
    }
}

/// Renders a number of approvals from a group.
pub(crate) fn requirement_table(group: &GroupId, min: u32) -> NewTable {
    NewTable::of("group", group).with("min", min)
}

/// The approvals that one group must give, and the requirement that may replace them.
#[derive(Debug)]
struct Approvals {
    min: u32,
    alternative: Option<Requirement>,
}

impl Approvals {
    /// Makes this at least as strict as `other`. An alternative stays only if both name its group.
    fn combine(&mut self, other: Self) {
        self.min = self.min.max(other.min);
        self.alternative = match (self.alternative.take(), other.alternative) {
            (Some(own), Some(other)) if own.group == other.group => {
                Some(Requirement { min: own.min.max(other.min), ..own })
            }
            _ => None,
        };
    }
}

/// The approvals and times of a rule.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    require: BTreeMap<GroupId, Approvals>,
    delay: Period,
    expires: Option<Period>,
}

impl Conditions {
    /// Combines the conditions of a document's rules: the strictest of each kind applies.
    pub(crate) fn of(document: &Document, rules: &[&Rule]) -> Self {
        let mut combined = Self {
            require: BTreeMap::new(),
            delay: rules.iter().map(|rule| rule.delay).max().unwrap_or_default(),
            expires: rules.iter().filter_map(|rule| rule.expires).min(),
        };

        let keys = rule_keys(document).filter(|keys| rules.iter().any(|rule| rule.id == *keys.id));
        for (requirement, alternative) in keys.flat_map(|keys| keys.approvals) {
            let approvals = Approvals { min: requirement.min, alternative: alternative.cloned() };
            match combined.require.entry(requirement.group.clone()) {
                Entry::Occupied(known) => known.into_mut().combine(approvals),
                Entry::Vacant(free) => {
                    free.insert(approvals);
                }
            }
        }
        combined
    }

    /// Applies the author's choices to the conditions for large payments, and fills in defaults.
    pub(crate) fn with_terms(
        mut self,
        document: &Document,
        terms: &ApprovalTerms,
    ) -> Result<Self, EditError> {
        let is_new = self.require.is_empty();
        let default_delay = if is_new { self.delay.max(DEFAULT_DELAY) } else { self.delay };
        self.delay = terms.delay.unwrap_or(default_delay);

        if is_new || terms.group.is_some() || terms.approvals.is_some() {
            let group = match self.require.keys().next() {
                Some(inherited) if terms.group.is_none() && self.require.len() == 1 => inherited,
                _ => terms.group(document)?,
            };
            let inherited_min = self.require.get(group).map(|known| known.min);
            let min = terms.approvals.or(inherited_min).unwrap_or(DEFAULT_APPROVALS);
            self.require = BTreeMap::from([(group.clone(), Approvals { min, alternative: None })]);
        }

        if self.expires.is_none_or(|expires| expires <= self.delay) {
            self.expires = Some(DAY.max(Period::from_ms(self.delay.as_ms().saturating_mul(2))));
        }
        Ok(self)
    }

    pub(crate) fn add_to(&self, mut rule: NewTable) -> NewTable {
        if !self.require.is_empty() {
            let require = self.require.iter().map(|(group, Approvals { min, alternative })| {
                let alternative = alternative.as_ref();
                let alternative =
                    alternative.map(|other| requirement_table(&other.group, other.min));
                requirement_table(group, *min).with_optional("or", alternative)
            });
            rule = rule.with("require", array(require));
        }
        if self.delay != Period::ZERO {
            rule = rule.with_string("delay", self.delay);
        }
        rule.with_optional("expires", self.expires.map(string))
    }
}
