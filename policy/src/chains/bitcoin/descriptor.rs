//! Output descriptors of a Bitcoin wallet.

use bitcoin::NetworkKind;
use bitcoin::bech32::Fe32;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use bitcoin::secp256k1::Secp256k1;
use subtle::{ConditionallySelectable as _, ConstantTimeEq as _};

use super::MAX_BELOW;
use crate::base::path::MAX_PATH;
use crate::chains::secp256k1::point;
use crate::chains::transaction::Scheme;
use crate::chains::types::Network;

/// The output descriptors of a wallet. Together they cover exactly the addresses that change may go
/// to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Descriptors {
    /// The wallet's extended public key with its origin: `[fingerprint/path]xpub…`, or `tpub…` on
    /// test networks.
    pub extended_key: String,
    /// The one address at the wallet's own path.
    pub own: String,
    /// The addresses directly below it: `…/*`.
    pub numbered: String,
    /// The receiving addresses: `…/0/*`.
    pub receive: String,
    /// The change addresses: `…/1/*`.
    pub change: String,
}

/// Returns the descriptors of the wallet at `path` below a stored key, given as a compressed SEC 1
/// point and its BIP 32 chain code.
///
/// Returns `None` for a scheme that Bitcoin does not use, an invalid key, a path too long for two
/// more steps, or the one index in 2^127 that has no key.
#[must_use]
pub fn of(
    network: Network,
    scheme: Scheme,
    (public_key, chain_code): (&[u8], &[u8; 32]),
    path: &[u32],
) -> Option<Descriptors> {
    let function = match scheme {
        Scheme::Bip340 => "tr",
        Scheme::Ecdsa => "wpkh",
        Scheme::Ed25519 => return None,
    };
    if path.len().checked_add(MAX_BELOW)? > MAX_PATH {
        return None;
    }

    let steps = path.iter().map(|step| ChildNumber::from_normal_idx(*step));
    let steps: Vec<ChildNumber> = steps.collect::<Result<_, _>>().ok()?;
    let root = Xpub {
        network: match network {
            Network::Mainnet => NetworkKind::Main,
            Network::Regtest | Network::Signet | Network::Testnet => NetworkKind::Test,
        },
        depth: 0,
        parent_fingerprint: Fingerprint::default(),
        child_number: ChildNumber::Normal { index: 0 },
        public_key: point(public_key).ok()?,
        chain_code: ChainCode::from(*chain_code),
    };

    let wallet = root.derive_pub(&Secp256k1::verification_only(), &steps);
    let origin =
        path.iter().fold(root.fingerprint().to_string(), |origin, step| format!("{origin}/{step}"));
    let extended_key = format!("[{origin}]{}", wallet.ok()?);

    let below = |steps: &str| {
        let text = format!("{function}({extended_key}{steps})");
        checksum(&text).map(|sum| format!("{text}#{sum}"))
    };
    Some(Descriptors {
        own: below("")?,
        numbered: below("/*")?,
        receive: below("/0/*")?,
        change: below("/1/*")?,
        extended_key,
    })
}

/// Returns the eight characters after `#`, or `None` if the text has a character that descriptors
/// do not allow.
///
/// The text may contain a private key, so it is not copied, and its residue is computed in constant
/// time. That rules out the checksum engine of `bech32`, which branches on its state. Only the final
/// eight characters are looked up in a table.
#[must_use]
pub fn checksum(text: &str) -> Option<String> {
    // The checksum covers each character's position in its group, and the group numbers of every
    // three characters.
    let mut residue = 1_u64;
    for three in text.as_bytes().chunks(3) {
        let mut groups = 0_u8;
        for byte in three {
            let place = place_of(*byte)?;
            residue = append(residue, place & 31);
            groups = groups.wrapping_mul(3).wrapping_add(place >> 5);
        }
        residue = append(residue, groups);
    }
    let residue = [0; 8].into_iter().fold(residue, append) ^ 1;

    let character = |shift: u32| Fe32::try_from((residue >> shift) & 31).ok().map(Fe32::to_char);
    (0..40).step_by(5).rev().map(character).collect()
}

/// Finds a character in the three groups of 32 that descriptors allow.
fn place_of(byte: u8) -> Option<u8> {
    const CHARACTERS: &str = "0123456789()[],'/*abcdefgh@:$%{}IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~ijklmnopqrstuvwxyzABCDEFGH`#\"\\ ";

    let mut found = u8::MAX;
    for (character, place) in CHARACTERS.bytes().zip(0_u8..) {
        found.conditional_assign(&place, character.ct_eq(&byte));
    }
    (found != u8::MAX).then_some(found)
}

/// Appends a symbol of five bits to the residue of BIP 380's code.
fn append(residue: u64, symbol: u8) -> u64 {
    const GENERATOR: [u64; 5] =
        [0xf5_dee5_1989, 0xa9_fdca_3312, 0x1b_ab10_e32d, 0x37_06b1_677a, 0x64_4d62_6ffd];

    let mut next = ((residue & 0x7_ffff_ffff) << 5) ^ u64::from(symbol);
    for (multiple, bit) in GENERATOR.iter().zip(35_u32..) {
        next ^= u64::conditional_select(multiple, &0, ((residue >> bit) & 1).ct_eq(&0));
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_match_the_published_ones() {
        for text in [
            // BIP 380, test vectors.
            "raw(deadbeef)#89f8spxm",
            // Bitcoin Core, the example in the help of `getdescriptorinfo`.
            "wpkh([d34db33f/84h/0h/0h]xpub6DJ2dNUysrn5Vt36jH2KLBT2i1auw1tTSSomg8PhqNiUtx8QX2SvC9nrHu81fT41fvDUnhMjEzQgXnQjKEu3oaqMSzhSrHMxyyoEAmUHQbY/0/*)#cjjspncu",
        ] {
            let (body, sum) = text.split_once('#').unwrap();
            assert_eq!(checksum(body).as_deref(), Some(sum), "{body}");
        }
        assert_ne!(checksum("raw(deedbeef)").as_deref(), Some("89f8spxm"));
        assert_eq!(checksum("raw(\u{dc})"), None);
    }

    #[test]
    fn descriptors_need_a_bitcoin_scheme_and_a_short_enough_path() {
        let key = hex::decode("0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798")
            .unwrap();
        let there = |scheme, key: &[u8], path: &[u32]| {
            of(Network::Mainnet, scheme, (key, &[7; 32]), path).is_some()
        };
        assert!(there(Scheme::Ecdsa, &key, &[0; 14]));
        assert!(there(Scheme::Bip340, &key, &[]));
        assert!(!there(Scheme::Ecdsa, &key, &[0; 15]));
        assert!(!there(Scheme::Ecdsa, &key, &[1 << 31]));
        assert!(!there(Scheme::Ecdsa, &key[1..], &[]));
        assert!(!there(Scheme::Ed25519, &key[1..], &[]));
    }
}
