//! A function signature, a line break, and its arguments: no panic, and the layout check names every
//! fault that encoding the values again would find.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::calls::signature::Signature;
use quorate_policy::ethereum::abi::{AbiError, decode as decode_abi};

fuzz_target!(|bytes: &[u8]| {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let Ok(signature) = Signature::parse(&text) else { return };
    assert_eq!(Signature::parse(&signature.to_string()).as_ref(), Ok(&signature));
    let (types, data) = (signature.types(), parts.next().unwrap_or_default());
    match decode_abi(&types, data) {
        Ok(values) => {
            assert_eq!(values.len(), types.len());
            assert!(types.iter().zip(&values).all(|(kind, value)| kind.matches(value)));
            assert!(decode_abi(&types, &[data, &[0; 32]].concat()).is_err());
        }
        Err(error) => assert!(!matches!(error, AbiError::NotCanonical | AbiError::UnsupportedType)),
    }
});
