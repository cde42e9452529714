//! Version 2 of the transaction summary, and the approvals of version 1 that still count. Builds
//! compare this text and approvers sign it, so the expectations must not change once released.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{TxKind, U256, keccak256};
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset};
use quorate_policy::context::SummaryVersion::V1;
use quorate_policy::evaluate::explanation::explain_as;
use quorate_policy::evaluate::{Code, Explanation, Facts, Fraction, Verdict};
use quorate_policy::governance::Installed;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::Ledger;
use quorate_policy::reading::summary::{Summaries, Summary};
use quorate_policy::reading::{NodeSummary, TransactionSummary};
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use crate::decisions::accounts::typed_data;
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, call, coins, ethereum, number, word};
use crate::decisions::readings::{asset, decoded, token};
use crate::decisions::support::*;

const SAFE: [u8; 20] = [0x5a; 20];
const VAULT: [u8; 20] = [0x7a; 20];
const UNLISTED: &str = "not on the allow-list for this asset";

fn rule(id: &str, matches: &str, rest: &str) -> String {
    format!(
        "[[rule]]\nid = \"{id}\"\neffect = \"allow\"\nmatch = {{ wallet = \"eth\", {matches} }}\nrequire = [{{ group = \"treasury\", min = 2 }}]\n{rest}\n"
    )
}

/// Names `execTransaction` as policies of older builds had to, with a limit that they ignored.
fn safe_policy() -> Installed {
    let matches = format!("contract = \"{}\", selector = \"0x6a761202\"", at(SAFE));
    let limit = format!(
        "limits = [{{ scope = \"tx\", asset = \"{}\", max = \"10000000000\" }}]",
        Asset::Erc20(TOKEN)
    );
    let rules = [rule("safe", &matches, &limit), rule("listed", "to = \"allowlist\"", &limit)];
    installed(&ethereum(&(token("USDC", 6) + &rules.concat())))
}

fn own_address() -> [u8; 20] {
    match decoded(coins(DESK, 1).intent(), &keys()).transfers[0].from {
        Address::Ethereum(bytes) => bytes,
        other => panic!("{other}"),
    }
}

/// A call by which the wallet makes the Safe pay tokens to the desk.
fn safe_payment(amount: u64) -> SignedIntent {
    let padded = |bytes: Vec<u8>| {
        let mut words = vec![number(bytes.len() as u64)];
        words.extend(bytes.chunks(32).map(|chunk| {
            let mut word = [0; 32];
            word[..chunk.len()].copy_from_slice(chunk);
            word
        }));
        words
    };
    let data =
        [&keccak256("transfer(address,uint256)")[..4], &word(DESK), &number(amount)].concat();
    let signatures = [&word(own_address())[..], &[0; 32], &[1]].concat();
    let mut words = vec![[0; 32]; 10];
    (words[0], words[2], words[9]) = (word(TOKEN), number(10 * 32), number(14 * 32));
    words.extend(padded(data).into_iter().chain(padded(signatures)));
    let function = "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)";
    call(SAFE, function, &words, 0)
}

fn summaries(policy: &Installed, signed: &SignedIntent) -> Summaries {
    Summaries::new(policy.document(), signed.intent(), &keys()).unwrap()
}

fn approval(policy: &Installed, of: &SignedIntent, by: &str, lines: &[String]) -> SignedStatement {
    let (common, hash) = (common(by, "laptop", NOW - MINUTE), *policy.hash().as_bytes());
    let vote = Approval::new(common, of.intent(), hash, Decision::Approve, lines.to_vec());
    sign(&Statement::Approval(vote))
}

fn decide(policy: &Installed, signed: &SignedIntent, alice: &[String], bob: &[String]) -> Verdict {
    let votes = [("alice", alice), ("bob", bob)];
    let votes = votes.map(|(by, lines)| approval(policy, signed, by, lines));
    Case::new(policy).decide_with(&keys(), signed, &votes)
}

#[test]
fn version_2_names_the_network_and_its_coin() {
    let cases = [
        (1, String::new(), "Ethereum", "2.5 ETH"),
        (8453, String::new(), "Base", "2.5 ETH"),
        (56, String::new(), "BNB Smart Chain", "2.5 BNB"),
        (31_337, String::new(), "EVM chain 31337", "2.5 coins"),
        (31_337, asset("ethereum:31337", Asset::Native, "TEST", 18), "EVM chain 31337", "2.5 TEST"),
        // A stored policy may have given the coin's symbol to a token.
        (8453, asset("ethereum:8453", Asset::Erc20(TOKEN), "eth", 18), "Base", "2.5 coins"),
    ];
    for (chain_id, entry, network, amount) in cases {
        let chain = format!("ethereum:{chain_id}");
        let document = parse(&(ethereum("").edit("ethereum:1", &chain) + &entry));
        let payment = TxEip1559 {
            chain_id,
            gas_limit: 21_000,
            max_fee_per_gas: 1,
            to: TxKind::Call(DESK.into()),
            value: U256::from(2_500_000_000_000_000_000_u64),
            ..TxEip1559::default()
        };
        let raw_tx = payment.encoded_for_signing();
        let intent = Intent { chain: chain.clone(), raw_tx, ..coins(DESK, 1).intent().clone() };
        let Summaries { v1, v2 } = Summaries::new(&document, &intent, &keys()).unwrap();
        assert_eq!(v2.lines.headlines(), [format!("{amount} to desk ({})", at(DESK))]);
        let first = |on: &str| format!("initiator svc:payout asks wallet eth on {on}");
        assert_eq!(v2.lines.details()[0], first(network));
        let v1 = v1.unwrap().lines;
        assert_eq!(v1.details()[0], first(&chain));
        assert_eq!(v1, TransactionSummary::new(&document, &intent, &decoded(&intent, &keys())));
    }
}

#[test]
fn a_signed_summary_states_its_version() {
    let (policy, signed) = (safe_policy(), coins(DESK, 1));
    let Summaries { v1, v2 } = summaries(&policy, &signed);
    for (summary, first_line) in
        [(v1.unwrap(), "quorate/reading/v1\n"), (v2, "quorate/reading/v2\n")]
    {
        let reading = NodeSummary::new(2, signed.intent(), *policy.hash(), summary.lines);
        assert!(reading.render().starts_with(first_line.as_bytes()));
        assert_eq!(NodeSummary::parse(&reading.render()), Ok(reading));
    }
}

#[test]
fn headlines_name_the_paying_account_and_the_wallets_own_address() {
    let policy = safe_policy();
    let headlines = |signed| summaries(&policy, &signed).v2.lines.headlines().to_vec();
    let (desk, safe) = (at(DESK), at(SAFE));
    assert_eq!(
        headlines(safe_payment(2_500_000_000)),
        [format!("2,500 USDC to desk ({desk}), from the Safe {safe}")]
    );
    let to_itself = [word(own_address()), number(1_000_000)];
    assert_eq!(
        headlines(call(TOKEN, "transfer(address,uint256)", &to_itself, 0)),
        ["1 USDC to the wallet's own address"]
    );
    assert_eq!(headlines(coins(OTHER, 0)), [format!("0 ETH to {}, {UNLISTED}", at(OTHER))]);
}

/// The details of a Safe's typed data do not name the wallet, so they would not expose a false key.
#[test]
fn typed_data_never_names_a_recipient_as_the_wallets_own_address() {
    let (own, zero) = (at(own_address()).to_string(), at([0; 20]).to_string());
    let confirmation = typed_data(
        "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)",
        &json!({"chainId": 1, "verifyingContract": at(SAFE).to_string()}),
        &json!({
            "to": own, "value": "1000000000000000000", "data": "0x", "operation": 0, "safeTxGas": 0,
            "baseGas": 0, "gasPrice": 0, "gasToken": zero, "refundReceiver": zero, "nonce": 7,
        }),
    );
    let raw_tx = confirmation.to_string().into_bytes();
    let intent = Intent { raw_tx, ..coins(DESK, 1).intent().clone() };
    let summary = Summary::v2(safe_policy().document(), &intent, &keys()).unwrap();
    let expected = format!("1 ETH to {own}, {UNLISTED}, from the Safe {}", at(SAFE));
    assert_eq!(summary.lines.headlines(), [expected]);
}

#[test]
fn an_approval_from_before_the_upgrade_counts_beside_a_new_one() {
    let (policy, signed) = (safe_policy(), safe_payment(2_500_000_000));
    let Summaries { v1, v2 } = summaries(&policy, &signed);
    let (v1, v2) = (v1.unwrap().lines, v2.lines);
    assert!(v1.headlines()[0].starts_with("a call of unknown effect"), "{v1:?}");
    for (alice, bob) in [(v1.all(), v2.all()), (v1.details(), v2.details()), (v1.all(), v1.all())] {
        let Verdict::Approved(approved) = decide(&policy, &signed, alice, bob) else {
            panic!("{alice:?} and {bob:?}");
        };
        assert_eq!(approved.outline().lines, v2.details());
        assert_eq!(approved.debits()[0].asset, Asset::Erc20(TOKEN));
    }
    let mixed = [v1.headlines(), v2.details()].concat();
    let verdict = decide(&policy, &signed, &mixed, v2.all());
    assert_eq!(needs(&verdict), [Code::ApprovalsMissing, Code::ApprovalIgnored]);
}

#[test]
fn old_approvals_do_not_bypass_limits_but_old_receipts_still_evaluate() {
    let (policy, signed) = (safe_policy(), safe_payment(5_000_000_000_000));
    let v1 = summaries(&policy, &signed).v1.unwrap().lines;
    assert!(denied(&decide(&policy, &signed, v1.all(), v1.all())).contains(&Code::Limit));

    let ledger = Ledger::new();
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(signed.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    let votes = ["alice", "bob"].map(|by| approval(&policy, &signed, by, v1.all()));
    let verdict =
        explain_as(V1, (policy.document(), policy.hash()), &keys(), &signed, &votes, &facts);
    let Explanation::WouldSign { outline, .. } = verdict else {
        panic!("{verdict:?}");
    };
    assert_eq!(outline.lines, v1.details());
}

#[test]
fn version_1_does_not_count_for_a_function_that_the_policy_defines() {
    let matches =
        format!("contract = \"{}\", function = \"pay(address to,uint256 amount)\"", at(VAULT));
    let transfers = format!(
        "transfers = [{{ to = \"to\", amount = \"amount\", asset = \"{}\" }}]",
        Asset::Erc20(TOKEN)
    );
    let policy = installed(&ethereum(&rule("vault", &matches, &transfers)));
    assert!(!policy.document().predates_nested_calls());
    let signed = call(VAULT, "pay(address,uint256)", &[word(DESK), number(7)], 0);
    let both = summaries(&policy, &signed);
    assert!(both.v1.is_none());
    let v2 = both.v2.lines.all();
    assert!(is_approved(&decide(&policy, &signed, v2, v2)));
    let v1 = Summary::v1(policy.document(), signed.intent(), &keys()).unwrap().lines;
    for hiding in [v1.all(), v1.details()] {
        let verdict = decide(&policy, &signed, hiding, v2);
        assert_eq!(needs(&verdict), [Code::ApprovalsMissing, Code::ApprovalIgnored]);
    }
}

#[test]
fn an_empty_list_under_a_key_of_schema_2_selects_its_classification() {
    assert!(!parse(&format!("smart_account = []\n{}", ethereum(""))).predates_nested_calls());
}

#[test]
fn a_policy_without_such_a_key_keeps_its_classification() {
    assert!(safe_policy().document().predates_nested_calls());
}
