//! Describes a policy and its proposed changes, in the reader's language and in whole coins.

use quorate_coordinator_engine::clock;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    compare::{Action, Cautions, Difference, Direction, Value, cautions, compare},
    document::{Document, Limit, units::format::format_amount},
    governance::Change,
    time::format_utc,
};

use super::{
    display::{self, Fact, Mark, Tone, only},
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
    /// The reasons why it is a loosening, in English.
    pub(super) reasons: Vec<String>,
}

pub(super) struct Entry {
    pub(super) title: String,
    pub(super) direction: Mark,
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
        let t = visit.guest.t;
        let old = visit.document();
        let comparison = compare(old, new);
        let loosens = comparison.change == Change::Loosen;
        let cautions = cautions(Some(old), new, Some(visit.api().cluster_file()));
        let list = comparison.differences.iter().map(|difference| entry(t, old, new, difference));
        let codes = cautions.new_keys.iter().map(|key| Fact::new(&key.name, &key.check_code));
        Self {
            verdict: if loosens {
                Tone::Wait.says(t.say("change.loosens"))
            } else {
                Tone::Good.says(t.say("change.tightens"))
            },
            loosens,
            list: list.collect(),
            codes: codes.collect(),
            warnings: warnings(visit, new, &cautions),
            reasons: comparison.reasons,
        }
    }
}

/// Returns warnings about changes that look harmless in the list of differences.
fn warnings(visit: &Visit, new: &Document, cautions: &Cautions) -> Vec<String> {
    let t = visit.guest.t;
    let suspensions = visit.calls.suspended();
    let mut warnings = Vec::new();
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
    warnings.extend(cautions.zone_mismatches.iter().cloned());
    if new.not_before_ms() > clock::now_ms() {
        warnings.push(t.one("change.not_before", format_utc(new.not_before_ms())));
    }
    warnings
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
    let title = match difference.action {
        Action::Added => "change.added",
        Action::Changed => "change.changed",
        Action::Removed => "change.removed",
    };

    Entry {
        title: t.fill(title, &[&t.name("part", difference.part), &difference.name]),
        direction: tone.says(t.name("direction", difference.direction.as_str())),
        fields: fields.collect(),
    }
}

/// Formats the values of one entry of a document.
pub(super) struct Wording<'d> {
    t: Text,
    /// The source of asset names and decimals, so that a proposal cannot make its own amounts look
    /// small.
    in_force: &'d Document,
    /// The entry's chain and the asset of its amounts, each only if it is unique.
    chain: Option<Chain>,
    asset: Option<Asset>,
}

impl<'d> Wording<'d> {
    pub(super) fn new(
        t: Text,
        in_force: &'d Document,
        document: &Document,
        entry: &Difference,
    ) -> Self {
        let mut wallets = document.wallets().values();
        let rule = document.rules().iter().find(|rule| rule.id.as_str() == entry.name);
        let mut wording = Self { t, in_force, chain: None, asset: None };
        if entry.part == "wallet" {
            let wallet = wallets.find(|wallet| wallet.id.as_str() == entry.name);
            wording.chain = wallet.map(|wallet| wallet.chain);
            wording.asset = Some(Asset::Native);
        } else if entry.part == "rule"
            && let Some(rule) = rule
        {
            let named = rule.matches.wallets.as_ref();
            let matched = wallets.filter(|wallet| named.is_none_or(|ids| ids.contains(&wallet.id)));
            wording.chain = only(matched.map(|wallet| wallet.chain));
            wording.asset = only(rule.matches.assets.iter().flatten().copied());
        }
        wording
    }

    /// Formats values, one per line.
    pub(super) fn values(&self, key: &str, values: &[Value]) -> String {
        if values.is_empty() {
            return self.t.say("value.none").to_owned();
        }
        Vec::from_iter(values.iter().map(|value| self.value(key, value))).join("\n")
    }

    fn value(&self, key: &str, value: &Value) -> String {
        let t = self.t;
        match (value, key) {
            (Value::Allowlist, _) => t.say("wallets.allowed").to_owned(),
            (Value::Amount(amount), _) => self.amount(self.asset, *amount),
            (Value::Any, _) => t.say("value.any").to_owned(),
            (Value::AfterApprovals(period), _) => {
                t.one("value.after_approvals", display::period(t, *period))
            }
            (Value::Either(first, other), _) => {
                let [first, other] = [first, other].map(|asked| display::requirement(t, asked));
                t.fill("value.either", &[&first, &other])
            }
            (Value::HardCap, _) => t.say("value.hard_cap").to_owned(),
            (Value::WithoutApproval(period), _) => {
                t.one("value.without_approval", display::period(t, *period))
            }
            (Value::Flag(true), _) => t.say("value.yes").to_owned(),
            (Value::Flag(false), _) => t.say("value.no").to_owned(),
            (Value::Limit(limit), _) => self.limit(limit),
            (Value::Period(period), _) => display::period(t, *period),
            (Value::Quorum(asked), _) => display::requirement(t, asked),
            (Value::Text(word), "effect") => t.name("effect", word).to_owned(),
            (Value::Text(word), "per" | "delay_from") => t.name("keyword", word).to_owned(),
            (Value::Text(word), "kinds" | "match.kind") => t.name("kind", word).to_owned(),
            (Value::Text(word), "match.asset") => {
                Asset::parse(word).map_or_else(|_| word.clone(), |asset| self.asset(asset))
            }
            _ => value.to_string(),
        }
    }

    fn asset(&self, asset: Asset) -> String {
        match (self.chain, asset) {
            (Some(chain), _) => display::asset(self.in_force, chain, asset),
            (None, Asset::Native) => self.t.say("value.coin").to_owned(),
            (None, _) => asset.to_string(),
        }
    }

    fn amount(&self, asset: Option<Asset>, amount: Amount) -> String {
        match (self.chain, asset) {
            (Some(chain), Some(asset)) => format_amount(self.in_force, chain, asset, amount),
            (None, Some(asset)) => {
                self.t.fill("value.of", &[&self.amount(None, amount), &self.asset(asset)])
            }
            (_, None) => self.t.one("value.base_units", amount),
        }
    }

    fn limit(&self, limit: &Limit) -> String {
        let t = self.t;
        let mut bounds = Vec::from_iter(limit.max.map(|max| self.amount(limit.asset, max)));
        if let Some(count) = limit.count {
            let payments = t.count("value.payments", count);
            bounds.push(match limit.asset {
                Some(asset) => t.fill("value.of", &[&payments, &self.asset(asset)]),
                None => payments,
            });
        }

        let most = t.list(bounds);
        let scope = t.name("scope", limit.scope.as_str());
        match limit.window {
            Some(window) => t.fill("value.limit_in", &[&most, &scope, &display::period(t, window)]),
            None => t.fill("value.limit", &[&most, &scope]),
        }
    }
}
