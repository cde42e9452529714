//! The conditions of a new rule: copied from another rule, chosen, or defaults.

use std::collections::BTreeMap;

use quorate_policy::{
    chain::Asset,
    document::{Document, Rule},
    id::GroupId,
    time::Period,
};

use crate::{
    Cause, EditError,
    editor::Editor,
    listed, quorums,
    render::{NewTable, array, string},
};

/// The keys of a rule that name it and say what it matches. Every other key is a condition.
const MATCHING_KEYS: [&str; 4] = ["id", "effect", "match", "transfers"];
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

/// The keys by which a rule constrains the requests that it matches.
///
/// They are kept as TOML, so that a copy also has the conditions that this crate does not know.
#[derive(Debug, Default)]
pub(crate) struct Conditions<'d> {
    /// The rule that they were copied from.
    source: Option<&'d Rule>,
    limits: Vec<NewTable>,
    /// All keys but `limits`.
    others: NewTable,
}

impl<'d> Conditions<'d> {
    /// Copies the conditions of a rule for the coin to a token, which pays its fees and rent in the
    /// coin. Only the limits on tokens stay behind.
    pub(crate) fn of(editor: &Editor<'_>, rule: &'d Rule) -> Self {
        let table = editor.entry("rule", &rule.id);
        let limits = rule
            .limits
            .iter()
            .zip(table.key("limits").entries())
            .filter(|(limit, _)| matches!(limit.asset, None | Some(Asset::Native)))
            .map(|(_, written)| written.copy_table())
            .collect();
        let others = MATCHING_KEYS.into_iter().fold(table.copy_table(), NewTable::without);
        Self { source: Some(rule), limits, others: others.without("limits") }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.limits.is_empty() && self.others.is_empty()
    }

    /// Puts a limit before the copied ones.
    pub(crate) fn add_limit(&mut self, limit: NewTable) {
        self.limits.insert(0, limit);
    }

    /// Returns the rule that imposes these conditions.
    pub(crate) fn add_to(&self, rule: NewTable) -> NewTable {
        let limits = if self.limits.is_empty() { None } else { Some(array(&self.limits)) };
        rule.with_optional("limits", limits).with_all(&self.others)
    }

    fn delay(&self) -> Period {
        self.source.map_or(Period::ZERO, |rule| rule.delay)
    }

    /// Sets the delay, and an expiry that leaves time to sign after it.
    fn with_delay(mut self, delay: Period) -> Self {
        self.others = match delay {
            Period::ZERO => self.others.without("delay"),
            _ => self.others.replacing("delay", string(delay)),
        };
        let expires = self.source.and_then(|rule| rule.expires);
        if expires.is_none_or(|expires| expires <= delay) {
            let expires = DAY.max(Period::from_ms(delay.as_ms().saturating_mul(2)));
            self.others = self.others.replacing("expires", string(expires));
        }
        self
    }
}

impl ApprovalTerms {
    /// Applies the author's choices to the copied conditions for large payments, and fills in
    /// defaults. The result is never empty, and requires approvals.
    pub(crate) fn apply_to<'d>(
        &self,
        document: &Document,
        mut copies: Vec<Conditions<'d>>,
    ) -> Result<Vec<Conditions<'d>>, EditError> {
        if copies.is_empty() {
            copies.push(Conditions::default());
        }

        let mut inherited = BTreeMap::<&GroupId, u32>::new();
        for required in copies.iter().filter_map(|copy| copy.source).flat_map(|rule| &rule.require)
        {
            let min = inherited.entry(&required.group).or_default();
            *min = required.min.max(*min);
        }
        let chosen = self.chosen_approvals(document, &inherited)?;

        // All these rules match the same payments, and the shortest expiry applies. Each therefore
        // gets the longest delay, which its expiry must outlast.
        let longest = copies.iter().map(Conditions::delay).max().unwrap_or_default();
        let default_delay = if inherited.is_empty() { longest.max(DEFAULT_DELAY) } else { longest };
        let delay = self.delay.unwrap_or(default_delay);

        let apply = |mut copy: Conditions<'d>| {
            if let Some(chosen) = &chosen {
                copy.others = copy.others.replacing("require", array([chosen]));
            }
            copy.with_delay(delay)
        };
        Ok(copies.into_iter().map(apply).collect())
    }

    /// Returns the approvals that replace the `inherited` ones, unless those stay.
    fn chosen_approvals(
        &self,
        document: &Document,
        inherited: &BTreeMap<&GroupId, u32>,
    ) -> Result<Option<NewTable>, EditError> {
        if !inherited.is_empty() && self.group.is_none() && self.approvals.is_none() {
            return Ok(None);
        }

        let group = match inherited.keys().next() {
            Some(&only) if self.group.is_none() && inherited.len() == 1 => only,
            _ => self.group(document)?,
        };
        let min = self.approvals.or_else(|| inherited.get(group).copied());
        Ok(Some(requirement_table(group, min.unwrap_or(DEFAULT_APPROVALS))))
    }
}
