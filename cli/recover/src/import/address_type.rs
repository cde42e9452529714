//! The types of Bitcoin address that an old wallet may have used.

use quorate_core::id::Purpose;

use crate::Error;

/// A type of Bitcoin address.
#[derive(Clone, Copy)]
pub(super) enum AddressType {
    Legacy,
    NestedSegwit,
    Segwit,
    Taproot,
    Script,
}

impl AddressType {
    /// Checks that a key of this scheme can spend from such addresses. `subject` starts the
    /// refusal, as in "the descriptor is for".
    pub(super) fn check(self, purpose: Purpose, subject: &str) -> Result<(), Error> {
        let (name, scheme) = match self {
            Self::Legacy => ("legacy (P2PKH)", None),
            Self::NestedSegwit => ("nested SegWit (P2SH-P2WPKH)", None),
            Self::Segwit => ("native SegWit (P2WPKH)", Some(Purpose::Ecdsa)),
            Self::Taproot => ("Taproot", Some(Purpose::Bip340)),
            Self::Script => ("multisig or other script", None),
        };
        match scheme {
            Some(scheme) if scheme == purpose => Ok(()),
            Some(scheme) => Err(Error::invalid(format_args!(
                "{subject} {name} addresses, which need another scheme"
            ))
            .hint(format_args!("pass --scheme {}", scheme.as_str()))),
            None => Err(Error::invalid(format_args!(
                "{subject} {name} addresses, which are not supported"
            ))
            .hint("move their coins with the old wallet")),
        }
    }
}
