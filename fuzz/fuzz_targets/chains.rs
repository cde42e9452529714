//! Every family in the registry: decoders keep their invariants on any bytes, and no text is an
//! address of two families.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::approval;
use quorate_fuzz::wallet::{Keys, PATH};
use quorate_policy::chain::{Address, Chain, families};
use quorate_policy::family::FamilyInfo;
use quorate_policy::message::is_message;
use quorate_policy::payload::PayloadKind;
use quorate_policy::transaction::{AssembleError, RootKey, Scheme, WalletKeys, assemble, decode};
use quorate_policy::transaction_hash::transaction_hash;

/// A wallet with the keys of the conformance samples, which are the seeds.
struct Wallet {
    info: &'static FamilyInfo,
    chain: Chain,
    keys: Box<dyn WalletKeys + Send + Sync>,
    path: &'static [u32],
}

fn keys(scheme: Scheme) -> Box<dyn WalletKeys + Send + Sync> {
    if scheme != Scheme::Ed25519 {
        return Box::new(Keys::new(scheme));
    }
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key();
    Box::new(RootKey { scheme, public_key: key.to_bytes().to_vec() })
}

static WALLETS: LazyLock<Vec<Wallet>> = LazyLock::new(|| {
    let mut wallets = Vec::new();
    for info in families().map(|family| family.info()) {
        let chain = Chain::parse(info.address_networks[0]).expect("a chain name");
        let path: &'static [u32] = if info.owns_child_keys { &PATH } else { &[] };
        for scheme in info.schemes {
            wallets.push(Wallet { info, chain, keys: keys(*scheme), path });
        }
    }
    wallets
});

fn check_text(text: &str) {
    let addresses = families().filter_map(|family| family.parse_address(text));
    assert!(addresses.filter(|address| address.to_string() == text).count() <= 1);
    if let Ok(address) = Address::read(text) {
        assert_eq!(address.to_string(), text);
    }
    if let Ok(chain) = Chain::parse(text) {
        assert_eq!(chain.to_string(), text.replace("bitcoin:testnet4", "bitcoin:testnet"));
    }
}

fn check_payload(wallet: &Wallet, raw: &[u8]) {
    let (info, chain, keys, path) = (wallet.info, wallet.chain, wallet.keys.as_ref(), wallet.path);
    let _ = transaction_hash(chain, raw);
    let assembled = assemble(chain, raw, keys, path, &[]);
    let decoded = match decode(chain, raw, keys, path) {
        Ok(decoded) => decoded,
        Err(refusal) => {
            assert!(!refusal.to_string().is_empty());
            assert_eq!(assembled, Err(AssembleError::Refused(refusal)));
            return;
        }
    };
    assert_eq!(assembled, Err(AssembleError::Count { needed: decoded.tasks.len(), got: 0 }));
    assert!(!decoded.transfers.is_empty() && !decoded.tasks.is_empty());
    for transfer in &decoded.transfers {
        assert!(info.kinds.contains(&transfer.kind) && transfer.kind.moves(&transfer.asset));
        assert!(transfer.from.is_on(chain) && transfer.to.is_on(chain));
    }
    for task in &decoded.tasks {
        assert_eq!(Some(task.scheme), keys.scheme());
        assert!(task.path == path || (info.owns_child_keys && task.path.starts_with(path)));
    }
    if is_message(info.family, raw) {
        assert!(decoded.conflicts.is_empty());
    } else {
        assert!(!decoded.conflicts.is_empty() || !info.always_has_conflict_key);
    }
    approval::fits(raw, &decoded.rendering);
}

fuzz_target!(|raw: &[u8]| {
    if let Ok(text) = std::str::from_utf8(raw) {
        check_text(text);
    }
    // The target `transfer` covers these payloads.
    if PayloadKind::of(raw).is_some() {
        return;
    }
    for wallet in WALLETS.iter() {
        check_payload(wallet, raw);
    }
});
