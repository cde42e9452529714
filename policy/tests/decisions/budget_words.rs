//! The text that signers and authors read about budgets, prices and the new keys of rules.

use std::time::Duration;

use quorate_policy::compare::explanation::explain_policy;
use quorate_policy::compare::{Difference, cautions, compare};
use quorate_policy::lifetime::lifetime_with_delay;
use quorate_policy::lint::budgets::lint_budgets;
use quorate_policy::lint::limits::lint_windows;
use quorate_policy::lint::overlaps::lint_overlaps;
use quorate_policy::lint::{Advice, Level, Lint, lint};
use quorate_policy::rule_keys::escalation_rules;
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::{document, parse, place};

const POLICY: &str = "
[[rule]]
id = 'pay'
effect = 'allow'
match = { initiator = { group = 'treasury' }, asset = 'native' }
limits = [{ scope = 'wallet', window = '1d', asset = 'native', max = '100 SOL' }]
require = [{ group = 'security', min = 2, or = { group = 'risk', min = 1 } }]
delay = '4h'
delay_from = 'approval'

[[budget]]
id = 'traders'
match = { wallet = 'hot-sol', initiator = ['alice', 'bob'] }
per = 'initiator'
each = '500 USD'
max = '1,000 USD'
count = 7
window = '24h'
above = { require = [{ group = 'board', min = 1 }], delay = '2d' }

[prices]
SOL = '300 USD'
";

const ABOVE: &str = "above = { require = [{ group = 'board', min = 1 }], delay = '2d' }";
const TWO_APPROVE: &str = "require = [{ group = 'treasury', min = 2 }]";

fn text(entries: &str) -> String {
    document(entries).edit("schema = 1", "schema = 3")
}

fn allow(id: &str, matches: &str, conditions: &str) -> String {
    format!("[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ {matches} }}\n{conditions}\n")
}

fn daily(max: &str) -> String {
    format!("limits = [{{ scope = 'wallet', window = '1d', asset = 'native', max = '{max}' }}]")
}

fn headlines(findings: &[Advice]) -> Vec<String> {
    findings.iter().map(Advice::headline).collect()
}

/// Returns the budget that a finding suggests, as TOML.
fn suggested_budget(finding: &Advice) -> String {
    let lines = finding.details.iter().skip_while(|line| *line != "[[budget]]");
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[test]
fn signers_read_every_change_of_a_new_key() {
    let cases = [
        (
            "'1,000 USD'",
            "'2,000 USD'",
            "loosens: budget traders, most in the window: was 1,000 USD; now 2,000 USD",
        ),
        (
            "'500 USD'",
            "'400 USD'",
            "tightens: budget traders, most in one request: was 500 USD; now 400 USD",
        ),
        (
            "count = 7",
            "count = 8",
            "loosens: budget traders, most payments in the window: was 7; now 8",
        ),
        ("'24h'", "'1h'", "loosens: budget traders, rolling window: was 1 day; now 1 hour"),
        ("['alice', 'bob']", "'alice'", "loosens: budget traders, initiators: no longer bob"),
        (
            "wallet = 'hot-sol'",
            "except_to = 'allowlist', wallet = 'hot-sol'",
            "loosens: budget traders, exempt recipients: was none; now the allow-list",
        ),
        (
            "per = 'initiator'",
            "per = 'wallet'",
            "loosens: budget traders, counted separately for each (if none, one total): was initiator; now wallet",
        ),
        (
            ", delay = '2d'",
            "",
            "loosens: budget traders, beyond the budget: no longer a wait of 2 days after the approvals",
        ),
        (
            ABOVE,
            "",
            "tightens: budget traders, beyond the budget: was 1 of board, a wait of 2 days after the approvals; now denied (hard cap)",
        ),
        (
            "'300 USD'",
            "'30 USD'",
            "loosens: price of SOL, ceiling for budgets: was 300 USD; now 30 USD",
        ),
        (
            ", or = { group = 'risk', min = 1 }",
            "",
            "tightens: rule pay, approvals: was either 2 of security or 1 of risk; now 2 of security",
        ),
        (
            "delay_from = 'approval'",
            "",
            "loosens: rule pay, signing delay starts at (if none, submission): was approval; now none",
        ),
        (
            "{ group = 'treasury' }",
            "['alice', 'bob', 'carol']",
            "rule pay, initiators are whoever is in group: was treasury; now none",
        ),
    ];

    let old = parse(&text(POLICY));
    for (before, after, expected) in cases {
        let differences = compare(&old, &parse(&text(&POLICY.edit(before, after)))).differences;
        let [difference] = differences.as_slice() else { panic!("{after}: {differences:?}") };
        let line = format!("{}: {difference}", difference.direction.as_str());
        assert!(line.ends_with(expected), "{line}");
    }
}

#[test]
fn signers_read_which_rules_a_new_member_of_a_group_joins() {
    let joined = text(POLICY).edit("groups = [\"board\"]", "groups = [\"board\", \"treasury\"]");
    let differences = compare(&parse(&text(POLICY)), &parse(&joined)).differences;
    let lines = Vec::from_iter(differences.iter().map(Difference::to_string));
    assert!(lines.contains(&"rule pay, initiators: now also grace".to_owned()), "{lines:?}");
}

#[test]
fn signers_are_told_when_a_budget_starts_at_zero() {
    let starts_at_zero = |old: &str, new: &str| {
        !cautions(Some(&parse(&text(old))), &parse(&text(new)), None).fresh_budgets.is_empty()
    };

    assert!(starts_at_zero(POLICY, &POLICY.edit("'traders'", "'desk'")));
    assert!(starts_at_zero(POLICY, &POLICY.edit("per = 'initiator'", "")));
    assert!(starts_at_zero(POLICY, &POLICY.replace("USD", "EUR")));
    assert!(starts_at_zero(&POLICY.edit("count = 7", ""), POLICY));

    for (before, after) in [("1,000", "900"), ("'24h'", "'2d'"), ("300", "400"), ("count = 7", "")]
    {
        assert!(!starts_at_zero(POLICY, &POLICY.edit(before, after)), "{before}");
    }
}

#[test]
fn a_policy_is_explained_in_sentences() {
    let entries = explain_policy(&parse(&text(POLICY)));
    let lines = entries.iter().flat_map(|entry| {
        let first = format!("{} {}: {}", entry.part, entry.name, entry.text);
        [first].into_iter().chain(entry.details.iter().cloned())
    });
    assert_eq!(
        Vec::from_iter(lines),
        [
            "rule pay: group treasury (alice, bob, carol) may pay SOL from any wallet to any address",
            "at most 100 SOL per wallet in 1 day",
            "needs approval by either 2 of security or 1 of risk",
            "waits 4 hours after the approvals",
            "budget traders: payments by alice, bob from wallet hot-sol fit up to 500 USD in one request \
             and 1,000 USD in any 1 day and 7 payments in any 1 day, counted for each initiator",
            "assets count at their ceiling prices; others, and unknown calls, never fit",
            "a payment that does not fit needs approval by 1 of board, and a wait of 2 days after the \
             approvals; it is then not counted",
            "price SOL: ceiling for budgets: 300 USD",
            "group board: grace",
            "group risk: dave",
            "group security: erin, frank",
        ]
    );
}

#[test]
fn a_rule_for_the_coin_or_for_texts_is_not_explained_as_paying_any_asset() {
    let rules = allow("coin", "kind = 'transfer'", "")
        + &allow("texts", "kind = 'message'", "")
        + &allow("never", "kind = 'stake'", "").edit("'allow'", "'deny'");
    assert_eq!(
        Vec::from_iter(explain_policy(&parse(&text(&rules))).into_iter().map(|entry| entry.text)),
        [
            "any initiator may pay SOL from any wallet to any address",
            "any initiator may have any wallet sign these calls or messages",
            "nobody may pay SOL from any wallet to any address",
        ]
    );
}

#[test]
fn a_default_lifetime_outlasts_the_wait_beyond_a_budget() {
    let rules = escalation_rules(&parse(&text(POLICY)));
    let hour = Duration::from_secs(3_600);
    assert_eq!(lifetime_with_delay(hour, &rules, "hot-sol", "alice"), 49 * hour);
    assert_eq!(lifetime_with_delay(hour, &rules, "hot-sol", "carol"), hour);
}

#[test]
fn rules_for_different_initiators_share_a_counter() {
    let rules = allow("a", "initiator = 'alice'", &daily("1 SOL"))
        + &allow("b", "initiator = 'bob'", &daily("1 SOL"));
    let findings = lint_overlaps(&parse(&text(&rules)));
    assert_eq!(
        headlines(&findings),
        [
            "rule a: its 1d wallet limit also counts the payments of other initiators under rule b",
            "rule b: its 1d wallet limit also counts the payments of other initiators under rule a",
        ]
    );

    let budgets: String = findings.iter().map(suggested_budget).collect();
    assert!(budgets.contains("match = { initiator = [\"bob\"] }\nmax = \"1 SOL\""), "{budgets}");
    assert_eq!(lint_overlaps(&parse(&text(&(rules.replace("1 SOL", "2 SOL") + &budgets)))), []);
}

#[test]
fn a_free_rule_beside_an_approved_one_is_a_budget() {
    let approved = allow("approved", "", &format!("{}\n{TWO_APPROVE}", daily("100 SOL")));
    let findings = lint_overlaps(&parse(&text(&(allow("free", "", &daily("10 SOL")) + &approved))));
    assert_eq!(
        headlines(&findings),
        [
            "rule free: it asks for no approval, but rule approved matches the same payments and does",
            "rule approved: its 1d wallet limit can never be reached, because the lower 1d wallet limit of rule free also applies",
        ]
    );

    let budget = "[[budget]]\nid = \"free-budget\"\nmax = \"10 SOL\"\nwindow = \"1d\"\n\
                  above = { require = [{ group = \"treasury\", min = 2 }] }\n";
    assert_eq!(Vec::from_iter(findings.iter().map(suggested_budget)), [budget; 2]);

    let meant = parse(&text(&(allow("approved", "", &daily("100 SOL")) + budget)));
    assert_eq!([lint_overlaps(&meant), lint_budgets(&meant)].concat(), []);
    assert!(lint(&meant, None).iter().all(|warning| warning.lint != Lint::Unattended));
}

#[test]
fn a_free_recipient_beside_an_approved_rule_is_an_exemption() {
    let supplier = allow("supplier", &format!("to = ['{}']", place(1)), "");
    let findings =
        lint_overlaps(&parse(&text(&(supplier.clone() + &allow("any", "", TWO_APPROVE)))));
    let [finding] = findings.as_slice() else { panic!("{findings:?}") };

    let budget = suggested_budget(finding);
    assert!(
        budget.contains(&format!("except_to = [\"{}\"] }}\neach = \"0 SOL\"", place(1))),
        "{budget}"
    );
    let meant = parse(&text(&(supplier + &allow("any", "", "") + &budget)));
    assert_eq!(lint_overlaps(&meant), []);
    assert!(lint(&meant, None).iter().all(|warning| warning.lint != Lint::Unattended));
}

#[test]
fn no_budget_is_suggested_that_would_free_other_payments() {
    let rules =
        allow("free", "initiator = 'alice'", &daily("10 SOL")) + &allow("any", "", TWO_APPROVE);
    let findings = lint_overlaps(&parse(&text(&rules)));
    assert_eq!(Vec::from_iter(findings.iter().map(suggested_budget)), [""]);
}

#[test]
fn rules_that_overlap_on_purpose_draw_no_warning() {
    let large = allow("large", "asset = 'native', amount_over = '1 SOL'", TWO_APPROVE);
    assert_eq!(lint_overlaps(&parse(&text(&(allow("all", "", &daily("9 SOL")) + &large)))), []);

    let approved =
        allow("people", "initiator = 'dave'", &format!("{}\n{TWO_APPROVE}", daily("9 SOL")));
    let free = allow("backend", "initiator = 'svc:payout'", &daily("9 SOL"));
    assert_eq!(lint_overlaps(&parse(&text(&(free + &approved)))), []);

    if cfg!(feature = "ethereum") {
        let tiers = include_str!("../../../examples/policies/tiers.toml");
        assert_eq!(lint_overlaps(&parse(tiers)), []);
    }
}

#[test]
fn budgets_that_protect_less_than_they_seem_to_are_reported() {
    assert_eq!(lint_budgets(&parse(&text(POLICY))), []);

    let either =
        "above = { require = [{ group = 'risk', min = 1, or = { group = 'security', min = 1 } }] }";
    let cases = [
        (
            ABOVE,
            either,
            "the approvals of rule pay already meet `above`, so its payments are never counted",
        ),
        (
            "'board', min = 1",
            "'board', min = 2",
            "beyond it, 2 of group board must approve and it has 1",
        ),
        (
            "'board', min = 1",
            "'treasury', min = 3",
            "beyond it, all 3 of group treasury must approve, so a request initiated by a member can never be signed",
        ),
        (
            "delay = '4h'",
            "delay = '4h'\nexpires = '1d'",
            "payments under rule pay expire after 1 day, before the wait of 2 days in `above` ends",
        ),
        ("['alice', 'bob']", "'dave'", "no rule allows a payment that it covers"),
    ];
    for (before, after, expected) in cases {
        let findings = lint_budgets(&parse(&text(&POLICY.edit(before, after))));
        assert_eq!(headlines(&findings), [format!("budget traders: {expected}")]);
        assert_eq!(findings[0].level, Level::Warning);
    }
}

#[test]
fn assets_that_a_budget_cannot_measure_are_named() {
    let findings = |keys: &str| {
        let entries = format!(
            "{}[[asset]]\nchain = 'solana:devnet'\nasset = 'spl:{}'\nname = 'USDC'\ndecimals = 6\n\
             [[budget]]\nid = 'cap'\n{keys}\n",
            allow("all", "", ""),
            place(9)
        );
        let policy = text(&entries).edit("[\"transfer\"]", "['transfer', 'spl_transfer']");
        headlines(&lint_budgets(&parse(&policy)))
    };

    assert_eq!(
        findings("each = '5 USDC'"),
        [
            "budget cap: it cannot measure SOL, so such payments are always denied",
            "budget cap: token transfers from wallet hot-sol never fit, because they may pay rent in SOL",
        ]
    );
    assert_eq!(
        findings("each = '5 USDC'\nother_assets = 'ignore'"),
        [
            "budget cap: it does not count SOL, unnamed tokens and calls of unknown effect",
            "budget cap: it does not count the rent in SOL that token transfers from wallet hot-sol may pay",
            "budget cap: it ignores other assets, so rule all pays any amount of SOL, other tokens without approval",
        ]
    );
}

#[test]
fn groups_that_only_new_keys_name_are_not_unused() {
    let warnings = lint(&parse(&text(POLICY)), None);
    let unused = warnings.iter().filter(|warning| warning.lint == Lint::GroupUnused);
    assert_eq!(
        Vec::from_iter(unused.map(|warning| warning.message.as_str())),
        ["no rule or quorum uses group aml"]
    );
}

#[test]
fn a_window_in_minutes_is_spelt_out_and_reported() {
    assert_eq!(lint_windows(&parse(&text(POLICY))), []);

    let policy = parse(&text(&POLICY.edit("'1d'", "'90m'").edit("'24h'", "'1m'")));
    let findings = lint_windows(&policy);
    assert_eq!(
        headlines(&findings),
        [
            "rule pay: its limit allows the whole amount again every 90 minutes",
            "budget traders: it allows the whole amount again every 1 minute",
        ]
    );
    assert_eq!([findings[0].level, findings[1].level], [Level::Note, Level::Warning]);

    let explained = format!("{:?}", explain_policy(&policy));
    assert!(explained.contains("in 90 minutes") && explained.contains("in any 1 minute"));
}
