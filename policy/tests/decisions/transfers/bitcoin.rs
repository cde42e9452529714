//! Batched transfers on Bitcoin.

use ::bitcoin::ScriptBuf;
use quorate_policy::chain::{BitcoinAddress, BitcoinScript, Network};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::transaction::Scheme;

use super::*;
use crate::chains::keys::Local;
use crate::chains::psbt::{CHAIN, Case as Psbt, Output, script, unknown_party};

pub(super) fn keys() -> Local {
    Local::new(Scheme::Ecdsa, 7)
}

pub(super) fn text(rules: &str) -> String {
    let wallet = "kinds = ['transfer']\npath = 'm/3'\nchildren = 'm/3/0/*'\nmax_fee = '50000'";
    policy_text("bitcoin:regtest", wallet, rules)
}

fn party(rules: &str) -> Party {
    Party::new(&text(rules), keys())
}

pub(super) fn transfer(party: &Party, to: &ScriptBuf, satoshi: u64) -> SignedIntent {
    let to = BitcoinAddress::new(Network::Regtest, BitcoinScript::read(to).unwrap());
    let payment = payment(Asset::Native, satoshi, Address::Bitcoin(to));
    party.transfer(&TransferIntent { fee_cap: Some(1_000.into()), ..payment }, &satoshi.to_string())
}

pub(super) fn output(script: ScriptBuf, satoshi: u64) -> Output {
    Output { script, satoshi, hint: None }
}

pub(super) fn change(path: &[u32], satoshi: u64) -> Output {
    Output { script: script(&keys(), path), satoshi, hint: Some(path.to_vec()) }
}

/// Pays 40,000 and 30,000 satoshi, with a fee of 2,000.
pub(super) fn batch() -> Psbt {
    let outputs = vec![
        output(unknown_party(1), 40_000),
        output(unknown_party(2), 30_000),
        change(&[3, 1, 4], 28_000),
    ];
    Psbt { outputs, ..Psbt::new(Scheme::Ecdsa) }
}

pub(super) fn attempt(party: &Party, psbt: &Psbt, transfers: &[SignedIntent]) -> SignedIntent {
    let txid = psbt.previous(0).compute_txid().to_string();
    let key = ConflictKey::Outpoint { chain: CHAIN, txid, vout: 1 }.digest();
    party.attempt(psbt.maps(0).write(), 0, transfers.iter().map(|it| claim(it, key)).collect())
}

fn both(party: &Party) -> [SignedIntent; 2] {
    [transfer(party, &unknown_party(1), 40_000), transfer(party, &unknown_party(2), 30_000)]
}

#[test]
fn a_batch_has_one_output_for_each_transfer_and_nothing_else() {
    let party = party(ANYWHERE);
    let transfers = both(&party);
    assert_eq!(reserved_fee(&party.approved(&attempt(&party, &batch(), &transfers), &[])), 2_000);
    type Edit = fn(&mut Psbt);
    let edits: [(Edit, &str); 10] = [
        (|it| it.outputs.swap(0, 1), "transfer's amount"),
        (|it| it.outputs[1].script = unknown_party(3), "transfer's recipient"),
        (|it| it.outputs[2] = output(unknown_party(3), 28_000), "one payment for each"),
        (|it| it.outputs.push(change(&[3], 1_000)), "one for change"),
        (|it| it.outputs.push(output(ScriptBuf::new_op_return([1]), 0)), "memo or data"),
        (|it| it.outputs[2] = change(&[3, 1, 20], 28_000), "its change must"),
        (|it| it.outputs[2] = change(&[3, 0, 9], 28_000), "its change must"),
        (|it| it.lock_time = 900_000, "lock times"),
        (|it| it.inputs[0].sequence = 5, "lock times"),
        (|it| it.version = 3, "version 2"),
    ];
    for (edit, words) in edits {
        let mut psbt = batch();
        edit(&mut psbt);
        party.assert_denied(&attempt(&party, &psbt, &transfers), Code::Undecodable, words);
    }
    let mut costly = batch();
    costly.outputs[2].satoshi -= 1;
    party.assert_denied(&attempt(&party, &costly, &transfers), Code::FeeTooHigh, "fee cap");
    let unspent = transfers.iter().map(|it| claim(it, [1; 32])).collect();
    let unspent = party.attempt(batch().maps(0).write(), 0, unspent);
    party.assert_denied(&unspent, Code::Undecodable, "conflict key");
    party.assert_denied(&transfer(&party, &unknown_party(1), 293), Code::Undecodable, "dust");

    let cancellation = |outputs| attempt(&party, &Psbt { outputs, ..batch() }, &[]);
    party.approved(&cancellation(vec![change(&[3], 99_000)]), &[]);
    party.assert_denied(
        &cancellation(vec![output(unknown_party(1), 99_000)]),
        Code::Undecodable,
        "only",
    );
}

#[test]
fn rules_apply_to_each_transfer_and_windowed_limits_to_their_sum() {
    let limited = |window: u64| {
        party(&format!(
            "{ANYWHERE}limits = [{{ scope = 'tx', asset = 'native', max = '41000' }}, \
             {{ scope = 'wallet', window = '1d', asset = 'native', max = '{window}' }}]\n\
             [[rule]]\nid = 'large'\neffect = 'allow'\nrequire = [{{ group = 'risk', min = 1 }}]\n\
             match = {{ asset = 'native', amount_over = '35000' }}"
        ))
    };
    let party = limited(72_000);
    let signed = attempt(&party, &batch(), &both(&party));
    let approvals = both(&party).map(|it| party.vote(&it, "dave", Decision::Approve));
    assert_eq!(needs(&party.decide(&signed, &approvals[1..])), [Code::ApprovalsMissing]);
    assert_eq!(party.approved(&signed, &approvals[..1]).metered()[0].asked, 72_000.into());
    limited(71_999).assert_denied(&signed, Code::Limit, "0.00072 BTC");
}

#[test]
fn a_batch_does_not_evade_a_count_limit() {
    let party =
        party(&format!("{ANYWHERE}limits = [{{ scope = 'wallet', window = '1d', count = 1 }}]"));
    let transfers = both(&party);
    party.assert_denied(&attempt(&party, &batch(), &transfers), Code::Limit, "allows no batch");
    let outputs = vec![output(unknown_party(1), 40_000), change(&[3], 59_000)];
    party.approved(&attempt(&party, &Psbt { outputs, ..batch() }, &transfers[..1]), &[]);
}

#[test]
fn a_sweep_to_the_main_address_is_a_payment() {
    let mut party = party("[[rule]]\nid = 'own'\neffect = 'allow'\nmatch = { to = 'allowlist' }");
    party.selector = "hot/9";
    let main = script(&keys(), &[3]);
    let sweep = [transfer(&party, &main, 90_000)];
    let mut psbt = Psbt { outputs: vec![output(main, 90_000), change(&[3], 9_000)], ..batch() };
    party.assert_denied(&attempt(&party, &psbt, &sweep), Code::KindNotAllowed, "does not belong");
    psbt.inputs[0].path = vec![3, 0, 9];
    assert_eq!(party.approved(&attempt(&party, &psbt, &sweep), &[]).debits().len(), 1);
    psbt.outputs[1] = output(unknown_party(1), 9_000);
    party.assert_denied(&attempt(&party, &psbt, &sweep), Code::Undecodable, "transfer's amount");
}

#[test]
fn a_retry_shows_the_coin_of_its_batch() {
    let party = party(ANYWHERE);
    let (attempt, txid) =
        (attempt(&party, &batch(), &both(&party)), batch().previous(0).compute_txid());
    party.assert_retry_shows(&attempt, &format!("coin:{txid}:1"), &format!("output 1 of {txid}"));
}
