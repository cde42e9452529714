//! Transfer authorisations (ERC-3009) need their own rule and end with their request. Permits do not.

use std::assert_matches;
use std::fmt::Display;

use alloy_primitives::U256;
use quorate_policy::context::SummaryVersion;
use quorate_policy::evaluate::explanation::explain_as;
use quorate_policy::evaluate::{Code, Explanation, Facts, Fraction};
use quorate_policy::governance::{Change, classify};
use quorate_policy::intent::SignedIntent;
use serde_json::json;

use crate::decisions::accounts::{DESK, TOKEN, decide, limited, request, typed_data};
use crate::decisions::messages::{KINDS, text_with, typed};
use crate::decisions::support::*;

const TYPES: [&str; 2] = ["TransferWithAuthorization", "ReceiveWithAuthorization"];
/// The expiry of the tests' requests, in Unix seconds.
const EXPIRY: u64 = (NOW + 24 * HOUR) / 1000;

fn authorization(name: &str, value: u64, valid_before: impl Display) -> SignedIntent {
    request(&typed_data(
        &format!(
            "{name}(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)"
        ),
        &json!({"name": "USD Coin", "chainId": 1, "verifyingContract": TOKEN}),
        &json!({
            "from": DESK, "to": DESK, "value": value, "validAfter": 0,
            "validBefore": valid_before.to_string(), "nonce": format!("0x{:064x}", 1),
        }),
    ))
}

fn payouts() -> String {
    limited("payouts", "kind = 'erc20_transfer', to = 'allowlist'")
}

fn naming(name: &str) -> String {
    format!(
        "[[rule]]\nid = 'named'\neffect = 'allow'\nmatch = {{ contract = '{TOKEN}', type = '{name}' }}\n"
    )
}

#[test]
fn an_authorization_needs_a_rule_that_names_its_type_and_obeys_the_others() {
    for (name, other) in TYPES.into_iter().zip(TYPES.into_iter().rev()) {
        let within_limit = authorization(name, 1_000, EXPIRY);
        assert_eq!(denied(&decide(&payouts(), &within_limit)), [Code::NoRule]);
        assert_eq!(denied(&decide(&(payouts() + &naming(other)), &within_limit)), [Code::NoRule]);

        let both = payouts() + &naming(name);
        assert!(is_approved(&decide(&both, &within_limit)));
        assert_eq!(denied(&decide(&both, &authorization(name, 1_001, EXPIRY))), [Code::Limit]);

        let [before, after] = [payouts(), both].map(|rules| installed(&text_with(KINDS, &rules)));
        assert_eq!(classify(before.document(), after.document()).change, Change::Loosen);
    }
}

#[test]
fn an_authorization_ends_with_its_request() {
    for name in TYPES {
        let rule = naming(name);
        for end in [U256::from(EXPIRY + 1), U256::from(u64::MAX), U256::MAX] {
            let verdict = decide(&rule, &authorization(name, 1, end));
            assert_eq!(denied(&verdict), [Code::KindNotAllowed]);
            assert!(sentences(&verdict)[0].ends_with(&format!("at most {EXPIRY}")), "{verdict:?}");
        }

        // The initiator chooses a request's lifetime, and a rule can shorten it.
        let short = rule + "expires = '10m'\n";
        let end = (NOW + 10 * MINUTE) / 1000;
        assert!(is_approved(&decide(&short, &authorization(name, 1, end))));
        let late = authorization(name, 1, end + 1);
        assert_eq!(denied(&decide(&short, &late)), [Code::KindNotAllowed]);
    }
}

#[test]
fn an_endless_permit_needs_only_a_rule_for_allowances() {
    let permit = typed("permit", |data| data["message"]["deadline"] = json!(U256::MAX.to_string()));
    assert!(is_approved(&decide(&limited("allowances", "kind = 'erc20_approve'"), &permit)));
}

#[test]
fn the_receipt_of_an_earlier_endless_authorization_still_verifies() {
    let policy = installed(&text_with(KINDS, &payouts()));
    let endless = authorization(TYPES[0], 1, U256::MAX);
    let ledger = Case::new(&policy).ledger;
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(endless.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    let policy = (policy.document(), policy.hash());
    let found = explain_as(SummaryVersion::V2, policy, &keys(), &endless, &[], &facts);
    assert_matches!(found, Explanation::WouldSign { .. });
}
