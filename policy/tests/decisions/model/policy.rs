//! Generated policies. They serialise as the model's input, and display as TOML.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use quorate_policy::time::format_utc;
use quorate_testkit::edit::EditText as _;
use serde::Serialize;
use serde_json::json;

use super::budget::{BudgetSpec, PriceSpec, unify_currency};
use super::fixture::{Generator, NATIVE};
use super::rule::{
    ConditionSpec, DestinationSpec, Names, RuleSpec, add_implied_kinds, written_kinds,
};
use crate::decisions::passkeys::with_passkeys;
use crate::decisions::support::{HOUR, NOW, document_of, machine, person, public};

pub(super) const WALLETS: [&str; 2] = ["hot", "cold"];
pub(super) const GROUPS: [&str; 3] = ["treasury", "risk", "aml"];
pub(super) const INITIATORS: [&str; 3] = ["svc:payout", "alice", PASSKEY_OWNER];
pub(super) const PRINCIPALS: [&str; 6] =
    ["alice", PASSKEY_OWNER, "carol", "svc:aml", "svc:bot", "svc:payout"];
pub(super) const PASSKEY_OWNER: &str = "bob";

const GOVERNANCE: &str = "[governance]
tighten = { quorum = [{ group = 'security', min = 1 }] }
loosen = { quorum = [{ group = 'security', min = 2 }], delay = '48h' }
freeze = { any_of = ['security'] }
unfreeze = { quorum = [{ group = 'security', min = 2 }], delay = '4h' }
";

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PolicySpec {
    pub(super) schema: u64,
    has_decoding_syntax: bool,
    pub(super) principals: Vec<PrincipalSpec>,
    pub(super) wallets: Vec<WalletSpec>,
    pub(super) allowlist: Vec<AddressSpec>,
    pub(super) rules: Vec<RuleSpec>,
    pub(super) budgets: Vec<BudgetSpec>,
    /// The coin, then the tokens with an `[[asset]]`. Without one, the rules would affect how EVM
    /// calls decode.
    pub(super) denominations: Vec<DenominationSpec>,
    pub(super) prices: Vec<PriceSpec>,
    pub(super) accepts_majority: bool,
    #[serde(skip)]
    pub(super) gate: Option<GateSpec>,
}

#[derive(Clone, PartialEq, Serialize)]
pub(super) struct DenominationSpec {
    chain: &'static str,
    asset: String,
    pub(super) symbol: String,
    pub(super) decimals: u32,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrincipalSpec {
    pub(super) id: &'static str,
    is_person: bool,
    groups: Names,
    may_count_as_human: bool,
    has_passkey: bool,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct WalletSpec {
    pub(super) id: &'static str,
    chain: &'static str,
    pub(super) kinds: Names,
    pub(super) max_fee: u64,
    pub(super) has_children: bool,
    pub(super) has_relayer: bool,
    pub(super) max_change_index: Option<u32>,
    pub(super) vaults: BTreeSet<String>,
    #[serde(skip)]
    pub(super) fee_allowance: Option<u64>,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AddressSpec {
    label: String,
    chain: &'static str,
    pub(super) to: String,
    assets: BTreeSet<String>,
    usable_after_ms: u64,
}

#[derive(Clone, PartialEq)]
pub(super) struct GateSpec {
    wallets: Names,
    min: u64,
    silence: &'static str,
}

impl Generator<'_> {
    pub(super) fn policy(&self) -> PolicySpec {
        let Self { fixture, random, .. } = self;
        let mut rules = Vec::from_iter((0..=random.below(4)).map(|_| self.rule()));
        // With fewer rules, the budgets decide more requests.
        if self.uses_budgets(60) {
            rules.clear();
        }
        // Without a broad rule, nearly every request would be denied.
        if random.percent(75) || rules.is_empty() {
            let initiators = random.percent(45).then(|| INITIATORS.into());
            let kinds = random.percent(40).then(|| fixture.kinds.iter().copied().collect());
            let conditions =
                if random.percent(50) { self.conditions() } else { ConditionSpec::default() };
            rules.push(RuleSpec { initiators, kinds, conditions, ..RuleSpec::default() });
        }
        // Contract calls and stake merges need a rule that names them.
        if random.percent(40) {
            let mut rule = RuleSpec::default();
            self.choose_target(&mut rule);
            if rule.contracts.is_none() && rule.target.is_none() {
                rule.to = DestinationSpec::Addresses(random.few(&fixture.addresses));
            }
            rules.push(rule);
        }
        self.add_vault_rules(&mut rules);
        self.add_hours_rules(&mut rules);
        // The classifier has a special case for policies that pay only to the allow-list.
        let is_listed_only = random.percent(25);
        for (number, rule) in rules.iter_mut().enumerate() {
            rule.id = format!("r{number}");
            if is_listed_only && !rule.is_deny {
                rule.to = DestinationSpec::Allowlist;
            }
        }
        let listed = (0..fixture.addresses.len()).filter(|_| random.percent(80));
        let mut policy = PolicySpec {
            schema: 1 + random.below(3),
            has_decoding_syntax: false,
            principals: PRINCIPALS.map(|id| self.principal(id)).into(),
            wallets: WALLETS.map(|id| self.wallet(id)).into(),
            allowlist: listed.map(|index| self.address(index)).collect(),
            rules,
            budgets: Vec::new(),
            denominations: self.denominations(),
            prices: Vec::new(),
            accepts_majority: self.uses_schema_4(30),
            gate: self.extends(25).then(|| self.gate()),
        };
        if self.features.has_budgets() {
            policy.schema = if self.uses_schema_4(85) { 4 } else { 3 };
            self.add_budgets(&mut policy);
        }
        policy.normalise();
        policy
    }

    fn denominations(&self) -> Vec<DenominationSpec> {
        let fixture = self.fixture;
        let named = |asset: &str, symbol, decimals| DenominationSpec {
            chain: fixture.chain,
            asset: asset.to_owned(),
            symbol,
            decimals,
        };
        let coin = named(NATIVE, fixture.coin.to_owned(), fixture.coin_decimals);
        let tokens = fixture.assets.iter().filter(|it| it.starts_with("erc20:")).enumerate();
        let tokens = tokens.map(|(number, token)| named(token, format!("T{number}"), 6));
        [coin].into_iter().chain(tokens).collect()
    }

    pub(super) fn principal(&self, id: &'static str) -> PrincipalSpec {
        let mut groups = match id {
            // These two keep every group defined.
            "carol" => ["treasury", "risk"].into(),
            "svc:aml" => ["aml"].into(),
            "svc:bot" => self.random.subset(&GROUPS, 50),
            "svc:payout" => self.random.subset(&["aml"], 30),
            _ => self.random.subset(&["treasury", "risk"], 70),
        };
        // A passkey initiates transfers only if its owner is in some group.
        let has_passkey = id == PASSKEY_OWNER;
        groups.extend(has_passkey.then_some("staff"));
        let (is_person, may_count_as_human) = (!id.starts_with("svc:"), id == "svc:bot");
        PrincipalSpec { id, is_person, groups, may_count_as_human, has_passkey }
    }

    pub(super) fn wallet(&self, id: &'static str) -> WalletSpec {
        let Self { fixture, random, .. } = self;
        let mut kinds = random.subset(fixture.kinds, 88);
        // A wallet needs one kind. On EVM chains, the decoder itself demands this one for a Safe.
        kinds.extend(fixture.kinds.last());
        if fixture.implies_staking {
            add_implied_kinds(&mut kinds);
        }
        WalletSpec {
            id,
            chain: fixture.chain,
            kinds,
            max_fee: fixture.unit + self.amount(3),
            has_children: id == "hot" && random.percent(40),
            has_relayer: id == "hot" && random.percent(60),
            max_change_index: self.max_change_index(),
            vaults: self.vaults(),
            fee_allowance: fixture.has_fee_allowance.then_some(fixture.unit),
        }
    }

    /// No payload has change above these bounds, because the model has no outputs.
    pub(super) fn max_change_index(&self) -> Option<u32> {
        let bounds = if self.features.has_schema_4() {
            // The default of schema 4, and the next index.
            [19_999, 20_000]
        } else {
            [500_000, 999_999]
        };
        let is_stated = self.fixture.family == "bitcoin" && self.random.percent(60);
        is_stated.then(|| self.random.pick(&bounds))
    }

    /// Returns an allow-list entry for one of the fixture's addresses.
    pub(super) fn address(&self, index: usize) -> AddressSpec {
        let Self { fixture, random, .. } = self;
        let mut assets = random.subset(&fixture.assets, 75);
        assets.insert(self.asset());
        // A Bitcoin address belongs to one network.
        let is_elsewhere = fixture.family != "bitcoin" && random.percent(5);
        AddressSpec {
            label: format!("entry {index}"),
            chain: if is_elsewhere { fixture.other_chain } else { fixture.chain },
            to: fixture.addresses[index].clone(),
            assets,
            usable_after_ms: random.pick(&[
                NOW - HOUR,
                NOW - HOUR,
                NOW - HOUR,
                NOW,
                NOW,
                NOW + HOUR,
            ]),
        }
    }

    pub(super) fn gate(&self) -> GateSpec {
        let random = &self.random;
        let silence = random.pick(&["go", "ask", "ask", "refuse"]);
        GateSpec { wallets: random.few(&WALLETS), min: 1 + random.below(2), silence }
    }
}

impl PolicySpec {
    /// Makes the policy valid after a change: nothing names a wallet or initiator that is gone.
    pub(super) fn normalise(&mut self) {
        let wallets = Names::from_iter(self.wallets.iter().map(|it| it.id));
        let principals = Names::from_iter(self.principals.iter().map(|it| it.id));
        let narrow = |names: &mut Names, known: &Names| {
            names.retain(|name| known.contains(name));
            !names.is_empty()
        };
        let members = |group: &str| {
            let listed = self.principals.iter().filter(|it| it.groups.contains(group));
            Names::from_iter(listed.map(|it| it.id))
        };

        self.rules.retain_mut(|rule| {
            rule.normalise();
            // Schema 4 refuses `delay_from`. The model derives the start of a delay itself.
            rule.conditions.is_delay_from_approval &= self.schema < 4;
            rule.conditions.is_strict &= self.schema < 4;
            rule.conditions.hours.take_if(|_| self.schema < 4);
            if let Some(group) = rule.initiator_group {
                rule.initiators = Some(members(group));
            }
            rule.wallets.as_mut().is_none_or(|it| narrow(it, &wallets))
                && rule.initiators.as_mut().is_none_or(|it| narrow(it, &principals))
        });

        let currency = unify_currency(&mut self.prices);
        self.budgets.retain_mut(|budget| {
            if let Some(group) = budget.initiator_group {
                budget.initiators = Some(members(group));
            }
            budget.normalise(currency)
                && budget.wallets.as_mut().is_none_or(|it| narrow(it, &wallets))
                && budget.initiators.as_mut().is_none_or(|it| narrow(it, &principals))
        });
        if self.schema < 4 || !self.budgets.iter().any(BudgetSpec::caps_everything) {
            self.budgets.iter_mut().for_each(BudgetSpec::remove_wait);
        }

        self.gate.take_if(|gate| !narrow(&mut gate.wallets, &wallets));
        for wallet in &mut self.wallets {
            wallet.max_change_index.take_if(|_| self.schema < 3);
            if self.schema < 4 {
                wallet.vaults.clear();
            }
        }
        self.accepts_majority &= self.schema == 4;
        self.has_decoding_syntax = self.schema > 1
            || self.wallets.iter().any(|it| it.has_children || it.fee_allowance.is_some());
    }
}

pub(super) fn key_id(wallet: &str) -> [u8; 32] {
    public(wallet, "wallet")
}

impl fmt::Display for PolicySpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let governors = ["erin", "frank"].map(|id| person(id, "'security'", &["laptop"])).concat();
        let head = document_of(1, None, &[GOVERNANCE, &governors]);
        f.write_str(&head.edit("schema = 1", &format!("schema = {}", self.schema)))?;
        self.principals.iter().try_for_each(|it| it.fmt(f))?;
        self.wallets.iter().try_for_each(|it| it.fmt(f))?;
        for AddressSpec { label, chain, to, assets, usable_after_ms } in &self.allowlist {
            writeln!(f, "[[address]]\nlabel = '{label}'\nchain = '{chain}'\nto = '{to}'")?;
            writeln!(f, "assets = {}\nadded = '2026-11-01T00:00:00Z'", json!(assets))?;
            writeln!(f, "usable_after = '{}'", format_utc(*usable_after_ms))?;
        }
        for DenominationSpec { chain, asset, symbol, decimals } in &self.denominations[1..] {
            writeln!(f, "[[asset]]\nchain = '{chain}'\nasset = '{asset}'")?;
            writeln!(f, "name = '{symbol}'\ndecimals = {decimals}")?;
        }
        if let Some(GateSpec { wallets, min, silence }) = &self.gate {
            writeln!(f, "[gate]\nid = 'gate'\nkey = '{}'", hex::encode(public("gate", "key")))?;
            writeln!(f, "wallet = {}\ntimeout = '5s'\nsilence = '{silence}'", json!(wallets))?;
            writeln!(f, "ask = [{{ group = 'risk', min = {min} }}]")?;
        }
        if self.accepts_majority {
            writeln!(f, "[ledger]\nacknowledgements = 'majority'")?;
        }
        if !self.prices.is_empty() {
            writeln!(f, "[prices]")?;
        }
        self.prices.iter().try_for_each(|it| it.fmt(f))?;
        self.budgets.iter().try_for_each(|it| it.fmt(f))?;
        self.rules.iter().try_for_each(|it| it.fmt(f))
    }
}

impl fmt::Display for PrincipalSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Cached, because enrolling a passkey decodes a test vector.
        static OWNER: LazyLock<String> =
            LazyLock::new(|| with_passkeys(person(PASSKEY_OWNER, "GROUPS", &["laptop"])));
        let groups = String::from_iter(self.groups.iter().map(|it| format!("'{it}',")));
        if self.has_passkey {
            f.write_str(&OWNER.edit("GROUPS", &groups))
        } else if self.is_person {
            f.write_str(&person(self.id, &groups, &["laptop"]))
        } else {
            writeln!(
                f,
                "{}may_count_as_human = {}",
                machine(self.id, &groups),
                self.may_count_as_human
            )
        }
    }
}

impl fmt::Display for WalletSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, chain, max_fee, .. } = self;
        writeln!(f, "[[wallet]]\nid = '{id}'\nkey_id = '{}'", hex::encode(key_id(id)))?;
        writeln!(f, "chain = '{chain}'\nmax_fee = '{max_fee}'")?;
        writeln!(f, "kinds = {}", json!(written_kinds(&self.kinds)))?;
        if let Some(allowance) = self.fee_allowance {
            writeln!(f, "fee_allowance = '{allowance}'")?;
        }
        if let Some(index) = self.max_change_index {
            writeln!(f, "max_change_index = {index}")?;
        }
        if !self.vaults.is_empty() {
            writeln!(f, "vaults = {}", json!(self.vaults))?;
        }
        if self.has_children {
            writeln!(f, "children = 'm/0/0-99'")?;
        }
        if self.has_relayer {
            let key = hex::encode(public("relayer", "key"));
            writeln!(f, "[[relayer]]\nid = 'relayer'\nkey = '{key}'\nwallets = ['{id}']")?;
        }
        Ok(())
    }
}
