//! Transaction summaries with the policy's names, and the comparison of nodes' signed summaries.

use ed25519_dalek::Signer as _;
use proptest::prelude::*;
use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset, Chain, Family, Kind};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::document::units::format::format_amount;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::{Change, classify};
use quorate_policy::intent::{Intent, MAX_NOTE, SignedIntent};
use quorate_policy::message::from_text;
use quorate_policy::reading::legacy::decode_v1;
use quorate_policy::reading::{NodeSummary, SignedNodeSummary, TransactionSummary};
use quorate_policy::solana::build::{Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, associated_token_account};
use quorate_policy::statement::{MAX_BODY, Statement, StatementHeader};
use quorate_policy::tally::SummaryComparison;
use quorate_policy::tally::Verdict::{Agrees, Behind, Differs, SetAside, Silent};
use quorate_policy::transaction::{Scheme, Transaction, Transfer, WalletKeys, decode};
use quorate_testkit::edit::EditText as _;
use sha2::{Digest as _, Sha256};

use crate::chains::psbt::{self, Output, unknown_party};
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, call, coins, ethereum, transfer, word};
use crate::decisions::support::*;

const PAST: &str = "2026-11-02T00:00:00Z";

pub(crate) fn asset(chain: &str, asset: Asset, name: &str, decimals: u32) -> String {
    format!(
        "[[asset]]\nchain = \"{chain}\"\nasset = \"{asset}\"\nname = \"{name}\"\ndecimals = {decimals}\n"
    )
}

pub(crate) fn token(name: &str, decimals: u32) -> String {
    asset("ethereum:1", Asset::Erc20(TOKEN), name, decimals)
}

pub(crate) fn decoded(intent: &Intent, keys: &dyn WalletKeys) -> Transaction {
    decode_v1(Chain::parse(&intent.chain).unwrap(), &intent.raw_tx, keys, &[]).unwrap()
}

pub(crate) fn on_solana(entries: &str, intent: &Intent) -> TransactionSummary {
    TransactionSummary::new(
        &parse(&document(entries)),
        intent,
        &decoded(intent, &root(wallet_key())),
    )
}

/// One SOL to an address with this label, as TOML writes it.
fn labelled(label: &str) -> TransactionSummary {
    on_solana(&address(label, place(1), PAST), pay(place(1), SOL).intent())
}

#[test]
fn ethereum_headlines_use_the_policys_names() {
    let document = parse(&ethereum(&token("USDC", 6)));
    let (desk, other) = (at(DESK), at(OTHER));
    let message = |raw_tx| submit(Intent { raw_tx, ..coins(DESK, 1).intent().clone() });
    let own = decoded(coins(DESK, 1).intent(), &keys()).transfers[0].from;
    let typed = |name: &str| {
        let field = |name, kind| serde_json::json!({"name": name, "type": kind});
        let data = serde_json::json!({
            "types": {
                "EIP712Domain": [field("chainId", "uint256"), field("verifyingContract", "address")],
                name: [
                    field("owner", "address"), field("spender", "address"), field("value", "uint256"),
                    field("nonce", "uint256"), field("deadline", "uint256"),
                ],
            },
            "primaryType": name,
            "domain": {"chainId": 1, "verifyingContract": at(TOKEN).to_string()},
            "message": {"owner": own.to_string(), "spender": desk.to_string(), "value": 1_500_000, "nonce": 0, "deadline": 1},
        });
        message(data.to_string().into_bytes())
    };
    let unlisted = "not on the allow-list for this asset";
    let cases: [(SignedIntent, String); 9] = [
        (transfer(DESK, 25_000_000_000), format!("25,000 USDC to desk ({desk})")),
        (transfer(OTHER, 1), format!("0.000001 USDC to {other}, {unlisted}")),
        (coins(DESK, 1_500_000_000_000_000_000), format!("1.5 ETH to desk ({desk})")),
        (
            call(TOKEN, "approve(address,uint256)", &[word(DESK), [0xff; 32]], 0),
            format!("an allowance of unlimited USDC to desk ({desk})"),
        ),
        (
            call(OTHER, "transfer(address,uint256)", &[word(DESK), [0; 32]], 0),
            format!(
                "0 base units of erc20:{other} to {desk}, {unlisted}; if this unnamed token is a collection, the number names one of its items"
            ),
        ),
        (
            call(DESK, "rebalance()", &[], 0),
            format!("a call of unknown effect with 0 ETH to desk ({desk})"),
        ),
        (message(from_text(Family::Ethereum, "5 ETH to desk")), format!("a text, signed as {own}")),
        (typed("Permit"), format!("an allowance of 1.5 USDC to desk ({desk})")),
        (
            typed("Offer"),
            format!("typed data of unknown effect, addressed to {}, {unlisted}", at(TOKEN)),
        ),
    ];
    for (signed, headline) in cases {
        let lines =
            TransactionSummary::new(&document, signed.intent(), &decoded(signed.intent(), &keys()));
        assert_eq!(lines.headlines(), [headline]);
    }
}

#[test]
fn the_first_headline_totals_all_transfers() {
    let (owner, cooling, mint) = (place(1), place(2), Asset::SplMint([9; 32]));
    let account = associated_token_account(&owner, &place(9), TokenProgram::Token).unwrap();
    let accounts = TokenTransfer {
        from: place(8),
        mint: place(9),
        to: account,
        authority: Address::from_bytes(wallet_key()),
        decimals: 6,
    };
    let raw = message(
        &[(cooling, SOL), (place(3), SOL / 2)],
        &[Instruction::token_transfer(&accounts, 1_234_567_890)],
        1,
    );
    let entries = [
        address("exchange-sol", owner, PAST).edit("native", &mint.to_string()),
        address("new", cooling, "2026-12-02T00:00:00Z"),
        asset("solana:devnet", mint, "USDC", 6),
    ];
    assert_eq!(
        on_solana(&entries.concat(), &intent_of(raw, "svc:payout")).headlines(),
        [
            "3 movements, in all 1.5 SOL and 1,234.56789 USDC; 2 not on the allow-list".to_owned(),
            format!("1 SOL to new ({cooling}), in its cool-off until 2026-12-02T00:00:00Z"),
            format!("0.5 SOL to {}, not on the allow-list for this asset", place(3)),
            format!("1,234.56789 USDC to exchange-sol (token account {account} of {owner})"),
        ]
    );
}

#[test]
fn an_asset_name_applies_only_on_its_chain() {
    let document = parse(&ethereum(&asset("ethereum:137", Asset::Native, "POL", 18)));
    let one = Amount::from_u64(10_u64.pow(18));
    let on = |id| format_amount(&document, Chain::Ethereum(id), Asset::Native, one);
    assert_eq!([1, 137, 5].map(on), ["1 ETH", "1 POL", "1 coins"]);
}

#[test]
fn a104_no_label_passes_for_an_address_or_ends_its_quotes() {
    let to = place(1);
    assert_eq!(
        labelled("desk, New York").headlines(),
        [format!("1 SOL to \"desk, New York\" ({to})")]
    );
    for label in [
        &place(2).to_string(),
        "0xdeadbeef",
        "8qbH...VfeR",
        "<b>desk</b>",
        "desk (x)",
        r#"a\" to \"b\\"#,
        " desk ",
    ] {
        assert_eq!(labelled(label).headlines(), [format!("1 SOL to {to}, labelled \"{label}\"")]);
    }
    for label in ["d\u{435}sk", "交易所"] {
        let expected = format!("1 SOL to {to}, labelled \"{}\"", label.escape_default());
        assert_eq!(labelled(label).headlines(), [expected]);
    }
    for label in [r"desk\u202e", r"a\nline: b"] {
        let text = document(&address(label, to, PAST));
        let error = Document::parse(text.as_bytes()).unwrap_err();
        assert!(error.problems[0].path.ends_with(".label"), "{error}");
    }
}

#[test]
fn a104_misleading_asset_entries_are_refused() {
    let address = at(DESK).to_string();
    let names = ["", "000", ".5", "USDC to bob", "<b>", "USD\u{421}", r"A\u202e", &address];
    let other = asset("ethereum:1", Asset::Erc20(OTHER), "usdc", 6);
    let cases = [
        (token("USDC", 78), "at most 77 decimals"),
        (token("eth", 18), "is reserved for the coin"),
        (token("USDC", 6) + &token("DAI", 6), "already named"),
        (token("USDC", 6) + &other, "already used by"),
        (asset("ethereum:1", Asset::Native, "X", 18), "is ETH"),
        (asset("ethereum:5", Asset::Native, "X", 9), "18 decimals"),
        (asset("solana:devnet", Asset::Erc20(TOKEN), "X", 6), "does not belong to this chain"),
    ];
    for (entries, why) in cases.into_iter().chain(names.map(|name| (token(name, 6), "a name has")))
    {
        let error = Document::parse(ethereum(&entries).as_bytes()).unwrap_err();
        assert!(error.to_string().contains(why), "{entries}: {error}");
    }
    for name in ["1INCH", "USDC.e", "USD+"] {
        parse(&ethereum(&token(name, 0)));
    }
}

#[test]
fn changing_what_approvers_see_is_a_loosening() {
    let named = ethereum(&token("USDC", 6));
    let change = |old: &str, new: &str| classify(&parse(old), &parse(new)).change;
    assert_eq!(change(&named, &named), Change::Tighten);
    for other in [
        ethereum(""),
        ethereum(&token("USDC", 9)),
        ethereum(&token("DAI", 6)),
        named.edit("\"desk\"", "\"payroll\""),
    ] {
        assert_eq!(change(&named, &other), Change::Loosen);
        assert_eq!(change(&other, &named), Change::Loosen);
    }
}

#[test]
fn a104_an_approval_must_cover_the_correct_headlines_or_none() {
    let rule = "[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nrequire = [{ group = \"treasury\", min = 1 }]\n";
    let policy = installed(&document(&(address("desk", place(1), PAST) + rule)));
    let (signed, lines) = (pay(place(1), SOL), labelled("desk"));
    let counts = |lines: &[String]| {
        let (who, hash) = (common("alice", "laptop", NOW), *policy.hash().as_bytes());
        let vote = Approval::new(who, signed.intent(), hash, Decision::Approve, lines.to_vec());
        is_approved(&Case::new(&policy).decide(&signed, &[sign(&Statement::Approval(vote))]))
    };
    assert!(counts(lines.all()) && counts(lines.details()));
    assert!(!counts(labelled("payroll").all()));
    assert!(!counts(lines.headlines()) && !counts(&[]));
    assert!(!counts(&[lines.headlines(), lines.all()].concat()));
}

/// Renders a transaction's lines and checks that they fit an approval and a signed summary whose
/// other fields have maximum length.
pub(crate) fn fitting(chain: Chain, transaction: &Transaction) -> TransactionSummary {
    let longest = "z".repeat(64);
    let intent = Intent {
        cluster_id: longest.clone(),
        wallet: longest.clone(),
        chain: chain.to_string(),
        note: "z".repeat(MAX_NOTE),
        expires_ms: NOW + 1,
        ..intent_of(Vec::new(), &longest)
    };
    let lines = TransactionSummary::new(&parse(&document("")), &intent, transaction);
    let who = StatementHeader { cluster: longest.clone(), ..common(&longest, &longest, NOW + 1) };
    let vote = Approval::new(who, &intent, [0; 32], Decision::Approve, lines.all().to_vec());
    let vote = Statement::Approval(vote);
    assert_eq!(Statement::parse(&vote.render()), Ok(vote));
    let reading = NodeSummary::new(u16::MAX, &intent, PolicyHash::of(b""), lines.clone());
    assert_eq!(NodeSummary::parse(&reading.render()), Ok(reading));
    lines
}

#[test]
fn a_batch_of_any_size_fits_a_statement() {
    for (payments, sum) in [(2, "1.01"), (60, "1.59"), (100, "1.99"), (1_500, "15.99")] {
        let mut case = psbt::Case::new(Scheme::Bip340);
        let payment = |number: u64| Output {
            script: unknown_party(1),
            satoshi: if number == payments { 100_000_000 } else { 1_000_000 },
            hint: None,
        };
        case.outputs = (1..=payments).map(payment).collect();
        case.inputs[0].satoshi = case.outputs.iter().map(|it| it.satoshi).sum();
        let batch = decode(psbt::CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
        let lines = fitting(psbt::CHAIN, &batch);
        let lines = lines.headlines();
        assert_eq!(
            lines[0],
            format!("{payments} movements, in all {sum} BTC; {payments} not on the allow-list")
        );
        assert!(lines.iter().any(|line| line.starts_with("1 BTC to bcrt1")));
        if payments >= 100 {
            let rest = payments + 2 - lines.len() as u64;
            assert_eq!(lines[lines.len() - 1], format!("and {rest} more, see below"));
        }
    }
}

#[test]
fn the_longest_headline_fits_beside_the_longest_details() {
    let mut transaction = decoded(transfer(DESK, 1).intent(), &keys());
    transaction.rendering = vec!["z".repeat(MAX_BODY - 2_048 - "line: \n".len())];
    let one = transaction.transfers[0].clone();
    let each = (0..=u8::MAX).map(|number| Transfer {
        kind: Kind::ALL[usize::from(number) % Kind::ALL.len()],
        asset: Asset::SplMint([!number; 32]),
        amount: Amount::from_be_bytes([0xfe; 32]),
        ..one.clone()
    });
    transaction.transfers = each.collect();
    let lines = fitting(Chain::Ethereum(u64::MAX), &transaction);
    assert!(
        lines.headlines()[0]
            .contains("and other assets; 29 as an allowance; 28 as stake; 28 within the wallet; 29 of unknown effect")
    );
}

fn three_nodes() -> ClusterFile {
    let node = |index: u16| NodeEntry {
        index,
        identity: public("node", &index.to_string()),
        exchange: [0; 32],
    };
    ClusterFile { nodes: (1..=3).map(node).collect(), ..cluster() }
}

/// Builds the text of a signed summary as docs/guides/approvals.md specifies.
fn text_of(node: u16, policy: &[u8], label: &str) -> String {
    let (request, policy) = (hex::encode([5; 32]), PolicyHash::of(policy));
    let lines = labelled(label);
    let (headline, details) = (&lines.headlines()[0], lines.details().join("\nline: "));
    format!(
        "quorate/reading/v1\ncluster: c-01\nnode: {node}\nrequest: {request}\npolicy: {policy}\nheadline: {headline}\nline: {details}\n"
    )
}

fn signed_by(node: u16, text: &str) -> Option<SignedNodeSummary> {
    let tag = Sha256::digest("quorate/policy/v1/reading");
    let length = (text.len() as u32).to_be_bytes();
    let digest = Sha256::digest([&tag[..], &tag[..], &length, text.as_bytes()].concat());
    let signature = key("node", &node.to_string()).sign(&digest).to_bytes();
    SignedNodeSummary::verify(&three_nodes(), &[5; 32], text.as_bytes(), &signature)
}

#[test]
fn a_signed_summary_is_bound_to_node_cluster_and_request() {
    let text = text_of(1, b"now", "desk");
    assert_eq!(signed_by(1, &text).unwrap().text(), text);
    assert_eq!(signed_by(2, &text), None);
    assert_eq!(signed_by(4, &text_of(4, b"now", "desk")), None);
    let long = "z".repeat(MAX_BODY);
    for (from, to) in [
        ("c-01", "c-02"),
        ("request: 05", "request: 06"),
        ("node: 1", "node: 01"),
        ("reading/v1", "approval/v1"),
        ("desk", "\u{1b}[2J"),
        ("desk", &long),
    ] {
        assert_eq!(signed_by(1, &text.edit(from, to)), None, "{from}");
    }
}

#[test]
fn only_a_signed_difference_that_is_not_outvoted_stops_approvals() {
    let said = |node, policy: &[u8], label| signed_by(node, &text_of(node, policy, label)).unwrap();
    let honest = |node| said(node, b"now", "desk");
    let lie = || said(3, b"now", "payroll");
    let compare = |lines, signed: &[SignedNodeSummary], drained| {
        SummaryComparison::compare(&three_nodes(), PolicyHash::of(b"now"), lines, signed, |node| {
            node == drained
        })
    };
    for (signed, drained, expected) in [
        (vec![honest(1); 3], 0, [Agrees, Silent, Silent]),
        (vec![said(3, b"before", "payroll")], 0, [Silent, Silent, Behind]),
        (vec![honest(1), honest(2), lie()], 2, [Agrees, Agrees, Differs]),
        (vec![honest(1), honest(2), lie()], 3, [Agrees, Agrees, SetAside]),
        (vec![honest(1), lie()], 3, [Agrees, Silent, Differs]),
    ] {
        let readings = compare(labelled("desk"), &signed, drained);
        let verdicts: Vec<_> = readings.nodes().iter().map(|it| it.verdict).collect();
        assert_eq!(verdicts, expected);
        let is_stopped = expected == [Agrees, Silent, Differs];
        assert_eq!(readings.allow_approval(), !is_stopped);
        assert_eq!(readings.objection().is_some(), is_stopped);
    }
    // A party that cannot parse the policy compares only the details.
    for (lamports, verdict) in [(SOL, Agrees), (1, Differs)] {
        let signed = pay(place(1), lamports);
        let own = TransactionSummary::without_headlines(
            signed.intent(),
            &decoded(signed.intent(), &root(wallet_key())),
        );
        assert_eq!(compare(own, &[honest(1)], 0).nodes()[0].verdict, verdict);
    }
}

#[test]
fn a104_formatted_amounts_parse_back_with_alloy() {
    let document = parse(&ethereum(&token("USDC", 6)));
    proptest!(|(units: u64, shift in 0..64)| {
        let units = units >> shift;
        let words = format_amount(&document, Chain::Ethereum(1), Asset::Erc20(TOKEN), Amount::from_u64(units));
        let number = words.strip_suffix(" USDC").unwrap();
        let read = alloy_primitives::utils::parse_units(&number.replace(',', ""), 6).unwrap();
        prop_assert_eq!(read.to_string(), units.to_string());
        let mut groups = number.split('.').next().unwrap().split(',');
        prop_assert!((1..=3).contains(&groups.next().unwrap().len()));
        prop_assert!(groups.all(|group| group.len() == 3));
    });
}
