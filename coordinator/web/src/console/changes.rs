//! Describes a policy's proposed changes in the reader's language.

mod reasons;
mod wording;

use quorate_coordinator_engine::clock;
use quorate_policy::{
    compare::{Action, Cautions, Difference, Direction, cautions, compare},
    document::{Document, budget::Budget},
    governance::Change,
    time::format_utc,
};

use self::reasons::Reason;
pub(super) use self::wording::Wording;
use super::{
    display::{self, Fact, Mark, Tone},
    text::Text,
    visit::Visit,
};

pub(super) struct Changes {
    pub(super) verdict: Mark,
    pub(super) loosens: bool,
    pub(super) list: Vec<Entry>,
    /// The claimed owner and the check code of each new key.
    pub(super) codes: Vec<Fact>,
    pub(super) warnings: Vec<String>,
    pub(super) reasons: Vec<Reason>,
}

pub(super) struct Entry {
    pub(super) title: String,
    pub(super) direction: Mark,
    /// An everyday change in words.
    pub(super) sentence: Option<String>,
    /// The changed fields that the sentence leaves out.
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) name: &'static str,
    /// Whether the value is key material rather than prose.
    pub(super) is_key: bool,
    pub(super) before: Option<String>,
    pub(super) value: String,
}

impl Changes {
    /// Compares a document with the policy in force.
    pub(super) fn new(visit: &Visit, new: &Document) -> Self {
        Self::between(visit, visit.document(), new)
    }

    /// Compares a document with an earlier version.
    pub(super) fn between(visit: &Visit, old: &Document, new: &Document) -> Self {
        let t = visit.guest.t;
        let comparison = compare(old, new);
        let loosens = comparison.change == Change::Loosen;
        let cautions = cautions(Some(old), new, Some(visit.api().cluster_file()));
        let shown = comparison.differences.iter().filter(|difference| !is_implied(new, difference));
        let list = shown.map(|difference| entry(t, old, new, difference));
        let codes = cautions.new_keys.iter().map(|key| Fact::new(&key.name, &key.check_code));
        Self {
            verdict: if loosens {
                Tone::Wait.says(t.say("change.loosens"))
            } else if !cautions.tiny_amounts.is_empty() {
                Tone::Wait.says(t.say("change.tightens_sharply"))
            } else {
                Tone::Good.says(t.say("change.tightens"))
            },
            loosens,
            list: list.collect(),
            codes: codes.collect(),
            warnings: warnings(visit, new, &cautions),
            reasons: comparison.reasons.into_iter().map(|text| Reason::new(t, text)).collect(),
        }
    }
}

/// Returns warnings about changes that look harmless in the list of differences.
fn warnings(visit: &Visit, new: &Document, cautions: &Cautions) -> Vec<String> {
    let t = visit.guest.t;
    let suspensions = visit.calls.suspended();
    let mut warnings = Vec::new();
    for tiny in &cautions.tiny_amounts {
        warnings.push(t.fill("change.tiny", &[&tiny.rule, &tiny.amount, &tiny.whole]));
    }
    for record in &cautions.reinstated {
        let known = suspensions.iter().find(|known| known.record.as_ref() == record.as_bytes());
        warnings.push(match known {
            Some(known) => {
                t.fill("change.reinstates", &[&known.person, &known.credential, &known.by])
            }
            None => t.say("change.reinstates_unknown").to_owned(),
        });
    }
    if cautions.several_keepers_change {
        warnings.push(t.say("change.keepers").to_owned());
    }
    if cautions.accepts_majority {
        warnings.push(t.say("change.majority").to_owned());
    }
    warnings.extend(cautions.fresh_budgets.iter().map(|id| t.one("change.fresh_budget", id)));
    for rule in new.rules() {
        if let Some(hours) = &rule.hours
            && hours.zone_mismatch().is_some()
        {
            warnings.push(t.fill("change.zone_mismatch", &[&rule.id, &hours.zone()]));
        }
    }
    if new.not_before_ms() > clock::now_ms() {
        warnings.push(t.one("change.not_before", format_utc(new.not_before_ms())));
    }
    warnings
}

/// Returns whether a difference is a credential that goes with its removed person.
fn is_implied(new: &Document, difference: &Difference) -> bool {
    let person = difference.name.split('/').next();
    difference.part == "credential" && new.people().keys().all(|id| Some(id.as_str()) != person)
}

fn entry(t: Text, old: &Document, new: &Document, difference: &Difference) -> Entry {
    let [old_wording, new_wording] = [old, new].map(|side| Wording::new(t, old, side, difference));
    let fields = difference.fields.iter().map(|field| {
        let key = field.key;
        let removed = field.removed();
        let added = field.added();
        let (before, value) = match difference.action {
            Action::Added => (None, new_wording.values(key, &field.after)),
            Action::Removed => (None, old_wording.values(key, &field.before)),
            // Unchanged list items are omitted, so that the change stands out.
            Action::Changed => match (removed.is_empty(), added.is_empty()) {
                (true, true) => (None, new_wording.values(key, &field.after)),
                (true, false) if !field.before.is_empty() => {
                    (None, t.one("change.also", new_wording.values(key, &added)))
                }
                (false, true) if !field.after.is_empty() => {
                    (None, t.one("change.no_longer", old_wording.values(key, &removed)))
                }
                _ => (Some(old_wording.values(key, &removed)), new_wording.values(key, &added)),
            },
        };
        Field { name: t.name("key", key), is_key: matches!(key, "key" | "key_id"), before, value }
    });

    let tone = match difference.direction {
        Direction::Loosens => Tone::Wait,
        Direction::Neutral => Tone::Calm,
        Direction::Tightens => Tone::Good,
    };
    let document = if difference.action == Action::Removed { old } else { new };
    let mut entry = Entry {
        title: title(t, difference),
        direction: tone.says(t.name("direction", difference.direction.as_str())),
        sentence: None,
        fields: fields.collect(),
    };

    let mut budgets = document.budgets().iter();
    let budget = budgets.find(|budget| budget.id().as_str() == difference.name);
    if let Some(sentence) = value_sentence(t, difference, budget, [&old_wording, &new_wording]) {
        entry.sentence = Some(sentence);
        entry.fields.clear();
    } else if difference.part == "token" {
        name_token(t, document, difference, &mut entry);
    } else {
        entry.sentence = entry_sentence(t, difference, budget);
    }
    entry
}

fn title(t: Text, difference: &Difference) -> String {
    let Difference { part, name, action, wallets, .. } = difference;
    match (*part, action, wallets.as_slice()) {
        ("rule", Action::Changed, []) => t.one("change.rule_of_all", name),
        (_, _, [wallet]) => t.fill("change.rule_of_wallet", &[name, wallet]),
        (_, _, [_, ..]) => t.fill("change.rule_of_wallets", &[name, &t.list(wallets)]),
        _ => t.fill(title_key(*action), &[&t.name("part", part), name]),
    }
}

const fn title_key(action: Action) -> &'static str {
    match action {
        Action::Added => "change.added",
        Action::Changed => "change.changed",
        Action::Removed => "change.removed",
    }
}

/// Describes a difference in a single value, if its key has a subject for a sentence.
fn value_sentence(
    t: Text,
    difference: &Difference,
    budget: Option<&Budget>,
    [old, new]: [&Wording<'_>; 2],
) -> Option<String> {
    let [field] = difference.fields.as_slice() else { return None };
    let subject = t.name("subject", field.key);
    if subject == field.key || difference.action != Action::Changed {
        return None;
    }
    let window = budget.and_then(Budget::window).map(|window| display::period(t, window));
    let subject = match (field.key, window) {
        ("max" | "count", Some(window)) => t.fill("change.subject_in", &[&subject, &window]),
        _ => subject.to_owned(),
    };

    let removed = field.removed();
    let added = field.added();
    let before = old.values(field.key, &removed);
    let after = new.values(field.key, &added);
    match (removed.len(), added.len()) {
        (1, 1) => Some(t.fill("change.from_to", &[&subject, &before, &after])),
        (0, 1) => Some(t.fill("change.value_added", &[&subject, &after])),
        (1, 0) => Some(t.fill("change.value_removed", &[&subject, &before])),
        _ => None,
    }
}

/// Describes a person or a budget that is added or removed, or a new price.
fn entry_sentence(t: Text, difference: &Difference, budget: Option<&Budget>) -> Option<String> {
    match (difference.part, difference.action, budget) {
        ("person", Action::Added, _) => Some(t.one("change.person_added", &difference.name)),
        ("person", Action::Removed, _) => Some(t.one("change.person_removed", &difference.name)),
        ("price", Action::Added, _) => {
            let price = difference.fields.first()?.after.first()?;
            Some(t.fill("change.price_added", &[&difference.name, price]))
        }
        ("budget", Action::Added, Some(budget)) => {
            Some(t.one("change.budget_added", bounds(t, budget)))
        }
        ("budget", Action::Removed, Some(budget)) => {
            Some(t.one("change.budget_removed", bounds(t, budget)))
        }
        _ => None,
    }
}

fn bounds(t: Text, budget: &Budget) -> String {
    let each = budget.each().map(|each| t.one("value.per_request", budget.format(each)));
    let max = budget.max().map(|max| budget.format(max));
    let count = budget.count().map(|count| t.count("value.payments", count));
    let window = budget.window().map(|window| display::period(t, window)).unwrap_or_default();
    let totals = max.into_iter().chain(count).map(|total| t.fill("value.in", &[&total, &window]));
    t.list(each.into_iter().chain(totals))
}

/// Names a token by its symbol and network, and moves its address from the title to a field.
fn name_token(t: Text, document: &Document, difference: &Difference, entry: &mut Entry) {
    let mut tokens = document.assets().iter();
    let token =
        tokens.find(|token| difference.name == format!("{} ({})", token.asset, token.chain));
    let Some(token) = token else { return };

    let name = t.fill("value.on_network", &[&token.name, &display::network(token.chain)]);
    entry.title = t.fill(title_key(difference.action), &[&t.name("part", "token"), &name]);
    if difference.action == Action::Added {
        entry.sentence = Some(t.fill("change.token_added", &[&token.name, &token.decimals]));
        entry.fields.clear();
    }
    if let Some((_, address)) = token.asset.to_string().split_once(':') {
        let value = address.to_owned();
        entry.fields.push(Field { name: t.name("key", "to"), is_key: true, before: None, value });
    }
}
