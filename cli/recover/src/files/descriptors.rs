//! Private output descriptors of a Bitcoin wallet (BIP 380).
//!
//! They start at the stored key as a master key, because Sparrow imports no other extended private
//! key.

use std::fmt::Write as _;

use bitcoin::{
    NetworkKind, PrivateKey,
    bip32::{ChainCode, ChildNumber, Fingerprint, Xpriv},
    secp256k1::SecretKey,
};
use quorate_core::{hd::DerivationPath, id::Purpose};
use quorate_policy::{bitcoin::descriptor::checksum as descriptor_checksum, chain::Network};
use zeroize::Zeroizing;

use super::SecretDirectory;
use crate::{Error, RecoveredKey, WalletLocation};

/// The branches below a wallet's path to which nodes allow change.
const BRANCHES: [&[u32]; 3] = [&[], &[0], &[1]];

/// The index up to which every branch is scanned, unless `max_change_index` was ever higher.
/// Bitcoin Core looks further as it finds coins.
const MIN_LAST_INDEX: u32 = 49_999;

/// The most indices that Bitcoin Core imports with one descriptor.
const MAX_RANGE: u32 = 1_000_000;

/// Room for any text of this module, so that growing leaves no copy of a secret behind.
const CAPACITY: usize = 4096;

/// Describes the files, with a line about the other addresses that `descriptors.json` covers.
macro_rules! description {
    ($coverage:literal) => {
        concat!(
            "  descriptors.json    for `bitcoin-cli -stdin importdescriptors < descriptors.json`: those addresses,\n",
            "                      ", $coverage, "\n",
            "  descriptor.txt      only the receiving and change addresses, for Sparrow\n",
            "  main.wif            only the main address, for wallets that sweep a private key",
        )
    };
}

/// Writes the files, and returns their description.
pub(super) fn write(
    directory: &SecretDirectory,
    key: &RecoveredKey,
    network: Network,
    location: &WalletLocation,
) -> Result<&'static str, Error> {
    let network = if network == Network::Mainnet { NetworkKind::Main } else { NetworkKind::Test };
    let secret_at = |path: &DerivationPath| {
        SecretKey::from_slice(key.secret_at(path)?.as_slice()).map_err(Error::internal)
    };
    let mut master = Xpriv {
        network,
        depth: 0,
        parent_fingerprint: Fingerprint::default(),
        child_number: ChildNumber::Normal { index: 0 },
        private_key: secret_at(&DerivationPath::default())?,
        chain_code: ChainCode::from(*key.package.chain_code()),
    };
    let xprv = secret_text(format_args!("{master}"))?;
    master.private_key.non_secure_erase();

    let function = if key.package.purpose() == Purpose::Bip340 { "tr" } else { "wpkh" };
    let descriptor = |path: &[u32], end: &str| {
        let steps: String = path.iter().map(|step| format!("/{step}")).collect();
        let body = secret_text(format_args!("{function}({}{steps}{end})", *xprv))?;
        let checksum = descriptor_checksum(&body)
            .ok_or_else(|| Error::internal("invalid character in a descriptor; report this bug"))?;
        secret_text(format_args!("{}#{checksum}", *body))
    };

    let path = location.path.indices();
    let last_change = MIN_LAST_INDEX.max(location.max_change_index.unwrap_or(0));
    // The parent path and the last index of each range to scan.
    let mut ranges = BRANCHES.map(|branch| ([path, branch].concat(), last_change)).to_vec();
    if let Some(children) = &location.children {
        ranges.retain(|(parent, _)| parent != children.parent());
        ranges.push((children.parent().to_vec(), last_change.max(*children.indices().end())));
    }

    // Timestamp 0 scans the whole chain. No descriptor is active, so that the wallet hands out no
    // new address of an exposed key.
    let main = descriptor(path, "")?;
    let mut requests = secret_text(format_args!("[{{\"desc\": \"{}\", \"timestamp\": 0}}", *main))?;
    let mut add_request = |descriptor: &str, range: &str| {
        write!(requests, r#", {{"desc": "{descriptor}", "timestamp": 0{range}}}"#)
            .map_err(Error::internal)
    };
    for (parent, last) in ranges {
        // A range starts as low as it can: change may share the branch of the deposit addresses,
        // and Bitcoin Core refuses a second import whose range does not include the first.
        let first = last.saturating_sub(MAX_RANGE - 1);
        add_request(&descriptor(&parent, "/*")?, &format!(r#", "range": [{first}, {last}]"#))?;
    }

    // Without `max_change_index`, nodes also allow the first index that a full range lacks.
    if last_change == MAX_RANGE - 1 {
        for branch in BRANCHES {
            add_request(&descriptor(&[path, branch, &[MAX_RANGE]].concat(), "")?, "")?;
        }
    }
    // One line, because `bitcoin-cli -stdin` reads one argument per line.
    requests.push_str("]\n");
    directory.write("descriptors.json", requests.as_bytes())?;

    let multipath = secret_text(format_args!("{}\n", *descriptor(path, "/<0;1>/*")?))?;
    directory.write("descriptor.txt", multipath.as_bytes())?;

    let mut main = PrivateKey::new(secret_at(&location.path)?, network);
    let wif = secret_text(format_args!("{main}\n"));
    main.inner.non_secure_erase();
    directory.write("main.wif", wif?.as_bytes())?;

    let is_partial =
        location.children.as_ref().is_some_and(|range| *range.indices().end() >= MAX_RANGE);
    Ok(if is_partial {
        description!(
            "WITHOUT the indices more than a million below them; recover those in another run"
        )
    } else if last_change > MIN_LAST_INDEX {
        description!("and receiving and change addresses up to the highest max_change_index")
    } else {
        description!(
            "and receiving and change addresses up to index 49,999; --max-change-index adds more"
        )
    })
}

fn secret_text(text: std::fmt::Arguments<'_>) -> Result<Zeroizing<String>, Error> {
    let mut buffer = Zeroizing::new(String::with_capacity(CAPACITY));
    buffer.write_fmt(text).map_err(Error::internal)?;
    Ok(buffer)
}
