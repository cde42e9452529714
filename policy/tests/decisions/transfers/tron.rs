//! Transfers on Tron, with transactions that tronweb built.

use quorate_policy::transaction::Scheme;
use serde_json::Value;

use super::vaults::{limited, with_vault};
use super::*;
use crate::chains::keys::Local;

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../../../tests/vectors/tron/transactions.json")).unwrap()
}

#[test]
fn the_transaction_id_is_the_conflict_key() {
    let vectors = vectors();
    let bytes = |name: &str, field| {
        hex::decode(vectors["accepted"][name][field].as_str().unwrap()).unwrap()
    };
    let wallet = "kinds = ['transfer', 'trc20_transfer']\nmax_fee = '50000000'";
    let mut party =
        Party::new(&policy_text("tron:nile", wallet, ANYWHERE), Local::new(Scheme::Ecdsa, 7));
    let to = Address::parse(vectors["to"].as_str().unwrap()).unwrap();
    let token = Asset::parse(&format!("trc20:{}", vectors["token"].as_str().unwrap())).unwrap();
    let trx = party.transfer(&payment(Asset::Native, 2_500_000, to), "1");
    let twin = party.transfer(&payment(Asset::Native, 2_500_000, to), "2");
    let tokens = party.transfer(&payment(token, 250_000_000, to), "3");
    let attempt = |party: &Party, transfer, name, key_of| {
        let key = bytes(key_of, "id").try_into().unwrap();
        party.attempt(bytes(name, "raw"), 0, vec![claim(transfer, key)])
    };
    party.approved(&attempt(&party, &tokens, "trc20", "trc20"), &[]);
    for signed in [
        attempt(&party, &trx, "no_timestamp", "trx"),
        attempt(&party, &trx, "memo", "memo"),
        attempt(&party, &tokens, "trc20_from", "trc20_from"),
        party.attempt(bytes("trx", "raw"), 0, Vec::new()),
    ] {
        party.assert_denied(&signed, Code::Undecodable, "invalid attempt");
    }
    let (id, raw) = (hex::encode(bytes("trx", "id")), hex::encode(bytes("trx", "raw")));
    let (key, words) = (format!("transaction:{id}:{raw}"), format!("transaction {id} (expires 20"));
    party.assert_retry_shows(&attempt(&party, &trx, "trx", "trx"), &key, &words);
    // Other bytes could show an earlier expiry.
    party.assert_misfit(&trx, &format!("transaction:{id}:{}", hex::encode(bytes("memo", "raw"))));
    party.reserve(&attempt(&party, &trx, "trx", "trx"));
    party.assert_denied(&attempt(&party, &twin, "trx", "trx"), Code::Conflict, "another payment");
    // The same bytes may be submitted again, for example after a signing attempt has failed.
    party.now_ms += 1;
    party.approved(&attempt(&party, &trx, "trx", "trx"), &[]);
}

#[test]
fn a_payment_to_a_vault_counts_only_its_fee_unless_it_has_a_memo() {
    let vectors = vectors();
    let bytes = |name: &str, field| {
        hex::decode(vectors["accepted"][name][field].as_str().unwrap()).unwrap()
    };
    let vault = Address::parse(vectors["to"].as_str().unwrap()).unwrap();
    let token = Asset::parse(&format!("trc20:{}", vectors["token"].as_str().unwrap())).unwrap();
    let wallet = "kinds = ['transfer', 'trc20_transfer']\nmax_fee = '50000000'";
    let text = policy_text("tron:nile", wallet, &limited(&[Asset::Native, token], 50_000_000));
    let party = Party::new(&with_vault(&text, vault), Local::new(Scheme::Ecdsa, 7));

    for (name, asset, amount) in [("trx", Asset::Native, 2_500_000), ("trc20", token, 250_000_000)]
    {
        let transfer = party.transfer(&payment(asset, amount, vault), "1");
        assert!(party.is_ready(&transfer, &[]));
        let claims = vec![claim(&transfer, bytes(name, "id").try_into().unwrap())];
        party.assert_counts_only_fee(&party.attempt(bytes(name, "raw"), 0, claims));
        party.assert_counts_only_fee(&party.raw_request(bytes(name, "raw")));
    }

    let with_memo = party.approved(&party.raw_request(bytes("memo", "raw")), &[]);
    assert_eq!(with_memo.debits()[0].destination, Some(vault));
}
