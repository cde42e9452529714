//! Everyday changes, `policy lint` and `policy explain` on policies with budgets, alternative
//! quorums, groups of initiators and delays from approval.

use quorate_policy::rule_keys::rule_keys;
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use super::{
    DraftFile, add_usdc, add_wallet,
    spellings::{SECTIONS, policy},
};
use crate::verbs::run_ok;

const BUDGET: &str = r#"
[[budget]]
id = "daily"
match = { initiator = ["backend", "carol"] }
max = "1,000 USD"
window = "24h"

[prices]
SOL = "300 USD"
"#;

const EITHER: &str = r#"{ group = "treasury", min = 2, or = { group = "cfo", min = 1 } }"#;

/// Returns a policy in which alice is the CFO, and carol is the only trader.
fn with_groups(extra: &str) -> String {
    (policy(SECTIONS) + extra)
        .edit("\"alice\"\ngroups = [", "\"alice\"\ngroups = [\"cfo\", ")
        .edit("\"carol\"\ngroups = [", "\"carol\"\ngroups = [\"traders\", ")
}

#[test]
fn the_delay_of_a_new_wallet_runs_from_the_approvals() {
    let draft = DraftFile::new(&policy(SECTIONS));
    draft.change(&add_wallet("a", 1));

    let document = draft.document();
    let large = rule_keys(&document).find(|keys| keys.id.as_str() == "a-large");
    assert!(large.expect("the rule").delays_from_approval);
}

#[test]
fn a_token_copies_the_new_keys_of_the_coin() {
    let by_traders = "initiator = { group = \"traders\" }";
    let text = with_groups("")
        .edit("initiator = [\"backend\", \"carol\"]", by_traders)
        .edit("require = [{ group = \"treasury\", min = 2 }]", &format!("require = [{EITHER}]"));
    let draft = DraftFile::new(&text);
    draft.change(&add_usdc("hot"));

    let count = |key: &str| draft.text().matches(key).count();
    assert_eq!([by_traders, EITHER].map(count), [3, 2]);
}

#[test]
fn a_token_without_a_price_is_reported() {
    let draft = DraftFile::new(&with_groups(BUDGET));
    let notes = draft.change(&add_usdc("hot"))["notes"].to_string();
    assert!(notes.contains("budget daily: it cannot measure USDC"), "{notes}");
}

#[test]
fn an_approver_leaves_budgets_and_groups_of_initiators() {
    let text = with_groups(BUDGET)
        .edit("initiator = \"backend\"", "initiator = { group = \"treasury\" }")
        .edit("require = [{ group = \"treasury\", min = 2 }]", &format!("require = [{EITHER}]"));
    let draft = DraftFile::new(&text.edit("\"cfo\", min = 1", "\"cfo\", min = 2"));
    draft.refuses("approver remove carol", 8, "or 2 of cfo and would have 1");

    // The alternative keeps the rule within reach.
    let draft = DraftFile::new(&text);
    draft.change("approver remove carol");
    assert!(!draft.text().contains("carol"), "{}", draft.text());

    let only = with_groups(&BUDGET.edit("[\"backend\", \"carol\"]", "\"carol\""));
    DraftFile::new(&only).refuses("approver remove carol", 8, "only initiator of budget daily");
}

#[test]
fn lint_compares_ceilings_with_the_latest_prices() {
    let draft = DraftFile::new(&with_groups(BUDGET));
    let about_ceilings = |rows: &str| {
        draft.write("prices.csv", &format!("date,asset,price\n{rows}\n"));
        let reply = run_ok(draft.0.path(), "policy lint draft.toml --prices prices.csv");
        let findings = reply["findings"].as_array().expect("findings").iter();
        let messages = findings.filter_map(|finding| finding["message"].as_str());
        messages.filter(|message| message.contains("ceiling")).collect::<String>()
    };

    assert_eq!(about_ceilings("2026-12-01,SOL,400\n2026-12-02,SOL,300\n2026-12-02,ETH,4000"), "");
    assert_eq!(
        about_ceilings("2026-12-01,SOL,200\n2026-12-02,SOL,300.01"),
        "the ceiling of SOL is 300 USD, below its price of 300.01 USD at 2026-12-02T00:00:00Z"
    );
    for rows in [
        "2026-12-02,ETH,4000",
        "2026-12-02,SOL/EUR,100",
        "2026-12-02,SOL,soon",
        "2025-12-02,SOL,100\n2026-12-02,SOL,#N/A",
    ] {
        assert_eq!(about_ceilings(rows), "the ceiling of SOL was not checked against prices.csv");
    }
}

#[test]
fn a_draft_without_keys_is_explained() {
    let draft = DraftFile::new(
        "machine = [{ id = 'backend' }]\n\
         wallet = [{ id = 'hot', chain = 'solana:mainnet', kinds = ['transfer'], max_fee = '9000' }]\n\
         rule = [{ id = 'pay', effect = 'allow', match = { initiator = 'backend' } }]\n",
    );
    let reply = run_ok(draft.0.path(), "policy explain draft.toml");
    assert_eq!(
        reply["entries"][0]["text"],
        "backend may pay any asset from any wallet to any address"
    );
    assert_eq!(reply["findings"][0]["rule"], Value::from("pay"));
    assert!(!reply.to_string().contains("stand-in"), "{reply}");
}
