//! Payments to the entries of address lists, and the labels that nodes sign for them.

use ed25519_dalek::Signer as _;
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::intent::SignedIntent;
use quorate_policy::labels::Labels;
use quorate_policy::reading::{NodeSummary, SignedNodeSummary, TransactionSummary};
use quorate_policy::solana::build::{Instruction, TokenTransfer};
use quorate_policy::solana::{TokenProgram, associated_token_account};
use quorate_policy::statement::SignedStatement;
use quorate_policy::tally::SummaryComparison;
use quorate_policy::tally::Verdict::{Agrees, Behind};
use quorate_testkit::edit::EditText as _;

use super::*;
use crate::decisions::readings::decoded;
use crate::decisions::restrictions::{SIEM, guardian, restriction};

const APPROVAL: &str = "require = [{ group = \"treasury\", min = 1 }]\n";
const ANYWHERE: &str = "[[rule]]\nid = \"any\"\neffect = \"allow\"\nmatch = {}\n";

fn decide(
    book: &RecordSet,
    intent: &SignedIntent,
    votes: &[SignedStatement],
    now_ms: u64,
) -> Verdict {
    Case { now_ms, ..Case::new(book.in_force(&at(now_ms)).unwrap()) }.decide(intent, votes)
}

fn with(transfers: &[(Address, u64)], extra: Instruction) -> SignedIntent {
    submit(intent_of(message(transfers, &[extra], 3), "svc:payout"))
}

fn tokens_to(owner: Address, program: TokenProgram) -> SignedIntent {
    let to = associated_token_account(&owner, &place(9), program).unwrap();
    let authority = Address::from_bytes(wallet_key());
    let accounts = TokenTransfer { from: place(8), mint: place(9), to, authority, decimals: 6 };
    with(&[], Instruction::token_transfer(&accounts, 5))
}

#[test]
fn a_rule_allows_only_entries_in_force() {
    let (open, payment) = (book(&text(RULE)), pay(place(1), SOL));
    let unlisted = decide(&open, &payment, &[], NOW);
    assert!(sentences(&unlisted)[0].contains("would match if its address list had"));
    let listed = add(&open, vec![entry(place(1))], NOW);
    assert_eq!(denied(&decide(&listed, &payment, &[], DUE - 1)), [Code::AddressCoolingOff]);
    assert!(is_approved(&decide(&listed, &payment, &[], DUE)));
    assert_eq!(denied(&decide(&listed, &pay(place(2), SOL), &[], DUE)), [Code::NoRule]);
    let other_asset = tokens_to(place(1), TokenProgram::Token);
    assert_eq!(denied(&decide(&listed, &other_asset, &[], DUE)), [Code::NoRule]);
    let removed = remove(&listed, &entry(place(1)), DUE);
    assert_eq!(denied(&decide(&removed, &payment, &[], DUE)), [Code::NoRule]);
    let restored = add(&removed, vec![entry(place(1))], DUE);
    assert!(is_approved(&decide(&restored, &payment, &[], DUE + 2 * HOUR)));
}

#[test]
fn an_entry_counts_only_in_its_own_list() {
    let rules = list().edit("vendors", "second") + &RULE.edit("vendors", "second");
    let listed = add(&book(&text(&rules)), vec![entry(place(1))], NOW);
    assert_eq!(denied(&decide(&listed, &pay(place(1), SOL), &[], DUE)), [Code::NoRule]);
}

#[test]
fn a_memo_must_match_exactly() {
    let tagged = entry_for(place(1), Some("4711"), &[Asset::Native], "exchange");
    let listed = add(&book(&text(RULE)), vec![tagged, entry(place(2))], NOW);
    let passes = |to, memo: Option<&str>| {
        let intent =
            memo.map_or_else(|| pay(to, SOL), |it| with(&[(to, SOL)], Instruction::memo(it)));
        is_approved(&decide(&listed, &intent, &[], DUE))
    };
    assert!(passes(place(1), Some("4711")) && passes(place(2), None));
    assert!(!passes(place(1), Some("4712")) && !passes(place(1), None));
    assert!(!passes(place(2), Some("4711")));
}

#[test]
fn an_entry_covers_its_token_accounts_also_after_a_restart() {
    let owner = entry_for(place(1), None, &[MINT], "vendor");
    let listed = restarted(&add(&book(&text(RULE)), vec![numbered(1), owner], NOW));
    for program in [TokenProgram::Token, TokenProgram::Token2022] {
        assert!(is_approved(&decide(&listed, &tokens_to(place(1), program), &[], DUE)));
        assert!(!is_approved(&decide(&listed, &tokens_to(place(2), program), &[], DUE)));
    }
}

#[test]
fn conditions_apply_to_every_entry_that_the_list_ever_had() {
    let one = text(&format!("{RULE}{APPROVAL}{ANYWHERE}"));
    let vendor = entry_for(place(1), None, &[Asset::Native, MINT], "vendor");
    let listed = add(&book(&one), vec![vendor.clone()], NOW);
    let wrapped = Address::parse(&spl_generic_token::token::native_mint::ID.to_string()).unwrap();
    let wrapped = associated_token_account(&place(1), &wrapped, TokenProgram::Token).unwrap();
    let narrowed = with_version(&listed, &edited(&one, ("\"solana:devnet\", ", "")), DUE);
    assert_eq!(states(&narrowed, at(DUE)), [EntryState::Inactive]);
    for book in [&listed, &remove(&listed, &vendor, DUE), &narrowed] {
        for payment in [
            pay(place(1), SOL),
            pay(wrapped, SOL),
            tokens_to(place(1), TokenProgram::Token),
            with(&[(place(1), SOL)], Instruction::memo("other")),
        ] {
            assert_eq!(needs(&decide(book, &payment, &[], DUE)), [Code::ApprovalsMissing]);
        }
        assert!(is_approved(&decide(book, &pay(place(2), SOL), &[], DUE)));
    }
}

#[test]
fn entries_count_only_for_the_assets_that_the_list_names_now() {
    let one = text(RULE);
    let vendor = entry_for(place(1), None, &[Asset::Native, MINT], "vendor");
    let listed = add(&book(&one), vec![vendor], NOW);
    let narrowed = with_version(&listed, &edited(&one, ("\"native\", ", "")), DUE);
    assert_eq!(denied(&decide(&narrowed, &pay(place(1), SOL), &[], DUE)), [Code::NoRule]);
    assert!(is_approved(&decide(&narrowed, &tokens_to(place(1), TokenProgram::Token), &[], DUE)));
}

#[test]
fn a_list_rule_with_the_id_of_a_restriction_does_not_disable_it() {
    let deny = restriction(&format!("deny = {{ to = \"{}\" }}", place(2)), SIEM);
    let id: String = RecordId::of_text(&deny.document).to_string().chars().take(16).collect();
    let rule = RULE.edit_first("vendors", &format!("restriction:{id}"));
    let listed = add(&book(&text(&(rule + &guardian(SIEM)))), vec![entry(place(1))], NOW);
    let restricted = listed.with_restriction(&deny, at(NOW)).unwrap();
    assert!(is_approved(&decide(&restricted, &pay(place(1), SOL), &[], DUE)));
}

fn lines(book: &RecordSet, intent: &SignedIntent) -> TransactionSummary {
    let transaction = decoded(intent.intent(), &root(wallet_key()));
    TransactionSummary::new(policy(book).document(), intent.intent(), &transaction)
}

#[test]
fn an_approval_of_the_headlines_survives_changes_of_the_address_book() {
    let (open, payment) = (book(&text(&format!("{RULE}{APPROVAL}"))), pay(place(1), SOL));
    let shown = lines(&open, &payment);
    assert_eq!(shown.headlines(), [format!("1 SOL to {}", place(1))]);
    let vote = sign(&Statement::Approval(Approval::new(
        common("carol", "laptop", DUE),
        payment.intent(),
        *policy(&open).hash().as_bytes(),
        Decision::Approve,
        shown.all().to_vec(),
    )));
    let changed = remove(&add(&open, vec![entry(place(1)), numbered(2)], NOW), &numbered(2), NOW);
    assert!(is_approved(&decide(&changed, &payment, &[vote], DUE)));
}

#[test]
fn a_label_is_shown_if_a_threshold_signs_it_and_a_node_without_it_is_behind() {
    let node = |index: u16| NodeEntry {
        index,
        identity: public("node", &index.to_string()),
        exchange: [0; 32],
    };
    let nodes = ClusterFile { nodes: (1..=3).map(node).collect(), ..cluster() };
    let (open, payment) = (book(&text(RULE)), tokens_to(place(1), TokenProgram::Token));
    let listed = add(&open, vec![entry_for(place(1), None, &[MINT], "招商银行")], NOW);
    let (hash, transaction) =
        (*policy(&open).hash(), decoded(payment.intent(), &root(wallet_key())));
    let compare = |books: [&RecordSet; 3], now_ms| {
        let sign = |(index, book): (u16, &RecordSet)| {
            let reading = NodeSummary::new(index, payment.intent(), hash, lines(book, &payment));
            let transaction = (Chain::SolanaDevnet, &transaction);
            let reading = reading.with_labels(policy(book).document(), transaction, &at(now_ms));
            let signature = key("node", &index.to_string()).sign(&reading.digest()).to_bytes();
            SignedNodeSummary::verify(&nodes, &payment.digest(), &reading.render(), &signature)
                .unwrap()
        };
        let signed: Vec<SignedNodeSummary> = (1..).zip(books).map(sign).collect();
        SummaryComparison::compare(&nodes, hash, lines(&open, &payment), &signed, |_| false)
    };
    let verdicts =
        |all: &SummaryComparison| Vec::from_iter(all.nodes().iter().map(|it| it.verdict));
    let most = compare([&listed, &open, &listed], DUE);
    assert_eq!((verdicts(&most), most.allow_approval()), (vec![Agrees, Behind, Agrees], true));
    let to = transaction.transfers[0].to;
    let label =
        format!("token account {to} of {} is in address list vendors as \"招商银行\"", place(1));
    assert!(most.summary().ends_with(&label), "{}", most.summary());
    for few in [compare([&listed, &open, &open], DUE), compare([&listed; 3], DUE - 1)] {
        assert_eq!((verdicts(&few), few.labels()), (vec![Agrees; 3], &[][..]));
    }
    let labels = Labels::new(policy(&listed).document()).with_address_book(DUE);
    assert_eq!(labels.of(Chain::SolanaDevnet, MINT, to), Some("招商银行"));
}

#[test]
fn a_budget_exempts_only_entries_in_force() {
    let budget = "[[budget]]\nid = \"unlisted\"\nmatch = { except_to = { list = \"vendors\" } }\neach = \"0 SOL\"\n";
    let open = book(&text(&format!("{ANYWHERE}{budget}")).edit("schema = 1", "schema = 3"));
    let listed = add(&open, vec![entry(place(1))], NOW);
    let payment = pay(place(1), SOL);
    assert_eq!(denied(&decide(&listed, &payment, &[], DUE - 1)), [Code::Limit]);
    assert!(is_approved(&decide(&listed, &payment, &[], DUE)));

    let with_memo = with(&[(place(1), SOL)], Instruction::memo("forward it"));
    for other in [pay(place(2), SOL), with_memo] {
        assert_eq!(denied(&decide(&listed, &other, &[], DUE)), [Code::Limit]);
    }
    let removed = remove(&listed, &entry(place(1)), DUE);
    assert_eq!(denied(&decide(&removed, &payment, &[], DUE)), [Code::Limit]);
}
