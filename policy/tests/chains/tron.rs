//! Tron's decoder against tronweb and wallet-core (`tests/vectors/tron`), and every refusal.

mod policies;

use std::sync::LazyLock;

use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Chain};
use quorate_policy::transaction::{Hash, RootKey, Scheme, Transaction, assemble, decode};
use quorate_policy::transaction_hash::transaction_hash;
use quorate_policy::{address, message};
use serde_json::Value;

use crate::chains::keys::Local;

const CHAIN: &str = "tron:nile";

static VECTORS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../../tests/vectors/tron/transactions.json")).unwrap()
});

fn chain() -> Chain {
    Chain::parse(CHAIN).unwrap()
}

fn keys() -> Local {
    Local::new(Scheme::Ecdsa, 7)
}

fn text(name: &str) -> &'static str {
    VECTORS[name].as_str().unwrap()
}

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().unwrap()).unwrap()
}

fn raw(name: &str) -> Vec<u8> {
    bytes(&VECTORS["accepted"][name]["raw"])
}

fn decoded(name: &str) -> Transaction {
    decode(chain(), &raw(name), &keys(), &[]).unwrap()
}

fn refusal(raw: &[u8]) -> String {
    decode(chain(), raw, &keys(), &[]).unwrap_err().to_string()
}

#[test]
fn signed_bytes_and_ids_equal_those_of_tronweb_and_wallet_core() {
    for group in ["accepted", "wallet_core"] {
        for (name, vector) in VECTORS[group].as_object().unwrap() {
            let public_key =
                bytes(vector.get("public_key").unwrap_or_else(|| &VECTORS["public_key"]));
            let key = RootKey { scheme: Scheme::Ecdsa, public_key };
            let (raw, signature) = (bytes(&vector["raw"]), bytes(&vector["signature"]));
            let tasks = decode(chain(), &raw, &key, &[]).unwrap().tasks;
            assert_eq!((tasks.len(), tasks[0].hash), (1, Hash::Sha256), "{name}");
            assert!(tasks[0].is_signed_by(&key, &signature), "{name}");
            let signed = assemble(chain(), &raw, &key, &[], &[signature]).unwrap();
            assert_eq!(signed, bytes(&vector["signed"]), "{name}");
            assert_eq!(transaction_hash(chain(), &signed).as_deref(), vector["id"].as_str());
        }
    }
}

#[test]
fn addresses_and_signed_texts_equal_those_of_tronweb() {
    let own = address::at(chain(), Scheme::Ecdsa, &bytes(&VECTORS["public_key"])).unwrap();
    assert_eq!(own.to_string(), text("address"));
    for wrong in [text("address").to_lowercase(), text("address").replace('k', "m")] {
        assert!(Address::parse(&wrong).unwrap_err().to_string().contains("Tron"));
    }
    let raw = message::from_text(chain().family(), VECTORS["message"]["text"].as_str().unwrap());
    let signature = keys().sign(&decode(chain(), &raw, &keys(), &[]).unwrap().tasks[0]);
    let signed = assemble(chain(), &raw, &keys(), &[], &[signature]).unwrap();
    assert_eq!(signed, bytes(&VECTORS["message"]["signed"]));
    let digest = message::from_text(chain().family(), &"aB".repeat(16));
    assert!(refusal(&digest).contains("may be the hash"));
}

#[test]
fn every_type_decodes_to_its_transfers() {
    for (name, expected, shown) in [
        ("trx", "transfer 2500000 native OWN TO", "transfer 2.5 TRX from OWN to TO"),
        ("memo", "transfer 2500000 native OWN TO", "memo: \"customer 4711\""),
        ("trc20", "trc20_transfer 250000000 trc20:TOKEN OWN TO", "250000000 base units"),
        ("trc20_prefixed", "trc20_transfer 250000000 trc20:TOKEN OWN TO", "to TO"),
        ("trc20_from", "trc20_transfer 7 trc20:TOKEN OTHER TO", "if it is TRC-721"),
        ("trc20_from_prefixed", "trc20_transfer 7 trc20:TOKEN OTHER TO", "from OTHER to TO"),
        ("approve", "trc20_approve 9 trc20:TOKEN OWN TO", "TO may take 9 base units"),
        ("call", "contract_call 3 native OWN TOKEN", "effect is unknown"),
        ("stake", "own_account 10000000 native OWN OWN", "stake 10 TRX of OWN for energy"),
        ("unstake", "own_account 0 native OWN OWN", "unstaking of 4 TRX staked for bandwidth"),
        ("cancel_unstaking", "own_account 0 native OWN OWN", "cancellation"),
        ("withdraw_unstaked", "own_account 0 native OWN OWN", "withdrawal of unstaked TRX"),
        ("claim_rewards", "own_account 0 native OWN OWN", "voting rewards"),
        ("vote", "stake 3000000 native OWN TO; stake 4000000 native OWN OTHER", "replace all"),
        ("delegate", "resource_delegation 5000000 native OWN TO", "without a lock"),
        (
            "delegate_default_lock",
            "resource_delegation 5000000 native OWN TO",
            "72 h), which also extends earlier locks",
        ),
        ("delegate_longest_lock", "resource_delegation 5000000 native OWN TO", "about 720 h"),
        ("undelegate", "own_account 0 native OWN OWN", "return of the energy of 5 TRX from TO"),
    ] {
        let names = [("address", "OWN"), ("to", "TO"), ("token", "TOKEN"), ("other", "OTHER")];
        let short = |all: String| names.iter().fold(all, |all, (it, to)| all.replace(text(it), to));
        let Transaction { transfers, rendering, .. } = decoded(name);
        let each = transfers.iter();
        let each = each.map(|t| format!("{} {} {} {} {}", t.kind, t.amount, t.asset, t.from, t.to));
        assert_eq!(short(each.collect::<Vec<_>>().join("; ")), expected, "{name}");
        assert!(short(rendering.join("\n")).contains(shown), "{name}: {rendering:?}");
    }
}

#[test]
fn the_fee_is_the_limit_plus_bandwidth_memo_and_new_account() {
    for (name, besides_bandwidth) in
        [("trx", 1_100_000), ("memo", 2_100_000), ("trc20", 30_000_000), ("stake", 0)]
    {
        let size = bytes(&VECTORS["accepted"][name]["signed"]).len() as u64 + 64;
        assert_eq!(decoded(name).fee_max, Amount::from_u64(size * 1_000 + besides_bandwidth));
    }
}

#[test]
fn unsupported_transactions_are_refused_by_name() {
    for (name, expected) in [
        ("other_owner", "not by the wallet's address"),
        ("permission_update", "AccountPermissionUpdateContract is never signed"),
        ("permission_id", "field Permission_id of Transaction.Contract is not supported"),
        ("trc10", "TransferAssetContract is not supported"),
        ("trc10_in_call", "field call_token_value of TriggerSmartContract is not supported"),
        ("old_staking", "FreezeBalanceContract is not supported"),
        ("negative_amount", "field amount of TransferContract is negative"),
        ("lock_too_long", "locked for 864001 blocks"),
        ("value_with_token", "also sends TRX"),
        ("dirty_address", "the arguments of transfer"),
        ("binary_memo", "field data of Transaction.raw must be a memo"),
    ] {
        let said = refusal(&bytes(&VECTORS["refused"][name]));
        assert!(said.contains(expected), "{name}: {said}");
    }
}

/// Builds a transfer from parts in hexadecimal: the fields of `Transaction.raw` before and after its
/// contract, the contract's type, and the fields of `TransferContract` after the recipient.
fn transfer(before: &str, contract_type: &str, amount: &str, after: &str) -> Vec<u8> {
    let field = |tag: &str, value: String| format!("{tag}{:02x}{value}", value.len() / 2);
    let owner = hex::encode(bitcoin::base58::decode_check(text("address")).unwrap());
    let value = field("0a", owner) + &field("12", format!("41{}", "ee".repeat(20))) + amount;
    let url = hex::encode("type.googleapis.com/protocol.TransferContract");
    let parameter = field("12", field("0a", url) + &field("12", value));
    let contract = field("5a", format!("{contract_type}{parameter}"));
    hex::decode(format!("{before}{contract}{after}")).unwrap()
}

#[test]
fn a100_only_canonical_protobuf_is_accepted() {
    const HEAD: &str = "0a021234220801020304050607084001";
    assert!(decode(chain(), &transfer(HEAD, "0801", "1801", ""), &keys(), &[]).is_ok());
    for (amount, expected) in [
        ("18011802", "field amount of TransferContract is repeated"),
        ("18012001", "field 4 of TransferContract is unknown"),
        ("188100", "field amount of TransferContract has an overlong varint"),
        ("18ffffffffffffffffff02", "field amount of TransferContract has an overlong varint"),
        ("980001", "a field tag of TransferContract has an overlong varint"),
        ("1800", "field amount of TransferContract is encoded with its default value"),
        ("1a0101", "field amount of TransferContract has the wrong wire type"),
        ("1881", "field amount of TransferContract is truncated"),
        ("", "field amount of TransferContract must be above zero"),
    ] {
        let said = refusal(&transfer(HEAD, "0801", amount, ""));
        assert!(said.starts_with(expected), "{amount}: {said}");
    }
    for (before, contract_type, after, expected) in [
        (HEAD, "0801", "5a020801", "field contract of Transaction.raw is repeated"),
        (HEAD, "0801", "4002", "field expiration of Transaction.raw is repeated"),
        (HEAD, "0801", "520161", "field data of Transaction.raw is out of order"),
        (HEAD, "0801", "620161", "field scripts of Transaction.raw is not supported"),
        (HEAD, "0801", "900100", "field fee_limit of Transaction.raw is encoded with its default"),
        (HEAD, "0801", "980101", "field 19 of Transaction.raw is unknown"),
        (HEAD, "0836", "", "type_url of the contract does not match"),
        (HEAD, "0863", "", "contract type 99 is unknown"),
        ("0a0112", "0801", "", "field ref_block_bytes of Transaction.raw must be 2 bytes"),
        ("0a021234", "0801", "", "field ref_block_hash of Transaction.raw is missing"),
    ] {
        let said = refusal(&transfer(before, contract_type, "1801", after));
        assert!(said.starts_with(expected), "{said}");
    }
    assert!(refusal(&vec![0; 32 * 1024 + 1]).contains("the maximum is 32768"));
}

/// Approvers sign the lines, and nodes of different builds compare them.
#[test]
fn summary_lines_are_pinned() {
    let mut names = Vec::from_iter(VECTORS["accepted"].as_object().unwrap().keys());
    names.sort();
    let lines: Vec<String> = names.into_iter().flat_map(|name| decoded(name).rendering).collect();
    let digest = alloy_primitives::keccak256(lines.join("\n"));
    assert_eq!(hex::encode(&digest[..8]), "422eaee55b81b47f", "{lines:#?}");
}
