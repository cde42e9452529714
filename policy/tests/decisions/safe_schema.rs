//! The meanings of schema 4, each beside that of schema 3, and the checks of a new version.

mod passkeys;
mod retirements;
mod unfreezes;

use quorate_policy::governance::{Change, check_budget_ids, check_current_schema, classify};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const PAY: &str = "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {}\n";
const DENY: &str = "[[rule]]\nid = 'stop'\neffect = 'deny'\nmatch = {}\n";

pub(crate) fn with_schema(schema: u8, text: &str) -> String {
    text.edit("schema = 1", &format!("schema = {schema}"))
}

#[test]
fn a_change_to_or_from_schema_4_or_5_is_a_loosening() {
    let [old, new] = [3, 4].map(|schema| parse(&with_schema(schema, &document(PAY))));
    assert_eq!(classify(&old, &new).loosened, ["the schema changes from 3 to 4"]);
    assert_eq!(classify(&new, &old).loosened, ["the schema changes from 4 to 3"]);
    assert_eq!(classify(&new, &new).change, Change::Tighten);

    let newest = parse(&with_schema(5, &document(PAY)));
    assert_eq!(classify(&new, &newest).loosened, ["the schema changes from 4 to 5"]);
    assert_eq!(classify(&newest, &new).loosened, ["the schema changes from 5 to 4"]);
}

#[test]
fn only_a_tightening_may_keep_an_old_schema() {
    let policy = |schema, rules: &str| parse(&with_schema(schema, &document(rules)));
    let closed = format!("{PAY}{DENY}");
    for schema in 1..=4 {
        let first = check_current_schema(None, &policy(schema, PAY));
        let looser = check_current_schema(Some(&policy(schema, &closed)), &policy(schema, PAY));
        for refusal in [first, looser] {
            assert!(refusal.unwrap_err().to_string().contains("`quorate policy upgrade`"));
        }

        let before = policy(schema, PAY);
        assert_eq!(check_current_schema(Some(&before), &policy(schema, &closed)), Ok(()));
        assert_eq!(check_current_schema(Some(&before), &policy(5, PAY)), Ok(()));
    }
    assert_eq!(check_current_schema(None, &policy(5, PAY)), Ok(()));
}

#[test]
fn a_budget_keeps_its_id_while_it_counts_the_same_payments() {
    let budget =
        |id: &str, keys: &str| format!("[[budget]]\nid = '{id}'\nwindow = '24h'\n{keys}\n");
    let policy = |budgets: &str| parse(&with_schema(4, &document(&format!("{PAY}{budgets}"))));
    let daily = budget("daily", "max = '10 SOL'");
    let check = |budgets: &str| check_budget_ids(&policy(&daily), &policy(budgets));

    for keys in ["max = '10 SOL'", "max = '9 SOL'", "max = '10 SOL'\ncount = 5"] {
        let refusal = check(&budget("renamed", keys)).unwrap_err().to_string();
        assert!(refusal.contains("keep id = \"daily\""), "{refusal}");
    }

    assert_eq!(check(""), Ok(()));
    assert_eq!(check(&budget("daily", "max = '20 SOL'")), Ok(()));
    assert_eq!(check(&(daily.clone() + &budget("second", "max = '5 SOL'"))), Ok(()));
    assert_eq!(check(&budget("each", "max = '10 SOL'\nper = 'initiator'")), Ok(()));
}
