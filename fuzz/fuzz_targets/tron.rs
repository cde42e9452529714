//! Tron's protobuf reader against prost: whatever it accepts is canonical, and both read the same
//! payment.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::tron::{Raw, TransferContract, canonical};
use quorate_fuzz::wallet::Keys;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Chain, Kind, implementation};
use quorate_policy::message::is_message;
use quorate_policy::payload::PayloadKind;
use quorate_policy::transaction::{Hash, Scheme, decode};

static KEYS: LazyLock<Keys> = LazyLock::new(|| Keys::new(Scheme::Ecdsa));

fn amount(value: i64) -> Amount {
    Amount::from_u64(value.try_into().expect("not negative"))
}

fuzz_target!(|bytes: &[u8]| {
    let chain = Chain::parse("tron:mainnet").expect("a build with Tron");
    let family = implementation(chain.family());
    let formats = family.file_formats().expect("file formats");
    let _ = (formats.recognise(bytes), str::from_utf8(bytes).map(|text| formats.read_json(text)));
    let Ok(decoded) = decode(chain, bytes, &*KEYS, &[]) else {
        return;
    };
    approval::fits(bytes, &decoded.rendering);
    if PayloadKind::of(bytes).is_some() || is_message(chain.family(), bytes) {
        return;
    }
    let task = &decoded.tasks[0];
    assert_eq!((task.hash, task.message.as_slice()), (Hash::Sha256, bytes));
    let raw: Raw = canonical(bytes);
    assert!(decoded.fee_max > amount(raw.fee_limit));
    assert_eq!(family.validity(bytes).map(|it| it.until_ms), raw.expiration.try_into().ok());
    let contract = raw.contract.expect("a contract");
    assert!([1, 4, 13, 31, 54, 55, 56, 57, 58, 59].contains(&contract.contract_type));
    if contract.contract_type == 1 {
        let payment: TransferContract = canonical(&contract.parameter.expect("a parameter").value);
        let transfer = &decoded.transfers[0];
        assert_eq!((transfer.kind, transfer.amount), (Kind::Transfer, amount(payment.amount)));
        assert_eq!(transfer.to.to_string(), bitcoin::base58::encode_check(&payment.to_address));
    }
});
