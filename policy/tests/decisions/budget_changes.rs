//! The classification of changes to budgets, prices, alternative quorums and delays from approval.
//! No change that lets more be paid, sooner or with fewer approvals is a tightening.

use quorate_policy::chain::Asset;
use quorate_policy::document::incomplete::read_draft;
use quorate_policy::governance::{Change, check_tightening, classify};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const TOKEN: Asset = Asset::SplMint([9; 32]);

const ALLOW_ALL: &str = "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {}\n";
const HARD_CAP: &str = "[[budget]]\nid = 'daily'\nmax = '10 SOL'\nwindow = '1h'\n";
const PRICES: &str = "[prices]\nSOL = '200 USD'\nUSDC = '1 USD'\n";

const TREASURY: &str = "{ group = 'treasury', min = 2 }";
const TREASURY_OR_RISK: &str = "{ group = 'treasury', min = 2, or = { group = 'risk', min = 1 } }";

/// Returns a policy with two wallets, a token, a desk of two traders, and these tables.
fn policy(tables: &str) -> String {
    let desk = person("heidi", "'desk'", &["laptop"]) + &person("ivan", "'desk'", &["laptop"]);
    let token = format!(
        "[[asset]]\nchain = 'solana:devnet'\nasset = '{TOKEN}'\nname = 'USDC'\ndecimals = 6\n"
    );
    let parts = [desk.as_str(), &cold_wallet(), &token, tables];
    document(&parts.concat()).edit("schema = 1", "schema = 3")
}

fn cold_wallet() -> String {
    wallet().edit("hot-sol", "cold-sol").edit(&"11".repeat(32), &"22".repeat(32))
}

/// Returns a policy that allows everything within one budget, which has these further keys.
fn budget(keys: &str) -> String {
    policy(&format!("{ALLOW_ALL}{HARD_CAP}{keys}\n"))
}

fn matching(criteria: &str) -> String {
    budget(&format!("match = {{ {criteria} }}"))
}

fn above(requirements: &str) -> String {
    budget(&format!("above = {{ require = [{requirements}] }}"))
}

fn requiring(requirements: &str) -> String {
    policy(&format!("{ALLOW_ALL}require = [{requirements}]\n"))
}

fn in_dollars() -> String {
    budget(PRICES).edit("10 SOL", "1000 USD")
}

/// Adds Heidi to a group.
fn with_heidi_in(group: &str, text: &str) -> String {
    let heidi = |groups: &str| person("heidi", groups, &["laptop"]);
    text.edit(&heidi("'desk'"), &heidi(&format!("'desk', '{group}'")))
}

#[track_caller]
fn assert_tightens(old: &str, new: &str) {
    let [old, new] = [old, new].map(parse);
    let classification = classify(&old, &new);
    assert_eq!(classification.change, Change::Tighten, "{:?}", classification.loosened);
    assert_eq!(check_tightening(&old, &new), Ok(()));
}

#[track_caller]
fn assert_loosens(old: &str, new: &str, reason: &str) {
    let classification = classify(&parse(old), &parse(new));
    let reasons = classification.loosened;
    assert_eq!(classification.change, Change::Loosen);
    assert!(reasons.iter().any(|found| found.contains(reason)), "{reason:?} not in {reasons:?}");
}

/// Asserts that only the change from `strict` to `lax` loosens.
#[track_caller]
fn assert_stricter(strict: &str, lax: &str, reason: &str) {
    assert_tightens(lax, strict);
    assert_loosens(strict, lax, reason);
}

/// Asserts that the change loosens in both directions.
#[track_caller]
fn assert_incomparable(one: &str, other: &str, reason: &str) {
    assert_loosens(one, other, reason);
    assert_loosens(other, one, reason);
}

#[test]
fn adding_a_budget_tightens_and_removing_it_loosens() {
    let without = policy(ALLOW_ALL);
    assert_stricter(&budget(""), &without, "budget daily is removed");
    assert_stricter(&above(TREASURY_OR_RISK), &without, "budget daily is removed");
}

#[test]
fn a_budget_that_starts_at_zero_loosens_even_if_it_is_lower() {
    let old = budget("");
    let lower = old.edit("10 SOL", "1 SOL");
    assert_loosens(&old, &lower.edit("'daily'", "'hourly'"), "budget daily is removed or renamed");
    assert_loosens(&old, &lower.edit("1 SOL", "1 USDC"), "starts at zero");

    let per_wallet = budget("per = 'wallet'");
    assert_incomparable(&old, &per_wallet, "starts at zero");
    assert_incomparable(&per_wallet, &budget("per = 'initiator'"), "starts at zero");

    // The unit is part of the counter's name, also for `count`.
    let counted = budget("count = 5");
    assert_incomparable(&counted, &counted.edit("max = '10 SOL'\n", ""), "starts at zero");
}

#[test]
fn a_higher_or_missing_bound_loosens() {
    let strict = budget("each = '2 SOL'\ncount = 5");
    let edits = [
        ("each = '2 SOL'", "each = '2.000000001 SOL'", "amount per request"),
        ("each = '2 SOL'", "", "amount per request"),
        ("max = '10 SOL'", "max = '10.000000001 SOL'", "its total"),
        ("max = '10 SOL'", "", "its total"),
        ("count = 5", "count = 6", "number of payments"),
        ("count = 5", "", "number of payments"),
    ];
    for (from, to, reason) in edits {
        assert_stricter(&strict, &strict.edit(from, to), reason);
    }
}

#[test]
fn a_window_tightens_only_if_it_is_longer_by_a_whole_step() {
    let hour = budget("");
    assert_stricter(&hour.edit("'1h'", "'61m'"), &hour, "its window");
    assert_incomparable(&hour.edit("'1h'", "'3659s'"), &hour, "its window");
}

#[test]
fn a_budget_that_covers_fewer_senders_loosens() {
    let all = budget("");
    let both = matching("wallet = ['hot-sol', 'cold-sol']");
    assert_stricter(&both, &matching("wallet = 'hot-sol'"), "fewer wallets");
    // A wallet that is added later would have no budget.
    assert_stricter(&all, &both, "fewer wallets");

    let traders = matching("initiator = ['heidi', 'ivan']");
    assert_stricter(&traders, &matching("initiator = 'heidi'"), "fewer initiators");
    assert_stricter(&all, &traders, "fewer initiators");
}

#[test]
fn a_budget_need_not_cover_a_removed_sender() {
    let without_cold = |text: String| text.edit(&cold_wallet(), "");
    let both = matching("wallet = ['hot-sol', 'cold-sol']");
    assert_tightens(&both, &without_cold(matching("wallet = 'hot-sol'")));
    assert_tightens(&matching("wallet = 'cold-sol'"), &without_cold(policy(ALLOW_ALL)));
    assert_loosens(&both, &without_cold(policy(ALLOW_ALL)), "budget daily is removed");

    let without_service = policy(ALLOW_ALL).edit(&machine("svc:payout", ""), "");
    assert_tightens(&matching("initiator = 'svc:payout'"), &without_service);
}

#[test]
fn a_sender_under_a_new_name_loosens() {
    let per_wallet = budget("per = 'wallet'");
    assert_loosens(&per_wallet, &per_wallet.edit("cold-sol", "warm-sol"), "wallet warm-sol is new");

    let per_initiator = budget("per = 'initiator'");
    let renamed = per_initiator.edit("svc:payout", "svc:second");
    assert_loosens(&per_initiator, &renamed, "machine svc:second is new");
}

#[test]
fn a_member_cannot_leave_or_bypass_the_budget_of_a_group() {
    let by_group = matching("initiator = { group = 'desk' }");
    let ivan = |groups| person("ivan", groups, &["laptop"]);
    assert_stricter(&by_group, &by_group.edit(&ivan("'desk'"), &ivan("")), "fewer initiators");

    let by_names = matching("initiator = ['heidi', 'ivan']");
    assert_stricter(&by_group, &by_names, "those who join");
    assert_tightens(&by_group, &budget(""));
}

#[test]
fn a_rule_for_a_group_is_not_kept_by_a_list_of_its_members() {
    let group = "{ group = 'desk' }";
    let names = "['heidi', 'ivan']";
    let for_desk =
        |keys: &str| format!("[[rule]]\nid = 'desk'\nmatch = {{ initiator = {group} }}\n{keys}\n");

    let denied = policy(&(for_desk("effect = 'deny'") + ALLOW_ALL));
    assert_stricter(&denied, &denied.edit(group, names), "deny rule desk");

    let delayed = policy(&(for_desk("effect = 'allow'\ndelay = '1h'") + ALLOW_ALL));
    assert_stricter(&delayed, &delayed.edit(group, names), "rule desk: it no longer applies");

    // Here it is the group that allows more.
    let allowed = policy(&for_desk("effect = 'allow'"));
    assert_stricter(&allowed.edit(group, names), &allowed, "rule desk allows");
}

#[test]
fn exempting_more_recipients_loosens() {
    let one = matching(&format!("except_to = ['{}']", place(1)));
    let two = matching(&format!("except_to = ['{}', '{}']", place(1), place(2)));
    assert_stricter(&budget(""), &one, "exempts other recipients");
    assert_stricter(&one, &two, "exempts other recipients");

    let entry = |number| address(&format!("e{number}"), place(number), "2026-11-02T00:00:00Z");
    let listed = matching("except_to = 'allowlist'") + &entry(1);
    assert_incomparable(&listed, &(one + &entry(1)), "exempts other recipients");
    assert_stricter(&listed, &(listed.clone() + &entry(2)), "allow-list entry e2");
}

#[test]
fn relaxing_the_list_of_exempt_recipients_loosens() {
    let list = |id: &str| {
        format!(
            "[[address_list]]\nid = '{id}'\nchains = ['solana:devnet']\nassets = ['native']\nadd = {{ group = 'treasury', min = 3 }}\ndelay = '2h'\n"
        )
    };
    let lists = list("vendors") + &list("staff");
    let old = matching("except_to = { list = 'vendors' }") + &lists;

    let other_list = old.edit("list = 'vendors'", "list = 'staff'");
    assert_incomparable(&old, &other_list, "exempts other recipients");
    assert_stricter(&old, &old.edit("min = 3", "min = 2"), "fewer signatures");
    assert_stricter(&old, &old.edit("'2h'", "'1h'"), "the delay is shortened");
    assert_loosens(&old, &with_heidi_in("treasury", &old), "the right to sign additions");
}

#[test]
fn ignoring_other_assets_loosens() {
    assert_stricter(&budget(""), &budget("other_assets = 'ignore'"), "ignores other assets");
}

#[test]
fn a_new_or_lower_price_loosens() {
    let old = in_dollars();
    assert_stricter(&old, &old.edit("200 USD", "199.99 USD"), "the price of SOL is lowered");
    assert_stricter(&old.edit("USDC = '1 USD'\n", ""), &old, "the price of USDC is new");
    assert_incomparable(&old, &old.edit(" USD'", " EUR'"), "is in another currency");

    // No budget uses these prices yet.
    assert_stricter(&budget(""), &budget(PRICES), "the price of SOL is new");
}

#[test]
fn an_asset_that_is_counted_differently_loosens() {
    let old = in_dollars();
    assert_incomparable(&old, &old.edit("decimals = 6", "decimals = 9"), "the decimals of USDC");

    // The budget keeps its unit, which then names another token.
    let in_tokens = budget("other_assets = 'ignore'").edit("10 SOL", "10 USDC");
    let moved = in_tokens.edit(&TOKEN.to_string(), &Asset::SplMint([8; 32]).to_string());
    assert_incomparable(&in_tokens, &moved, "the name USDC");
}

#[test]
fn an_easier_way_beyond_a_budget_loosens() {
    let old = above(TREASURY);
    assert_stricter(&budget(""), &old, "no longer a hard cap");
    assert_stricter(&old, &above("{ group = 'treasury', min = 1 }"), "fewer approvals");
    assert_incomparable(&old, &above("{ group = 'desk', min = 2 }"), "fewer approvals");
    assert_stricter(&above(&format!("{TREASURY}, {{ group = 'risk', min = 1 }}")), &old, "risk");

    let delayed = budget(&format!("above = {{ require = [{TREASURY}], delay = '3h' }}"));
    assert_stricter(&delayed, &delayed.edit("'3h'", "'2h'"), "the delay after the approvals");
    assert_stricter(&delayed, &old, "the delay after the approvals");
}

#[test]
fn an_alternative_tightens_only_if_it_is_removed_or_raised() {
    let or_desk = |min: u32| {
        format!("{{ group = 'treasury', min = 2, or = {{ group = 'desk', min = {min} }} }}")
    };
    let reason = "the alternative to group treasury";
    let policies: [fn(&str) -> String; 2] = [requiring, above];
    for with in policies {
        let old = with(&or_desk(1));
        assert_stricter(&with(TREASURY), &old, reason);
        assert_stricter(&with(&or_desk(2)), &old, reason);
        assert_incomparable(&old, &with(TREASURY_OR_RISK), reason);
        assert_stricter(&old, &old.edit("'treasury', min = 2", "'treasury', min = 1"), "fewer");
    }
}

#[test]
fn a_new_approver_of_a_budget_or_an_alternative_loosens() {
    let cases = [
        (above(TREASURY), "treasury"),
        (above(TREASURY_OR_RISK), "risk"),
        (requiring(TREASURY_OR_RISK), "risk"),
    ];
    for (old, group) in cases {
        let reason = format!("group {group} gains a member");
        assert_stricter(&old, &with_heidi_in(group, &old), &reason);
    }
}

#[test]
fn removing_an_alternative_loosens_if_its_machines_could_reject() {
    let or_service = "{ group = 'treasury', min = 2, or = { group = 'aml', min = 1 } }";
    let reason = "the machines of group aml can no longer reject";
    assert_loosens(&requiring(or_service), &requiring(TREASURY), reason);
    assert_loosens(&above(or_service), &above(TREASURY), reason);

    let both = format!("{TREASURY}, {{ group = 'aml', min = 1 }}");
    assert_tightens(&requiring(or_service), &requiring(&both));
}

#[test]
fn a_delay_from_approval_is_stricter_than_one_from_submission() {
    let from_submission = requiring(TREASURY) + "delay = '3h'\n";
    let from_approval = from_submission.clone() + "delay_from = 'approval'\n";
    let reason = "the delay after the approvals of group treasury";
    assert_stricter(&from_approval, &from_submission, reason);
    assert_stricter(&from_approval, &from_approval.edit("'3h'", "'2h'"), reason);
    assert_loosens(&from_approval, &from_submission.edit("'3h'", "'30h'"), reason);
}

#[test]
fn a_delay_from_approval_cannot_move_to_other_approvals() {
    let delay = "delay = '3h'\ndelay_from = 'approval'\n";
    let second = ALLOW_ALL.edit("'pay'", "'wait'") + "require = [{ group = 'risk', min = 1 }]\n";
    let old = requiring(TREASURY) + delay;
    let moved = requiring(TREASURY) + &second + delay;
    assert_loosens(&old, &moved, "the delay after the approvals of group treasury");
    assert_tightens(&old, &(old.clone() + &second));
}

#[test]
fn moving_payments_into_the_lower_tier_of_the_recipe_is_a_loosening() {
    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/policies/recipes/replacing-tiers.toml");
    let recipe = std::fs::read_to_string(path).unwrap();
    let original = read_draft(recipe.as_bytes()).unwrap().document;

    for (old, new) in [
        ("\"50,000 USD\"", "\"60,000 USD\""),
        ("\"5,000 USD\"", "\"4,000 USD\""),
        ("[prices]", "[prices]\nUNI = '20 USD'"),
        ("\nwindow = \"24h\"", "\nwindow = '12h'"),
    ] {
        let edited = read_draft(recipe.edit(old, new).as_bytes()).unwrap().document;
        assert_eq!(classify(&original, &edited).change, Change::Loosen, "{new}");
        // The other direction only takes payments away from the lower tier's approvers.
        assert_eq!(classify(&edited, &original).change, Change::Tighten, "{new}");
    }
}
