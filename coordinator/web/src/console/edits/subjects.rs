//! The subjects of each form, with their present values and input fields.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    chain::{Asset, Chain, implementation},
    document::{
        Document, Rule, Scope, Wallet,
        budget::Budget,
        prices::budget_number,
        units::{Units, format::network_unit},
    },
    id::{PrincipalId, RuleId, WalletId},
    rule_keys::price_ceilings,
    time::Period,
};
use quorate_policy_editors::{
    grants,
    threshold::{approval_rules, threshold_of},
};

use crate::console::{
    display::{self, Fact},
    text::Text,
};

/// The value of `window` for a limit on each payment.
pub(super) const PER_PAYMENT: &str = "payment";
/// The windows that a form offers besides those in the policy.
const USUAL_WINDOWS: [Period; 3] = [
    Period::from_ms(86_400_000),
    Period::from_ms(7 * 86_400_000),
    Period::from_ms(30 * 86_400_000),
];

pub(super) const TOPICS: [Topic; 6] = [
    Topic { name: "limit", list: limits },
    Topic { name: "threshold", list: thresholds },
    Topic { name: "budget", list: budgets },
    Topic { name: "token", list: token_wallets },
    Topic { name: "price", list: prices },
    Topic { name: "removal", list: people },
];

/// One of the forms.
#[derive(Clone, Copy)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    list: fn(Text, &Document) -> Vec<Subject>,
}

impl Topic {
    pub(super) fn named(name: &str) -> Option<Self> {
        TOPICS.into_iter().find(|topic| topic.name == name)
    }

    pub(super) fn title(self, t: Text) -> &'static str {
        t.name("edit_title", self.name)
    }

    pub(super) fn subjects(self, t: Text, document: &Document) -> Vec<Subject> {
        (self.list)(t, document)
    }

    pub(super) fn subject(self, t: Text, document: &Document, key: &str) -> Option<Subject> {
        self.subjects(t, document).into_iter().find(|subject| subject.key() == key)
    }
}

/// Something that a form changes.
pub(super) struct Subject {
    pub(super) target: Target,
    pub(super) name: String,
    /// Its present value in the policy.
    pub(super) current: String,
    pub(super) fields: Vec<Field>,
}

pub(super) enum Target {
    Limit(WalletId, Asset),
    Threshold(RuleId),
    Budget(RuleId),
    NewBudget,
    Token(WalletId),
    Price(String),
    Person(PrincipalId),
}

impl Subject {
    /// Returns its name in a query.
    pub(super) fn key(&self) -> String {
        match &self.target {
            Target::Limit(wallet, asset) => format!("{wallet}/{asset}"),
            Target::Threshold(id) | Target::Budget(id) => id.to_string(),
            // No id has this character.
            Target::NewBudget => "*".to_owned(),
            Target::Token(wallet) => wallet.to_string(),
            Target::Price(symbol) => symbol.clone(),
            Target::Person(person) => person.to_string(),
        }
    }

    pub(super) fn leaver(&self) -> Option<String> {
        if let Target::Person(person) = &self.target { Some(person.to_string()) } else { None }
    }

    pub(super) fn has_rare_fields(&self) -> bool {
        self.fields.iter().any(|field| field.is_rare)
    }
}

pub(super) struct Field {
    /// Its name in a query.
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) control: Control,
    /// Whether it is folded away until a refusal asks for it.
    pub(super) is_rare: bool,
}

pub(super) enum Control {
    Text,
    Count,
    /// An amount in this unit or, without one, in the unit that the field `unit` has.
    Amount(Option<String>),
    Choice(Vec<Fact>),
}

impl Field {
    const fn new(name: &'static str, label: &'static str, control: Control) -> Self {
        Self { name, label, control, is_rare: false }
    }

    const fn rare(name: &'static str, label: &'static str, options: Vec<Fact>) -> Self {
        Self { name, label, control: Control::Choice(options), is_rare: true }
    }

    fn amount(name: &'static str, label: &'static str, unit: &str) -> Self {
        Self::new(name, label, Control::Amount(Some(unit.to_owned())))
    }
}

/// Returns the options of a list of names, after one that chooses none.
fn none_or(none: &str, names: impl IntoIterator<Item: std::fmt::Display>) -> Vec<Fact> {
    let named = names.into_iter().map(|name| Fact::new(&name, &name));
    [Fact::new(none, "")].into_iter().chain(named).collect()
}

fn group_options(document: &Document, none: &str) -> Vec<Fact> {
    none_or(none, BTreeSet::from_iter(document.people().values().flat_map(|person| &person.groups)))
}

fn window_option(t: Text, window: Option<Period>) -> Fact {
    match window {
        Some(window) => Fact::new(t.one("edits.in_window", display::period(t, window)), window),
        None => Fact::new(t.say("edits.per_payment"), PER_PAYMENT),
    }
}

/// Describes a bound, as in "50 SOL in 7 days".
fn bound(t: Text, most: &str, window: Option<Period>) -> String {
    t.fill("edits.bound", &[&most, &window_option(t, window).name])
}

fn limits(t: Text, document: &Document) -> Vec<Subject> {
    let assets = display::assets(document);
    let mut subjects = Vec::new();
    for wallet in document.wallets().values() {
        let rules = Vec::from_iter(grants::rules_of(document, wallet));
        let held = assets.iter().filter(|(chain, _)| *chain == wallet.chain);
        subjects.extend(held.filter_map(|(_, asset)| limit(t, document, wallet, &rules, *asset)));
    }
    subjects
}

/// Returns `None` if the wallet cannot pay the asset, or the asset has no unit.
fn limit(
    t: Text,
    document: &Document,
    wallet: &Wallet,
    rules: &[&Rule],
    asset: Asset,
) -> Option<Subject> {
    let units = Units::of_chain(document, wallet.chain);
    let (symbol, _) = units.unit(asset).ok()?;
    if !rules.iter().any(|rule| grants::moves(rule, wallet, asset)) {
        return None;
    }

    let mut bounds = BTreeSet::new();
    for limit in rules.iter().flat_map(|rule| &rule.limits) {
        if matches!(limit.scope, Scope::Tx | Scope::Wallet) && limit.asset == Some(asset) {
            bounds.extend(limit.max.map(|max| (limit.window, max)));
        }
    }
    let current = bounds.iter().map(|(window, max)| bound(t, &units.format(asset, *max), *window));

    // The default is a window that the wallet has, so that a new amount replaces its limit.
    let mut windows = Vec::new();
    let used = bounds.iter().rev().map(|(window, _)| *window);
    for window in used.chain(USUAL_WINDOWS.map(Some)).chain([None]) {
        if !windows.contains(&window) {
            windows.push(window);
        }
    }
    let windows = windows.into_iter().map(|window| window_option(t, window)).collect();
    let rule_ids = none_or(t.say("edits.usual_rules"), rules.iter().map(|rule| &rule.id));

    Some(Subject {
        target: Target::Limit(wallet.id.clone(), asset),
        name: format!("{} · {symbol}", wallet.id),
        current: if bounds.is_empty() {
            t.say("edits.no_limit").to_owned()
        } else {
            t.list(current)
        },
        fields: vec![
            Field::amount("amount", t.say("edits.new_limit"), symbol),
            Field::new("window", t.say("edits.window"), Control::Choice(windows)),
            Field::rare("rule", t.say("edits.only_rule"), rule_ids),
        ],
    })
}

fn thresholds(t: Text, document: &Document) -> Vec<Subject> {
    let mut subjects = Vec::new();
    for rule in approval_rules(document) {
        let wallets = rule.matches.wallets.as_ref();
        let units = Units::of_wallets(document, wallets);
        let mut current = t.list(rule.require.iter().map(|asked| display::requirement(t, asked)));
        let mut fields = Vec::new();
        if let Some((asset, amount)) = threshold_of(rule) {
            let Ok((symbol, _)) = units.unit(asset) else { continue };
            current = t.fill("edits.above_needs", &[&units.format(asset, amount), &current]);
            fields.push(Field::amount("above", t.say("edits.above"), symbol));
        }
        if rule.require.len() == 1 {
            fields.push(Field::new("approvals", t.say("edits.approvals"), Control::Count));
        }

        if !fields.is_empty() {
            let wallets =
                wallets.map_or_else(|| t.say("edits.all_wallets").to_owned(), |ids| t.list(ids));
            let name = t.fill("edits.rule_of", &[&wallets, &rule.id]);
            subjects.push(Subject {
                target: Target::Threshold(rule.id.clone()),
                name,
                current,
                fields,
            });
        }
    }
    subjects
}

fn budgets(t: Text, document: &Document) -> Vec<Subject> {
    let existing = document.budgets().iter().map(|existing| budget(t, existing));
    existing.chain([new_budget(t, document)]).collect()
}

fn budget(t: Text, budget: &Budget) -> Subject {
    let window = budget.window();
    let mut current = Vec::new();
    current.extend(budget.max().map(|max| bound(t, &budget.format(max), window)));
    current.extend(budget.count().map(|count| bound(t, &t.count("value.payments", count), window)));
    current.extend(budget.each().map(|each| bound(t, &budget.format(each), None)));

    let mut fields = Vec::new();
    if let Some(unit) = budget.unit() {
        if window.is_some() {
            fields.push(Field::amount("amount", t.say("edits.total"), unit));
        }
        fields.push(Field::amount("each", t.say("edits.each"), unit));
    }
    if window.is_some() {
        fields.push(Field::new("count", t.say("edits.count"), Control::Count));
    }

    let id = budget.id();
    Subject {
        target: Target::Budget(id.clone()),
        name: id.to_string(),
        current: t.list(current),
        fields,
    }
}

fn new_budget(t: Text, document: &Document) -> Subject {
    let currency = currency(document).map(|unit| Fact::new(t.one("edits.in_currency", unit), unit));
    let assets = symbols(document).into_iter().map(|symbol| Fact::new(&symbol, &symbol));
    let units = currency.into_iter().chain(assets).collect();
    let windows = USUAL_WINDOWS.map(|window| window_option(t, Some(window))).into();
    let wallets = none_or(t.say("edits.all_wallets"), document.wallets().keys());
    let splits =
        vec![Fact::new(t.say("edits.shared"), ""), Fact::new(t.say("edits.per_initiator"), "yes")];
    let groups = group_options(document, t.say("edits.hard_cap"));

    Subject {
        target: Target::NewBudget,
        name: t.say("edits.new_budget").to_owned(),
        current: String::new(),
        fields: vec![
            Field::new("name", t.say("edits.name"), Control::Text),
            Field::new("wallet", t.say("edits.wallets"), Control::Choice(wallets)),
            Field::new("unit", t.say("edits.unit"), Control::Choice(units)),
            Field::new("amount", t.say("edits.total"), Control::Amount(None)),
            Field::new("window", t.say("edits.window"), Control::Choice(windows)),
            Field::new("split", t.say("edits.split"), Control::Choice(splits)),
            Field::new("group", t.say("edits.beyond"), Control::Choice(groups)),
            Field::new("approvals", t.say("edits.approvals"), Control::Count),
        ],
    }
}

fn has_tokens(chain: Chain) -> bool {
    let family = implementation(chain.family());
    family.contracts().is_some() || family.token_accounts().is_some()
}

fn token_wallets(t: Text, document: &Document) -> Vec<Subject> {
    let subject = |wallet: &Wallet| {
        let rule_ids = grants::rules_of(document, wallet).map(|rule| &rule.id);
        let widening = vec![Fact::new(t.say("value.no"), ""), Fact::new(t.say("value.yes"), "yes")];
        Subject {
            target: Target::Token(wallet.id.clone()),
            name: format!("{} · {}", wallet.id, display::network(wallet.chain)),
            current: String::new(),
            fields: vec![
                Field::new("unit", t.say("edits.symbol"), Control::Text),
                Field::new("contract", t.say("edits.contract"), Control::Text),
                Field::new("decimals", t.say("edits.decimals"), Control::Count),
                Field::new("amount", t.say("edits.daily_limit"), Control::Amount(None)),
                Field::new("above", t.say("edits.above"), Control::Amount(None)),
                Field::rare(
                    "group",
                    t.say("edits.group"),
                    group_options(document, t.say("edits.as_coin")),
                ),
                Field::rare("rule", t.say("edits.like"), none_or(t.say("edits.as_coin"), rule_ids)),
                Field::rare("widen", t.say("edits.widen"), widening),
            ],
        }
    };
    document.wallets().values().filter(|wallet| has_tokens(wallet.chain)).map(subject).collect()
}

fn currency(document: &Document) -> Option<&str> {
    price_ceilings(document).next().map(|(_, _, currency)| currency)
}

/// Returns the symbols by which budgets and prices know the policy's assets.
fn symbols(document: &Document) -> BTreeSet<String> {
    let assets = display::assets(document).into_iter();
    let units = assets.filter_map(|(chain, asset)| network_unit(document, chain, asset));
    units.map(|(symbol, _)| symbol.to_ascii_uppercase()).collect()
}

fn prices(t: Text, document: &Document) -> Vec<Subject> {
    let mut known = BTreeMap::new();
    for (symbol, ceiling, currency) in price_ceilings(document) {
        known.insert(symbol, format!("{} {currency}", budget_number(ceiling)));
    }

    let subject = |symbol: String| {
        let label = t.say("edits.price");
        let fields = match currency(document) {
            Some(currency) => vec![Field::amount("amount", label, currency)],
            None => vec![
                Field::new("unit", t.say("edits.currency"), Control::Text),
                Field::new("amount", label, Control::Amount(None)),
            ],
        };
        let current =
            known.get(symbol.as_str()).map_or_else(|| t.say("edits.no_price"), String::as_str);
        Subject {
            name: symbol.clone(),
            target: Target::Price(symbol),
            current: current.to_owned(),
            fields,
        }
    };
    symbols(document).into_iter().map(subject).collect()
}

fn people(t: Text, document: &Document) -> Vec<Subject> {
    let subjects = document.people().values().filter_map(|person| {
        let credentials = t.count("edits.credentials", person.credentials.len());
        let groups = person.groups.iter().map(ToString::to_string);
        Some(Subject {
            target: Target::Person(PrincipalId::parse(person.id.as_str()).ok()?),
            name: person.id.to_string(),
            current: t.list(groups.chain([credentials])),
            fields: Vec::new(),
        })
    });
    subjects.collect()
}
