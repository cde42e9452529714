//! The effects of typed data: permits and Safe transactions.

use std::assert_matches;

use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Kind};
use quorate_policy::message::MessageRefusal;
use serde_json::{Value, json};

use quorate_policy::ethereum;
use quorate_policy::ethereum::accounts::AccountError;
use quorate_policy::transaction::DecodeError;

use super::{TOKEN, read, refused, vectors};

/// Kind, asset, recipient, amount.
type Moved = (Kind, Asset, String, Amount);

fn effect(name: &str) -> (Vec<Moved>, Vec<String>) {
    let vectors = vectors();
    let case = &vectors["typed"][name];
    let chain = case["chain_id"].as_u64().unwrap();
    let decoded = read(chain, case["data"].to_string().as_bytes()).unwrap();
    let each = decoded.transfers.iter();
    let moved = each.map(|one| (one.kind, one.asset, one.to.to_string(), one.amount));
    (moved.collect(), decoded.rendering)
}

#[test]
fn a102_the_effect_of_typed_data_is_counted() {
    let token = Asset::parse(&format!("erc20:{TOKEN}")).unwrap();
    let dai = Asset::parse("erc20:0x6B175474E89094C44Da98b954EedeAC495271d0F").unwrap();
    let spender = Address::Ethereum([0xde; 20]).to_string();
    let leave = |asset, amount| (Kind::Erc20Approve, asset, spender.clone(), amount);
    let (some, all) = (Amount::from_u64(600), Amount::MAX);
    let other = Asset::Erc20([0x70; 20]);
    for (name, expected) in [
        ("permit", vec![leave(token, some)]),
        ("dai", vec![leave(dai, all)]),
        ("permit2_single", vec![leave(token, all)]),
        ("permit2_batch", vec![leave(token, some), leave(other, Amount::from_u64(7))]),
        ("permit2_transfer", vec![leave(token, some)]),
        ("permit2_witness", vec![leave(token, some)]),
        ("authorization", vec![(Kind::Erc20Transfer, token, spender.clone(), some)]),
        (
            "safe",
            vec![(
                Kind::Transfer,
                Asset::Native,
                "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed".to_owned(),
                Amount::parse("1000000000000000000").unwrap(),
            )],
        ),
        (
            "safe_batch",
            vec![
                (Kind::Transfer, Asset::Native, spender.clone(), Amount::from_u64(5)),
                (Kind::Erc20Transfer, token, spender.clone(), some),
            ],
        ),
        (
            "mail",
            vec![(
                Kind::TypedData,
                Asset::Native,
                "0xCcCCccccCCCCcCCCCCCcCcCccCcCCCcCcccccccC".to_owned(),
                Amount::ZERO,
            )],
        ),
    ] {
        assert_eq!(effect(name).0, expected, "{name}");
    }
    let (_, lines) = effect("permit");
    assert_eq!(
        lines[0],
        format!(
            "permit: {spender} may take 600 base units of token {TOKEN} from 0xCD2a3d9F938E13CD947Ec05AbC7FE734Df8DD826 at any time after; it can be used until 2027-01-01T00:00:00Z, and counts as spent"
        )
    );
    let (_, lines) = effect("permit2_witness");
    assert!(lines.iter().any(|line| line == "field witness.least: 3"), "{lines:#?}");
}

/// The spender chooses the name and contents of a witness.
#[test]
fn a102_a_witness_cannot_pose_as_the_permitted_amount() {
    let mut data = vectors()["typed"]["permit2_witness"]["data"].clone();
    data["types"]["PermitWitnessTransferFrom"][4]["name"] = json!("details");
    data["types"]["Order"] =
        json!([{"name": "token", "type": "address"}, {"name": "amount", "type": "uint256"}]);
    let message = data["message"].as_object_mut().unwrap();
    message.remove("witness");
    let cheap = json!({"token": Address::Ethereum([0x70; 20]).to_string(), "amount": "0"});
    message.insert("details".to_owned(), cheap);
    let decoded = read(1, data.to_string().as_bytes()).unwrap();
    let [transfer] = decoded.transfers.as_slice() else {
        panic!("one token");
    };
    assert_eq!(transfer.asset.to_string(), format!("erc20:{TOKEN}"));
    assert_eq!(transfer.amount, Amount::from_u64(600));
}

/// `DOMAIN_SEPARATOR()` of Permit2 on Ethereum, which holds its address.
#[test]
fn the_permit2_address_matches_its_domain_separator() {
    let vectors = vectors();
    let data = vectors["typed"]["permit2_single"]["data"].to_string();
    let decoded = read(1, data.as_bytes()).unwrap();
    assert_eq!(
        hex::encode(&decoded.tasks[0].message[2..34]),
        "866a5aba21966af95d6c7ab78eb2b2fc913915c28be3b9aa07cc04ff903e3f28"
    );
}

#[test]
fn a102_nothing_else_passes_at_the_address_of_permit2() {
    let with = |name: &str, change: &dyn Fn(&mut Value)| {
        let mut data = vectors()["typed"][name]["data"].clone();
        change(&mut data);
        refused(&data.to_string())
    };
    let none = "is not a permit that Permit2 accepts, or lists no tokens";
    // A batch of nothing would need no rule.
    let refused = with("permit2_batch", &|data| {
        data["message"]["details"] = json!([]);
    });
    assert!(refused.contains(none), "{refused}");
    let refused = with("permit2_single", &|data| {
        data["types"]["PermitDetails"][1]["type"] = json!("uint256");
    });
    assert!(refused.contains(none), "{refused}");
}

#[test]
fn a102_a_safe_transaction_is_a_plain_call_without_refunds() {
    let safe = |name: &str, value: Value| {
        let mut data = vectors()["typed"]["safe"]["data"].clone();
        data["message"][name] = value;
        let decoded = read(31_337, data.to_string().as_bytes());
        decoded.map(|decoded| decoded.transfers[0].clone())
    };
    let somebody = json!(TOKEN);
    for (name, value, expected) in [
        ("operation", json!(1), "would run the code of 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"),
        ("gasPrice", json!("1"), "refund its gas"),
        ("gasToken", somebody.clone(), "refund its gas"),
        ("refundReceiver", somebody, "refund its gas"),
        ("data", json!("0x01"), "fewer than a selector"),
        // `transfer(address,uint256)` without its arguments, and with coin.
        ("data", json!("0xa9059cbb"), "malformed arguments"),
    ] {
        let refused = safe(name, value).unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
    let call = safe("data", json!("0x01020304ff")).unwrap();
    assert_eq!(call.kind, Kind::ContractCall);
    assert_eq!(call.selector.map(|selector| selector.0), Some([1, 2, 3, 4]));
    assert_eq!(call.from.to_string(), "0x41675C099F32341bf84BFc5382aF534df5C7461a");
}

#[test]
fn a102_the_zksync_batch_contracts_count_only_on_their_chains() {
    // safe-global/safe-deployments, `src/assets/v1.3.0` and `v1.4.1`.
    for contract in
        ["0xf220D3b4DFb23C4ade8C88E526C1353AbAcbC38F", "0x0408EF011960d02349d50286D20531229BCef773"]
    {
        let transfers = |chain: u64| {
            let mut data = vectors()["typed"]["safe_batch"]["data"].clone();
            data["domain"]["chainId"] = json!(chain);
            data["message"]["to"] = json!(contract);
            read(chain, data.to_string().as_bytes()).map(|decoded| decoded.transfers.len())
        };
        assert_eq!(transfers(324), Ok(2));
        let on_ethereum = transfers(1);
        assert_matches!(on_ethereum, Err(DecodeError::Message(MessageRefusal::Delegate { .. })));
    }
}

#[test]
fn a102_a_safe_batch_holds_only_plain_calls() {
    let batch = |change: &dyn Fn(&mut Value)| {
        let mut data = vectors()["typed"]["safe_batch"]["data"].clone();
        change(&mut data["message"]);
        let decoded = read(31_337, data.to_string().as_bytes());
        decoded.map(|decoded| decoded.transfers.len())
    };
    assert_eq!(batch(&|_| {}), Ok(2));
    let delegate =
        |refused| matches!(refused, Err(DecodeError::Message(MessageRefusal::Delegate { .. })));
    // MultiSend itself, which also runs the code of others as the Safe's own.
    assert!(delegate(
        batch(&|all| all["to"] = json!("0xA238CBeb142c10Ef7Ad8442C6D1f9E89e07e7761"))
    ));
    assert!(delegate(batch(&|all| all["value"] = json!("1"))));
    assert!(delegate(batch(&|all| all["operation"] = json!("2"))));

    let data = vectors()["typed"]["safe_batch"]["data"]["message"]["data"].clone();
    let whole = hex::decode(data.as_str().unwrap().trim_start_matches("0x")).unwrap();
    let refused = |bytes: &[u8]| {
        let hex = json!(format!("0x{}", hex::encode(bytes)));
        matches!(
            batch(&|all| all["data"] = hex.clone()),
            Err(DecodeError::Message(MessageRefusal::Batch)
                | DecodeError::Ethereum(ethereum::EvmRefusal::Account(
                    AccountError::BatchEncoding(_) | AccountError::BatchEntry { .. }
                )))
        )
    };
    for end in 0..whole.len() {
        assert!(refused(&whole[..end]), "{end} bytes");
    }
    assert!(refused(&[&whole[..], &[0; 32]].concat()));
    // Another selector, another offset, a delegate call, a zero recipient, non-zero padding.
    for at in [0, 35, 68, whole.len() - 1] {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        assert!(refused(&changed), "byte {at}");
    }
    let mut nobody = whole.clone();
    nobody[69..89].fill(0);
    assert!(refused(&nobody));
    // Nothing at all would need no rule.
    let mut empty = whole[..68].to_vec();
    empty[36..].fill(0);
    assert!(refused(&empty));
}
