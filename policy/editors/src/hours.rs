//! Sets or removes the working hours of a rule.

use quorate_policy::{
    document::{Effect, hours::zone_rule_of},
    id::RuleId,
};

use crate::{
    Draft, EditError, listed,
    render::{NewTable, string},
};

/// The new hours of an allow rule, which replace its old ones. Each text is written as in a policy,
/// and an omitted one restricts nothing.
#[derive(Clone, Debug, Default)]
pub struct NewHours {
    /// The weekdays, such as `mon-fri`.
    pub days: Option<String>,
    /// The local time of the opening, such as `09:00`.
    pub from: Option<String>,
    /// The local time of the closing.
    pub until: Option<String>,
    /// The days of the month, such as `25-31`.
    pub days_of_month: Option<String>,
    /// The name of the time zone, such as `Europe/Berlin`.
    pub zone: String,
}

impl NewHours {
    /// Returns the draft in which a rule has these hours, with the POSIX rule of their zone.
    ///
    /// # Errors
    /// The rule or the zone is unknown, a day or time is invalid, or the policy has an older schema.
    pub fn apply(&self, draft: &Draft, rule: &RuleId) -> Result<Draft, EditError> {
        draft.require_current_schema().map_err(|error| EditError {
            message: "the policy's schema is too old for working hours".to_owned(),
            ..error
        })?;
        check_allow_rule(draft, rule)?;

        let hours = NewTable::default()
            .with_optional("days", self.days.as_ref().map(string))
            .with_optional("from", self.from.as_ref().map(string))
            .with_optional("until", self.until.as_ref().map(string))
            .with_optional("days_of_month", self.days_of_month.as_ref().map(string))
            .with_string("zone", &self.zone)
            .with_string("zone_rule", zone_rule_of(&self.zone).map_err(EditError::invalid)?);
        let mut edited = draft
            .edit(|editor| editor.set(editor.entry("rule", rule), "hours", &hours.to_string()))?;

        edited.notes.push(format!(
            "outside its hours, a request that matches rule {rule} waits, or is denied if it would expire first; check the `expires` of every rule that matches it"
        ));
        Ok(edited)
    }
}

/// Returns the draft in which a rule has no hours.
///
/// # Errors
/// The rule is unknown.
pub fn remove_hours(draft: &Draft, rule: &RuleId) -> Result<Draft, EditError> {
    check_allow_rule(draft, rule)?;
    draft.edit(|editor| {
        let table = editor.entry("rule", rule);
        if table.key("hours").exists() { editor.remove_key(table, "hours") } else { Ok(()) }
    })
}

fn check_allow_rule(draft: &Draft, id: &RuleId) -> Result<(), EditError> {
    let allowing = draft.document.rules().iter().filter(|rule| rule.effect == Effect::Allow);
    let ids = Vec::from_iter(allowing.map(|rule| &rule.id));
    if ids.contains(&id) {
        return Ok(());
    }
    Err(EditError::invalid(format_args!("the policy has no allow rule {id}"))
        .hint(format_args!("its allow rules are: {}", listed(ids))))
}
