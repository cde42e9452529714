//! `quorate backup recover`: rebuilds a whole key offline, for use outside Quorate.
//!
//! A secret is written or used only after it has been checked against the public key of its
//! address. The output directory is complete or absent.

mod backups;
mod descriptors;
mod directory;
mod exit_kit;
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::verbs) mod fuzzing;
mod key;
mod keystore;
mod location;
mod policies;
mod solana;
mod source;
mod wallet;

use std::path::Path;

use quorate_core::id::Purpose;
use quorate_policy::chain::{Chain, Family, implementation};
use serde_json::json;
use zeroize::Zeroizing;

use self::{
    directory::SecretDirectory, key::RecoveredKey, location::WalletLocation,
    wallet::RecoveredWallet,
};
use crate::{
    args::recover::BackupRecoverArgs,
    fail::{Exit, Fail},
    output::{Output, Reply},
};

const WARNING: &str = "WARNING: the whole key is now in one place. Anyone who gets this command's input files, or a secret that it writes, can sign alone, outside every policy and limit. Move the funds of every wallet of this key, then destroy the files.";

pub(in crate::verbs) fn run(output: Output, args: &BackupRecoverArgs) -> Result<Reply, Fail> {
    quorate_node_cli::store::forbid_core_files()?;
    let location = WalletLocation::resolve(output, args)?;
    let is_solana = location.chain.family() == Family::Solana;
    if !is_solana && (args.solana.balances.is_some() || args.solana.message_file.is_some()) {
        return Err(Fail::new(Exit::Usage, "--balances and --message-file are for Solana only")
            .hint("leave them out; on other chains, your wallet software signs"));
    }
    location.check_children()?;
    let out = args.out.as_deref().filter(|_| !args.dry_run);
    out.map(directory::check_absent).transpose()?;

    let key = source::read(output, args, location.key.as_deref())?;
    location.check_attesters(&key.package)?;
    let wallet = RecoveredWallet::derive(output, &key, &location)?;
    check_expected_address(output, &key, &wallet, location.chain, args)?;
    let transactions = if is_solana { solana::plan(&wallet, args)? } else { Vec::new() };
    output.must_see(WARNING);

    let package = &key.package;
    let public_key = hex::encode(package.public_key());
    let mut human = format!(
        "key id      {}\npublic key  {public_key}\naddress     {} ({}, {})\n",
        package.key_id(),
        wallet.main.address,
        location.chain,
        location.path
    );
    human.push_str(&match &location.children {
        Some(range) => format!("deposits    {} addresses at {range}\n", wallet.deposits.len()),
        None if args.wallet.is_some() => "deposits    none in the policy\n".into(),
        None => "deposits    not included; if the wallet has `children`, pass --children\n".into(),
    });
    for transaction in &transactions {
        human.push_str(&format!("{}: {}\n", transaction.file, transaction.summary));
    }
    match out {
        None => human.push_str("the key was rebuilt and checked; nothing was written"),
        Some(out) => {
            let directory = SecretDirectory::create(out)?;
            directory.write("addresses.csv", wallet.to_csv().as_bytes())?;
            let contents = match location.chain {
                Chain::Bitcoin(network) => {
                    descriptors::write(&directory, &key, network, &location)?
                }
                _ if is_solana => solana::write(&directory, &key, &transactions)?,
                chain if !implementation(chain.family()).decodes_effects() => {
                    write_secret(&directory, &key, &wallet)?
                }
                _ if package.purpose() == Purpose::Ecdsa => {
                    keystore::write(output, &directory, &key, &wallet)?
                }
                chain => return Err(Fail::invalid(format_args!("{chain} has no wallet format"))),
            };
            directory.keep()?;
            human.push_str(&format!(
                "\nwrote {}:\n  addresses.csv       the main and deposit addresses, with their paths\n{contents}",
                out.display()
            ));
        }
    }
    let transactions =
        transactions.iter().map(|it| json!({"file": it.file, "summary": it.summary}));
    let json = json!({
        "key_id": package.key_id().to_string(), "public_key": public_key,
        "epoch": package.epoch().0, "chain": location.chain.to_string(), "path": location.path.to_string(),
        "address": wallet.main.address, "deposit_addresses": wallet.deposits.len(),
        "children": location.children.as_ref().map(ToString::to_string),
        "transactions": transactions.collect::<Vec<_>>(),
        "dir": out.map(Path::to_string_lossy), "warning": WARNING, "dry_run": args.dry_run,
    });
    Ok(Reply::new(human, json))
}

/// Writes the bare secret of an opaque wallet, for which no wallet software is known.
fn write_secret(
    directory: &SecretDirectory,
    key: &RecoveredKey,
    wallet: &RecoveredWallet,
) -> Result<&'static str, Fail> {
    let mut digits = Zeroizing::new([0; 64]);
    hex::encode_to_slice(key.secret_at(&wallet.main.path)?.as_slice(), digits.as_mut_slice())
        .map_err(Fail::failed)?;
    directory.write("secret.txt", digits.as_slice())?;
    Ok(
        "  secret.txt          the secret scalar in hexadecimal; for Ed25519 it is little-endian, and not a seed",
    )
}

/// Checks `--expect-address`. The public key does not cover the chain code, so child keys also need
/// a confirmed chain code: from the source, or from the expected address of a child.
fn check_expected_address(
    output: Output,
    key: &RecoveredKey,
    wallet: &RecoveredWallet,
    chain: Chain,
    args: &BackupRecoverArgs,
) -> Result<(), Fail> {
    let (source, hint) = if args.exit_kit.is_some() {
        (
            "an exit kit",
            "compare --chain, --path and --children with the wallet's application; if they match, use another copy of the kit",
        )
    } else {
        (
            "an export",
            "compare the key, --chain, --path and --children with the wallet in the policy",
        )
    };

    let find = |expected: &str| {
        wallet.find(expected.trim()).ok_or_else(|| {
            let main = &wallet.main.address;
            let message = format!(
                "--expect-address is not an address of this wallet, whose main address is {main}"
            );
            Fail::new(Exit::CheckFailed, message).hint(hint)
        })
    };
    let found = args.expect_address.as_deref().map(find).transpose()?;
    if key.has_confirmed_chain_code || found.is_some_and(|it| !it.path.indices().is_empty()) {
        return Ok(());
    }

    let cause =
        format!("{source} does not authenticate the chain code, from which child keys are derived");
    if wallet.accounts().any(|account| !account.path.indices().is_empty()) {
        return Err(Fail::new(Exit::Usage, cause)
            .hint("pass --expect-address with a known address of the wallet whose path is not m"));
    }
    if chain.family() == Family::Bitcoin {
        output.must_see(&format!(
            "note: {cause}; to check the receiving and change addresses, pass --children m/0/0-999 and one of them as --expect-address"
        ));
    }
    Ok(())
}
