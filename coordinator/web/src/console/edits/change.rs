//! One submitted form, as a call of its editor.

use std::str::FromStr;

use quorate_policy::{
    chain::Asset,
    document::{
        Requirement,
        units::written::{UnitError, WrittenAmount},
    },
    id::{PrincipalId, WalletId},
    pasted::{parse_bare, trim},
    time::Period,
};
use quorate_policy_editors::{
    ApprovalTerms, Draft, EditError, Spending,
    approver::{Removal, Suspension, remove_own_rules},
    asset::{NewToken, TokenContract},
    budget::{BudgetBounds, NewBudget, NewPrice},
    limit::NewLimit,
    threshold::NewThreshold,
    typed_amount,
};

use super::{
    subjects::{Control, Field, PER_PAYMENT, Subject, Target, Topic},
    wording,
};
use crate::console::{display::Fact, form::Form, visit::Visit};

/// The fields of all forms.
pub(super) const FIELDS: [&str; 17] = [
    "form",
    "subject",
    "name",
    "wallet",
    "unit",
    "contract",
    "decimals",
    "amount",
    "each",
    "count",
    "above",
    "window",
    "split",
    "group",
    "approvals",
    "rule",
    "widen",
];

/// The reason why a change was not made, in the reader's language.
pub(super) struct Refusal {
    /// The field to correct, if one is at fault.
    pub(super) field: Option<&'static str>,
    pub(super) text: String,
}

impl Refusal {
    pub(super) fn general(text: impl Into<String>) -> Self {
        Self { field: None, text: text.into() }
    }
}

pub(super) struct Change<'a> {
    pub(super) visit: &'a Visit,
    pub(super) topic: Topic,
    pub(super) subject: &'a Subject,
    pub(super) form: &'a Form,
}

impl Change<'_> {
    /// Returns `draft` with the change. `base` is the draft before all changes.
    pub(super) fn apply(&self, base: &Draft, draft: &Draft) -> Result<Draft, Refusal> {
        let t = self.visit.guest.t;
        let edited = match &self.subject.target {
            Target::Limit(wallet, asset) => self.limit(wallet, *asset)?.apply(draft),
            Target::Threshold(rule) => NewThreshold {
                rule: rule.clone(),
                above: self.optional_amount("above")?,
                approvals: self.approvals()?,
            }
            .apply(draft),
            Target::Budget(id) => BudgetBounds {
                id: id.clone(),
                max: self.optional_amount("amount")?,
                each: self.optional_amount("each")?,
                count: self.optional("count", "edits.bad_count")?,
            }
            .apply(draft),
            Target::NewBudget => self.new_budget()?.apply(draft),
            Target::Token(wallet) => self.token(wallet)?.apply(draft),
            Target::Price(symbol) => {
                NewPrice { symbol: symbol.clone(), price: self.amount("amount")? }.apply(draft)
            }
            Target::Person(person) => self.remove(person, draft),
        };

        let refusal = |error: EditError| wording::refusal(t, self.topic, &error);
        let edited = edited.map_err(refusal)?;
        if edited.document() == draft.document() {
            return Err(Refusal::general(t.say("edits.unchanged")));
        }
        edited.check_schema(base).map_err(refusal)?;
        Ok(edited)
    }

    /// Lists what the author entered. An amount has its unit.
    pub(super) fn values(&self) -> Vec<Fact> {
        let fact = |field: &Field| {
            let typed = self.form.get(field.name);
            let value = match &field.control {
                Control::Choice(_) if field.is_rare && typed.is_empty() => return None,
                Control::Choice(options) => {
                    let chosen = options.iter().find(|option| option.value == typed);
                    chosen.map_or(typed, |option| option.name.as_str()).to_owned()
                }
                Control::Amount(_) => self.amount(field.name).ok()?.to_string(),
                Control::Text | Control::Count => self.form.filled(field.name)?.to_owned(),
            };
            Some(Fact::new(field.label, value))
        };
        self.subject.fields.iter().filter_map(fact).collect()
    }

    fn limit(&self, wallet: &WalletId, asset: Asset) -> Result<NewLimit, Refusal> {
        let is_per_payment = self.form.get("window") == PER_PAYMENT;
        Ok(NewLimit {
            wallet: wallet.clone(),
            amount: self.amount("amount")?,
            asset: Some(asset),
            window: if is_per_payment { None } else { Some(self.window()?) },
            rules: Vec::from_iter(self.optional("rule", "edits.bad_choice")?),
        })
    }

    fn new_budget(&self) -> Result<NewBudget, Refusal> {
        let id = self.required("name", "edits.bad_name")?;
        let max = self.amount("amount")?;
        let above = match (self.optional("group", "edits.bad_choice")?, self.approvals()?) {
            (Some(group), Some(min)) => Some(Requirement { group, min }),
            (Some(_), None) => return Err(self.refuse("approvals", "edits.bad_approvals")),
            (None, Some(_)) => return Err(self.refuse("group", "edits.approvals_of_nobody")),
            (None, None) => None,
        };
        Ok(NewBudget {
            id,
            wallet: self.optional("wallet", "edits.bad_choice")?,
            max,
            window: self.window()?,
            is_per_initiator: self.form.filled("split").is_some(),
            above,
        })
    }

    fn token(&self, wallet: &WalletId) -> Result<NewToken, Refusal> {
        let name = self.unit("amount")?.to_owned();
        let contract = match (self.form.get("contract"), self.form.get("decimals")) {
            ("", "") => None,
            (text, _) => Some(TokenContract {
                address: parse_bare(trim(text))
                    .map_err(|_| self.refuse("contract", "edits.bad_contract"))?,
                decimals: self.required("decimals", "edits.bad_count")?,
            }),
        };
        let group = self.optional("group", "edits.bad_choice")?;
        let spending = Spending {
            daily_limit: self.amount("amount")?,
            approve_above: self.amount("above")?,
            approval: ApprovalTerms { group, ..ApprovalTerms::default() },
            widen_existing_rules: self.form.filled("widen").is_some(),
        };
        Ok(NewToken {
            name,
            wallet: wallet.clone(),
            contract,
            spending,
            like: self.optional("rule", "edits.bad_choice")?,
            address_labels: Vec::new(),
        })
    }

    fn remove(&self, person: &PrincipalId, draft: &Draft) -> Result<Draft, EditError> {
        let suspended = self.visit.calls.suspended().into_iter();
        let suspensions = suspended
            .map(|stop| Suspension { holder: stop.person, credential: stop.credential })
            .collect();
        let removal = Removal { holder: person.clone(), credential: None, suspensions };
        removal.apply(&remove_own_rules(draft, person)?)
    }

    fn field(&self, name: &str) -> Option<&Field> {
        self.subject.fields.iter().find(|field| field.name == name)
    }

    fn refuse(&self, name: &'static str, key: &str) -> Refusal {
        self.refuse_with(name, &self.visit.guest.t.fill(key, &[]))
    }

    fn refuse_with(&self, name: &'static str, why: &str) -> Refusal {
        let label = self.field(name).map(|field| field.label).unwrap_or_default();
        Refusal { field: Some(name), text: self.visit.guest.t.fill("value.named", &[&label, &why]) }
    }

    /// Parses a field. `key` names the message for a missing or invalid value.
    fn required<T: FromStr>(&self, name: &'static str, key: &str) -> Result<T, Refusal> {
        self.form.get(name).parse().map_err(|_| self.refuse(name, key))
    }

    fn optional<T: FromStr>(&self, name: &'static str, key: &str) -> Result<Option<T>, Refusal> {
        self.form.filled(name).map(|_| self.required(name, key)).transpose()
    }

    fn approvals(&self) -> Result<Option<u32>, Refusal> {
        match self.optional("approvals", "edits.bad_approvals")? {
            Some(0) => Err(self.refuse("approvals", "edits.bad_approvals")),
            approvals => Ok(approvals),
        }
    }

    fn window(&self) -> Result<Period, Refusal> {
        Period::parse(self.form.get("window"))
            .map_err(|_| self.refuse("window", "edits.bad_choice"))
    }

    /// Returns the unit that the form shows beside an amount.
    fn unit(&self, name: &str) -> Result<&str, Refusal> {
        if let Some(Field { control: Control::Amount(Some(unit)), .. }) = self.field(name) {
            return Ok(unit);
        }
        let typed = self.form.get("unit");
        match WrittenAmount::parse_in("1", typed) {
            Ok(_) => Ok(typed),
            Err(_) => Err(self.refuse("unit", "edits.bad_symbol")),
        }
    }

    /// Parses an amount. A bare number is in the field's unit, and never in base units.
    fn amount(&self, name: &'static str) -> Result<WrittenAmount, Refusal> {
        let t = self.visit.guest.t;
        let unit = self.unit(name)?;
        let typed = self.form.get(name);
        let text = if typed.contains(' ') { typed.to_owned() } else { format!("{typed} {unit}") };

        let why = match typed_amount(&text) {
            Ok(amount)
                if amount.symbol().is_some_and(|symbol| symbol.eq_ignore_ascii_case(unit)) =>
            {
                return Ok(amount);
            }
            Err(UnitError::AmbiguousPoint { number }) => t.one("edits.ambiguous", number),
            _ => t.one("edits.bad_amount", unit),
        };
        Err(self.refuse_with(name, &why))
    }

    fn optional_amount(&self, name: &'static str) -> Result<Option<WrittenAmount>, Refusal> {
        self.form.filled(name).map(|_| self.amount(name)).transpose()
    }
}
