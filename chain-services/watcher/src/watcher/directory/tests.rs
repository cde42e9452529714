//! The derivation of a range's addresses.

use std::assert_matches;

use quorate_core::testing::Simulator;
use quorate_proto::keys::Purpose;

use super::*;

#[test]
fn a_range_has_all_its_addresses_or_fails() {
    let mut run = Simulator::start(Purpose::Ed25519, 2, 3, 7);
    run.run();
    let key = PublicKey::decode(&run.output(1).share.public().encode()).unwrap();
    let derive = |chain: &str, first: u32| {
        let wallet = Wallet {
            id: "hot".to_owned(),
            chain: chain.to_owned(),
            key_id: key.id(),
            scheme: key.scheme().to_owned(),
            path: DerivationPath::default(),
            key: None,
            public_key: key.bytes(),
            address: String::new(),
            ready: true,
        };
        let range = AddressRange {
            kind: RangeKind::Change,
            wallet,
            key: key.clone(),
            parent: Vec::new(),
            indices: first..=u32::MAX,
            minimum: 0,
        };
        range.derive(0..2)
    };

    assert_eq!(derive("solana:mainnet", 0).unwrap().len(), 2);
    assert_matches!(derive("ethereum:1", 0), Err(StepError::Derivation { .. }));
    // The second index is hardened.
    assert_matches!(derive("solana:mainnet", (1 << 31) - 1), Err(StepError::Derivation { .. }));
}
