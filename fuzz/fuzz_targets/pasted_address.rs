//! Addresses as people paste them: the address that is read stands in the text before any
//! parameter unless a Bitcoin link has none there, padding changes nothing, and a text that names a
//! chain or an amount pays no other.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain};
use quorate_policy::pasted::{PastedAddress, parse_bare};

const CHAINS: [&str; 5] =
    ["bitcoin:mainnet", "bitcoin:testnet", "ethereum:1", "ethereum:10", "solana:mainnet"];

fuzz_target!(|text: &str| {
    let parsed = PastedAddress::parse(text);
    assert_eq!(PastedAddress::parse(&format!("\u{feff} {text}\u{200b}\r\n")), parsed);
    let pasted = match parsed {
        Ok(pasted) => pasted,
        Err(error) => {
            assert!(!error.to_string().contains(char::is_control));
            assert!(parse_bare(text).is_err());
            return;
        }
    };

    let bare = pasted.address().to_string();
    let path = text.split('?').next().unwrap_or_default();
    let is_in_parameter = path.ends_with("/transfer")
        || path.trim_end_matches('/').to_ascii_lowercase().ends_with("bitcoin:");
    let place = if is_in_parameter { text } else { path };
    assert!(place.to_ascii_lowercase().contains(&bare.to_ascii_lowercase()));
    assert_eq!(parse_bare(&bare), Ok(pasted.address()));
    assert!(parse_bare(text).is_err() || text.eq_ignore_ascii_case(&bare));

    for name in CHAINS {
        let chain = Chain::parse(name).expect("a chain name");
        let pays = |base_units| {
            pasted.recipient(chain, Some((Asset::Native, Amount::from_u64(base_units)))).is_ok()
        };
        if pays(1) {
            assert!(pasted.address().is_on(chain));
            assert!(pasted.chain().is_none_or(|named| named == chain));
            assert_eq!(pays(2), pasted.recipient(chain, None).is_ok());
        }
    }
});
