//! Transfers on an EVM chain, and the rules that do not depend on the chain.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{TxKind, U256, keccak256};
use ed25519_dalek::Signer as _;
use quorate_policy::address;
use quorate_policy::chain::Chain;
use quorate_policy::conflict::ConflictKey;
use quorate_policy::evaluate::entry::obligations;
use quorate_policy::gate::{Answer, SignedGateAnswer, question, signed_bytes};
use quorate_policy::message::from_text;
use quorate_policy::transaction::{self, Scheme};
use quorate_policy::transfers::initiator::authenticate;
use quorate_testkit::edit::EditText as _;

use super::*;
use crate::chains::keys::Local;
use crate::decisions::block_lists::list;
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, number, word};
use crate::decisions::quorums::time_key;
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};

const CHAIN: Chain = Chain::Ethereum(1);
const USDC: Asset = Asset::Erc20(TOKEN);
/// The default fee cap, in wei.
const CAP: u64 = 1_000_000_000_000_000;

pub(super) fn keys() -> Local {
    Local::new(Scheme::Ecdsa, 45)
}

pub(super) fn text(rules: &str) -> String {
    let wallet = "kinds = ['transfer', 'erc20_transfer', 'erc20_approve', 'message']\n\
                  children = 'm/1/*'\nmax_fee = '0.01 ETH'\nmax_replacement_fee = '0.001 ETH'";
    let asset =
        format!("[[asset]]\nchain = '{CHAIN}'\nasset = '{USDC}'\nname = 'USDC'\ndecimals = 6\n");
    policy_text("ethereum:1", wallet, &(asset + rules))
}

pub(super) fn party(rules: &str) -> Party {
    Party::new(&text(rules), keys())
}

pub(super) fn account(path: &[u32]) -> [u8; 20] {
    match address::at(CHAIN, Scheme::Ecdsa, &keys().public_key_at(path).unwrap()).unwrap() {
        Address::Ethereum(bytes) => bytes,
        other => panic!("{other}"),
    }
}

pub(super) fn nonce_key(nonce: u64) -> [u8; 32] {
    ConflictKey::Nonce { chain: CHAIN, account: at(account(&[])), nonce }.digest()
}

pub(super) fn usdc(amount: u64) -> TransferIntent {
    payment(USDC, amount, at(DESK))
}

pub(super) fn coins(to: [u8; 20], wei: u64, nonce: u64) -> TxEip1559 {
    TxEip1559 {
        chain_id: 1,
        nonce,
        gas_limit: 100_000,
        max_fee_per_gas: 1_000_000_000,
        to: TxKind::Call(to.into()),
        value: U256::from(wei),
        ..TxEip1559::default()
    }
}

pub(super) fn call(signature: &str, words: &[[u8; 32]], nonce: u64) -> TxEip1559 {
    let input = [&keccak256(signature)[..4], &words.concat()].concat().into();
    TxEip1559 { input, ..coins(TOKEN, 0, nonce) }
}

pub(super) fn tokens(amount: u64, nonce: u64) -> TxEip1559 {
    call("transfer(address,uint256)", &[word(DESK), number(amount)], nonce)
}

fn attempt(party: &Party, transfer: &SignedIntent, transaction: &TxEip1559) -> SignedIntent {
    let claims = vec![claim(transfer, nonce_key(transaction.nonce))];
    party.attempt(transaction.encoded_for_signing(), 0, claims)
}

#[test]
fn a_transfer_is_summarised_and_ready_but_never_signed() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(25_000_000), "1");
    assert!(party.is_ready(&transfer, &[]));
    let Summary { transaction, lines } = party.summary(&transfer);
    let network = lines.details()[0].split_once(" on ").unwrap().1;
    assert_eq!(
        lines.headlines(),
        [format!(
            "25 USDC to {}, not on the allow-list for this asset, on {network}, fee up to 0.001 ETH",
            at(DESK)
        )]
    );
    assert!(transaction.tasks.is_empty() && transaction.conflicts.is_empty());
    let raw = &transfer.intent().raw_tx;
    assert_eq!(
        transaction::decode(CHAIN, raw, &keys(), &[]).unwrap().transfers,
        transaction.transfers
    );
    assert!(transaction::assemble(CHAIN, raw, &keys(), &[], &[]).is_err());
    let twin = party.transfer(&usdc(25_000_000), "2");
    assert_ne!(transfer.intent().raw_digest(), twin.intent().raw_digest());
}

#[test]
fn a_transfer_and_its_attempt_wait_for_the_delay_from_approval() {
    let conditions =
        "require = [{ group = 'risk', min = 1 }]\ndelay = '1h'\ndelay_from = 'approval'";
    let text = text(&format!("{ANYWHERE}{conditions}")).edit("schema = 1", "schema = 3");
    let mut party = Party::new(&text, keys());
    let transfer = party.transfer(&usdc(5), "1");
    let attempt = attempt(&party, &transfer, &tokens(5, 0));
    let approvals = [party.vote(&transfer, "dave", Decision::Approve)];
    party.first_seen.insert(transfer.digest(), NOW - 5 * HOUR);

    party.first_seen.insert(time_key(&approvals[0]), NOW - HOUR + 1);
    for request in [&transfer, &attempt] {
        assert_eq!(needs(&party.decide(request, &approvals)), [Code::Delay]);
    }

    party.now_ms += 1;
    assert!(party.is_ready(&transfer, &approvals));
    assert!(is_approved(&party.decide(&attempt, &approvals)));
}

#[test]
fn an_invalid_transfer_is_denied() {
    let party = party(ANYWHERE);
    let stated = |text: &str| TransferIntent { stated_amount: text.to_owned(), ..usdc(25_000_000) };
    assert!(party.is_ready(&party.transfer(&stated("25 usdc"), "1"), &[]));
    for (payment, words) in [
        (stated("2.5 USDC"), "does not match"),
        (stated("0.000000000025 ETH"), "does not match"),
        (TransferIntent { memo: "7".to_owned(), ..usdc(1) }, "cannot have a memo"),
        (payment(USDC, 1, place(1)), "not an address on"),
        (payment(USDC, 1, at(account(&[]))), "is the sending address"),
        (payment(Asset::SplMint([1; 32]), 1, at(DESK)), "does not exist on"),
        (usdc(0), "above zero"),
    ] {
        party.assert_denied(&party.transfer(&payment, "1"), Code::Undecodable, words);
    }
    let costly = TransferIntent { fee_cap: Some((11 * CAP).into()), ..usdc(1) };
    party.assert_denied(&party.transfer(&costly, "1"), Code::FeeTooHigh, "pays at most");
    let polygon =
        policy_text("ethereum:137", "kinds = ['erc20_transfer']\nmax_fee = '1'", ANYWHERE);
    let polygon = Party::new(&polygon, keys());
    let coin = Asset::parse("erc20:0x0000000000000000000000000000000000001010").unwrap();
    let coin = polygon.transfer(&payment(coin, 1, at(DESK)), "1");
    polygon.assert_denied(&coin, Code::Undecodable, "is the chain's coin");
    let without = Party::new(&document(ANYWHERE), root(wallet_key()));
    let transfer = intent_of(payment(Asset::Native, 1, place(1)).encode(), "svc:payout");
    without.assert_denied(&submit(transfer), Code::NoRule, "has no relayer");
}

#[test]
fn an_attempt_signs_its_transaction_and_reserves_the_fee_cap() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(7), "1");
    let (signed, raw) =
        (attempt(&party, &transfer, &tokens(7, 3)), tokens(7, 3).encoded_for_signing());
    let approved = party.approved(&signed, &[]);
    assert_eq!(approved.tasks()[0].message, raw);
    assert_eq!(reserved_fee(&approved), CAP);
    assert!(!obligations(&approved).unwrap().is_strict);
    let signature = [[vec![1; 64], vec![0]].concat()];
    assert_eq!(
        approved.assemble(&keys(), &signature),
        transaction::assemble(CHAIN, &raw, &keys(), &[], &signature)
    );
    // The released function has no way to report the obligations.
    assert!(!is_approved(&Case::new(&party.policy).decide_with(&keys(), &signed, &[])));
    let coin = party.transfer(&payment(Asset::Native, 7, at(DESK)), "2");
    party.approved(
        &attempt(&party, &coin, &TxEip1559 { gas_limit: 21_000, ..coins(DESK, 7, 3) }),
        &[],
    );
}

#[test]
fn an_attempt_that_differs_from_its_transfer_is_denied() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(7), "1");
    let good = || tokens(7, 3);
    let mut listed = good();
    listed.access_list.0.push(Default::default());
    let from = [word(account(&[])), word(DESK), number(7)];
    for (transaction, words) in [
        (tokens(8, 3), "transfer's amount"),
        (call("transfer(address,uint256)", &[word(OTHER), number(7)], 3), "transfer's recipient"),
        (TxEip1559 { to: TxKind::Call(OTHER.into()), ..good() }, "transfer's asset"),
        (coins(DESK, 7, 3), "transfer's asset"),
        (call("approve(address,uint256)", &[word(DESK), number(7)], 3), "transfer's asset"),
        (call("transferFrom(address,address,uint256)", &from, 3), "plain coin payment"),
        (TxEip1559 { input: [&good().input[..], &[0]].concat().into(), ..good() }, "data suffix"),
        (TxEip1559 { value: U256::from(1), ..good() }, "set the value to 0"),
        (TxEip1559 { chain_id: 5, ..good() }, "chain id"),
        (TxEip1559 { gas_limit: 64_999, ..good() }, "at least 65000"),
        (listed, "access list"),
    ] {
        party.assert_denied(&attempt(&party, &transfer, &transaction), Code::Undecodable, words);
    }
    let priced = |wei| attempt(&party, &transfer, &TxEip1559 { max_fee_per_gas: wei, ..good() });
    party.approved(&priced(10_000_000_000), &[]);
    party.assert_denied(&priced(10_000_000_001), Code::FeeTooHigh, "fee cap");

    let raw = || good().encoded_for_signing();
    let valid = attempt(&party, &transfer, &good());
    // The key that ledgers use for the round is the same for every nonce.
    let synthetic = party.approved(&valid, &[]).conflicts()[0].digest();
    let one = |key| vec![claim(&transfer, key)];
    let edited = |edit: fn(&mut Intent)| {
        let mut intent = valid.intent().clone();
        edit(&mut intent);
        submit(intent)
    };
    for (signed, words) in [
        (party.attempt(raw(), 0, one(nonce_key(4))), "conflict key"),
        (party.attempt(raw(), 0, one(synthetic)), "conflict key"),
        (party.attempt(raw(), 1, one(nonce_key(3))), "below 1"),
        (party.attempt(raw(), 0, [one(nonce_key(3)), one(nonce_key(3))].concat()), "idempotency"),
        (party.attempt(from_text(CHAIN.family(), "hi"), 0, Vec::new()), "hold a transaction"),
        (edited(|it| it.expires_ms += 24 * HOUR), "expire later"),
        (edited(|it| it.wallet = "hot/1".to_owned()), "wallet, key and chain"),
    ] {
        party.assert_denied(&signed, Code::Undecodable, words);
    }
}

#[test]
fn only_the_relayer_initiates_attempts_and_it_initiates_nothing_else() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(7), "1");
    let valid = attempt(&party, &transfer, &tokens(7, 3));
    assert!(authenticate(party.policy.document(), &valid));
    let forged = SignedIntent::sign(transfer.intent().clone(), &initiator_key(RELAYER)).unwrap();
    let own = submit(party.intent(usdc(7).encode(), RELAYER, "1"));
    for signed in [
        submit(Intent { initiator: "svc:payout".to_owned(), ..valid.intent().clone() }),
        submit(Intent { initiator: "svc:observer-1".to_owned(), ..valid.intent().clone() }),
        submit(party.intent(tokens(7, 3).encoded_for_signing(), RELAYER, "1")),
        attempt(&party, &forged, &tokens(7, 3)),
        attempt(&party, &own, &tokens(7, 3)),
        own,
    ] {
        assert!(!authenticate(party.policy.document(), &signed));
        party.assert_denied(&signed, Code::Initiator, "");
    }
}

#[test]
fn an_attempt_needs_the_approvals_and_the_delay_of_its_transfer() {
    let mut party = party(
        "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = { initiator = 'svc:payout' }\n\
         require = [{ group = 'treasury', min = 1 }]\ndelay = '1h'\nexpires = '2h'\n\
         acknowledgements = 'strict'",
    );
    let (transfer, other) = (party.transfer(&usdc(7), "1"), party.transfer(&usdc(7), "2"));
    let signed = attempt(&party, &transfer, &tokens(7, 3));
    let vote = |signed, name, decision| [party.vote(signed, name, decision)];
    let approval = vote(&transfer, "bob", Decision::Approve);
    let misplaced = [&other, &signed].map(|it| vote(it, "bob", Decision::Approve)).concat();
    let rejections = [&transfer, &signed].map(|it| vote(it, "dave", Decision::Reject));
    assert_eq!(needs(&party.decide(&signed, &approval)), [Code::Delay]);
    party.first_seen.insert(transfer.digest(), NOW - HOUR);
    assert_eq!(needs(&party.decide(&signed, &misplaced)), [Code::ApprovalsMissing]);
    assert!(!party.is_ready(&transfer, &[]) && party.is_ready(&transfer, &approval));
    assert!(obligations(&party.approved(&signed, &approval)).unwrap().is_strict);
    for rejection in rejections {
        let statements = [approval.clone(), rejection].concat();
        assert_eq!(denied(&party.decide(&signed, &statements)), [Code::Rejected]);
    }
    party.first_seen.insert(transfer.digest(), NOW - 2 * HOUR);
    assert_eq!(denied(&party.decide(&signed, &approval)), [Code::Expired]);
}

#[test]
fn the_risk_gate_and_block_lists_apply_to_the_transfer_of_an_attempt() {
    let gate = format!(
        "{ANYWHERE}[gate]\nid = 'risk-1'\nkey = '{}'\nask = [{{ group = 'risk', min = 1 }}]\n\
         timeout = '5s'\nsilence = 'refuse'\n",
        hex::encode(public("risk-1", "key"))
    );
    let mut party = party(&gate);
    let transfer = party.transfer(&usdc(7), "1");
    let signed = attempt(&party, &transfer, &tokens(7, 3));
    let question = question(transfer.intent(), &party.summary(&transfer).transaction);
    let decide = |answer| {
        let signature = key("risk-1", "key").sign(&signed_bytes(answer, question.as_bytes()));
        let gate = party.policy.document().gate().unwrap();
        let said = SignedGateAnswer::new(answer, "", signature.to_bytes())
            .statement(gate, transfer.intent());
        party.decide(&signed, &[said.unwrap()])
    };
    assert!(is_approved(&decide(Answer::Go)));
    assert_eq!(needs(&decide(Answer::Ask))[0], Code::ApprovalsMissing);
    assert_eq!(denied(&decide(Answer::Refuse)), [Code::DeniedByRule]);
    assert_eq!(needs(&party.decide(&signed, &[])), [Code::Delay]);

    let open = book(&(text(ANYWHERE) + &guardian(SIEM)));
    for blocked in [DESK, TOKEN] {
        party.policy = policy(&restrict(&open, &list(&[at(blocked)]))).clone();
        party.assert_denied(&transfer, Code::DeniedByRule, "sanctions");
        party.assert_denied(&signed, Code::DeniedByRule, "sanctions");
    }
    let own = account(&[]);
    party.policy = policy(&restrict(&open, &list(&[at(own)]))).clone();
    let cancellation = party.attempt(coins(own, 0, 3).encoded_for_signing(), 0, Vec::new());
    party.assert_denied(&cancellation, Code::DeniedByRule, "sanctions");
}

#[test]
fn a_nonce_serves_one_round_and_its_cancellation() {
    let mut party = party(ANYWHERE);
    let (first, second) = (party.transfer(&usdc(7), "1"), party.transfer(&usdc(7), "2"));
    let raw = |party: &Party, nonce| {
        submit(party.intent(tokens(7, nonce).encoded_for_signing(), "svc:payout", "raw"))
    };
    party.reserve(&attempt(&party, &first, &tokens(7, 3)));
    let bump = TxEip1559 { max_fee_per_gas: 2_000_000_000, ..tokens(7, 3) };
    party.reserve(&attempt(&party, &first, &bump));
    party.assert_denied(&attempt(&party, &second, &tokens(7, 3)), Code::Conflict, "nonce 3");
    party.assert_denied(&raw(&party, 3), Code::Conflict, "nonce 3");
    party.reserve(&raw(&party, 4));
    party.assert_denied(&attempt(&party, &second, &tokens(7, 4)), Code::Conflict, "nonce 4");

    let cancel = |party: &Party, transaction: TxEip1559| {
        party.attempt(transaction.encoded_for_signing(), 0, Vec::new())
    };
    let own = account(&[]);
    for transaction in [coins(own, 1, 3), coins(DESK, 0, 3), tokens(0, 3)] {
        party.assert_denied(&cancel(&party, transaction), Code::Undecodable, "nothing to itself");
    }
    let costly = TxEip1559 { max_fee_per_gas: 101_000_000_000, ..coins(own, 0, 3) };
    party.assert_denied(&cancel(&party, costly), Code::FeeTooHigh, "pays at most");
    party.reserve(&cancel(&party, coins(own, 0, 3)));
    // Deposit addresses share the wallet's limit.
    party.selector = "hot/7";
    party.reserve(&cancel(&party, coins(account(&[1, 7]), 0, 0)));
    party.selector = "hot";
    let third = cancel(&party, coins(own, 0, 5));
    party.assert_denied(&third, Code::Limit, "limit on cancellations");
    let without = text(ANYWHERE).edit("cancellations =", "# ");
    Party::new(&without, keys()).assert_denied(&third, Code::NoRule, "may not cancel");
    self::party("[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {}").assert_denied(
        &third,
        Code::DeniedByRule,
        "",
    );
}

#[test]
fn a_sweep_counts_only_its_fee_and_a_top_up_counts_in_full() {
    let mut party = party("[[rule]]\nid = 'own'\neffect = 'allow'\nmatch = { to = 'allowlist' }");
    for (selector, from, to, debits) in
        [("hot/7", &[1, 7][..], &[][..], 1), ("hot/to/7", &[], &[1, 7], 2)]
    {
        party.selector = selector;
        let transfer = party.transfer(&payment(Asset::Native, 9, at(account(to))), "1");
        assert!(party.is_ready(&transfer, &[]));
        let key = ConflictKey::Nonce { chain: CHAIN, account: at(account(from)), nonce: 0 };
        let raw = coins(account(to), 9, 0).encoded_for_signing();
        let approved =
            party.approved(&party.attempt(raw, 0, vec![claim(&transfer, key.digest())]), &[]);
        assert_eq!((approved.debits().len(), approved.path()), (debits, from));
        let details = party.summary(&transfer).lines.details().join("\n");
        assert_eq!(details.contains("exempt from limits"), debits == 1, "{details}");
    }
    let elsewhere = party.transfer(&usdc(9), "2");
    party.assert_denied(&elsewhere, Code::KindNotAllowed, "deposit address 7");
    party.assert_denied(&attempt(&party, &elsewhere, &tokens(9, 0)), Code::NoRule, "by svc:payout");
}

#[test]
fn a_top_up_machine_sends_only_gas_to_deposit_addresses_within_its_limit() {
    let limit = format!("limits = [{{ scope = 'tx', asset = 'native', max = '{}' }}]", CAP + 9);
    let text = text(&format!("{ANYWHERE}{limit}"));
    let text = text.edit("id = \"svc:payout\"\n", "id = \"svc:payout\"\ntop_ups_only = true\n");
    let mut party = Party { selector: "hot/to/7", ..Party::new(&text, keys()) };
    let child = account(&[1, 7]);
    let gas = |party: &Party, wei| party.transfer(&payment(Asset::Native, wei, at(child)), "1");
    party.approved(&attempt(&party, &gas(&party, 9), &coins(child, 9, 0)), &[]);
    party.assert_denied(&gas(&party, 10), Code::Limit, "");
    party.assert_denied(&attempt(&party, &gas(&party, 10), &coins(child, 10, 0)), Code::Limit, "");
    let elsewhere = party.transfer(&payment(Asset::Native, 9, at(DESK)), "1");
    party.assert_denied(&elsewhere, Code::KindNotAllowed, "deposit address 7");

    // No limit would count the amount of the same top-up in a raw request.
    let raw = party.intent(coins(child, 10, 0).encoded_for_signing(), "svc:payout", "1");
    let mut refused = vec![submit(raw), party.transfer(&payment(USDC, 1, at(child)), "1")];
    for selector in ["hot", "hot/8/to/7"] {
        party.selector = selector;
        refused.push(gas(&party, 9));
    }
    for signed in refused {
        party.assert_denied(&signed, Code::Initiator, "top_ups_only");
    }
}
