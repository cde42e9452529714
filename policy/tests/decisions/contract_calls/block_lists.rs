//! Block-listed addresses in data whose meaning is unknown.

use quorate_policy::chain::Family;
use quorate_policy::message::from_text;
use serde_json::json;

use super::*;
use crate::decisions::messages::typed;

/// Returns the spellings of an address in a text.
fn spellings(address: Address) -> [String; 4] {
    let digits = hex::encode(bytes_of(address));
    [
        address.to_string(),
        format!("pay:0X{}.", digits.to_uppercase()),
        format!("a{digits}"),
        padded(address),
    ]
}

#[test]
fn unknown_calldata_is_searched_at_every_position() {
    let rules = allow("any", &format!("contract = '{CONTRACT}', selector = '0x01020304'"), "");
    let with = |blocked, data: &[u8]| {
        let intent = call(CONTRACT, 0, [&[1, 2, 3, 4], data].concat());
        decide_as(KINDS, &rules, &[blocked], &intent)
    };
    for offset in [0, 12, 16, 23, 31] {
        let data = |address| [vec![7; offset], bytes_of(address).to_vec(), vec![7; 3]].concat();
        approved(with(BLOCKED, &data(UNKNOWN_PARTY)));
        assert_denied(&with(BLOCKED, &data(BLOCKED)), "block list");
    }
    assert_denied(&with(BLOCKED, BLOCKED.to_string().as_bytes()), "block list");
    assert_denied(&with(place(9), &[9; 32]), "block list");
    // Padding and small numbers are not addresses.
    let number = |value: u64| U256::from(value).to_be_bytes::<32>();
    let short = |value| Address::Ethereum(number(value)[12..].try_into().unwrap());
    approved(with(ZERO, &number(0)));
    approved(with(short(1), &number(1)));
    approved(with(short(0xdead), &number(0x00de_ad00)));
    assert_denied(&with(short(0xdead), &number(0xdead)), "block list");
}

#[test]
fn the_other_arguments_of_a_defined_function_are_searched() {
    let rules = define("f(address a,uint256 b,bytes c,string d)", "", "");
    let with = |[a, b, c, d]: [Address; 4]| {
        let (b, c) = (U256::from_be_slice(&bytes_of(b)), hex::encode(bytes_of(c)));
        let arguments = format!("{a}, {b}, 0x000bb8{c}00, \"to {d}\"");
        call(CONTRACT, 0, encode("f(address,uint256,bytes,string)", &arguments))
    };
    approved(decide(&rules, &with([UNKNOWN_PARTY; 4])));
    for (index, name) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let mut addresses = [UNKNOWN_PARTY; 4];
        addresses[index] = BLOCKED;
        assert_denied(&decide(&rules, &with(addresses)), &format!(" {name}: {BLOCKED} is on"));
    }
    let denies = rules + &deny(&format!("to = '{UNKNOWN_PARTY}'"));
    assert_denied(&decide(&denies, &with([UNKNOWN_PARTY; 4])), "a deny rule matches");
}

#[test]
fn texts_and_strings_are_searched_for_every_family() {
    let rules = allow("text", "kind = 'message'", "")
        + &allow("mail", &format!("contract = '{CONTRACT}', type = 'Mail'"), "");
    let intents = |text: &str| {
        let mail = typed("mail", |data| {
            data["domain"]["verifyingContract"] = json!(CONTRACT.to_string());
            data["message"]["contents"] = json!(text);
        });
        [ask(from_text(Family::Ethereum, text), "text"), mail]
    };
    let bech32 = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
    let blocked = [BLOCKED, place(9), Address::parse(bech32).unwrap()];
    let others = [format!("to {}, now", place(9)), format!("BITCOIN:{}?", bech32.to_uppercase())];
    for intent in spellings(BLOCKED).iter().chain(&others).flat_map(|text| intents(text)) {
        assert_denied(&decide_as(KINDS, &rules, &blocked, &intent), "block list");
    }
    for intent in spellings(UNKNOWN_PARTY).iter().flat_map(|text| intents(text)) {
        approved(decide_as(KINDS, &rules, &blocked, &intent));
    }
}
