//! `quorate backup recover`: rebuilds a whole key offline, for use outside Quorate.

use std::path::Path;

use quorate_policy::chain::Family;
use quorate_recover::{
    RecoveredKey, RecoveredWallet, Reporter, Task, WalletLocation, WalletQuery, backups, exit_kit,
    export, files, input,
    solana::{self, SweepRequest, UnsignedTransaction},
};
use serde_json::json;

use super::join_pages;
use crate::{
    args::recover::{BackupRecoverArgs, SolanaSigningArgs},
    fail::{Exit, Fail},
    output::{Output, Progress, Reply},
};

const WARNING: &str = "WARNING: the whole key is now in one place. Anyone who gets this command's input files, or a secret that it writes, can sign alone, outside every policy and limit. Move the funds of every wallet of this key, then destroy what it wrote and the copies on this machine. Keep the originals offline, for late deposits and for addresses that this run left out.";

pub(super) fn run(output: Output, args: &BackupRecoverArgs) -> Result<Reply, Fail> {
    quorate_node_cli::store::forbid_core_files()?;
    let terminal = Terminal(output);
    let location = locate(&terminal, args)?;
    let is_solana = location.chain.family() == Family::Solana;
    if !is_solana && (args.solana.balances.is_some() || args.solana.message_file.is_some()) {
        return Err(Fail::new(Exit::Usage, "--balances and --message-file are for Solana only")
            .hint("leave them out; on other chains, your wallet software signs"));
    }
    location.check_children()?;
    let out = if args.dry_run { None } else { args.out.as_deref() };
    if let Some(out) = out {
        files::check_absent(out)?;
    }

    let key = rebuild(&terminal, args, location.key.as_deref())?;
    let wallet = RecoveredWallet::new(&terminal, &key, &location, args.expect_address.as_deref())?;
    let transactions = solana_transactions(&wallet, &args.solana)?;
    output.must_see(WARNING);

    let package = key.package();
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
            let contents = files::write(&terminal, out, &key, &location, &wallet, &transactions)?;
            human.push_str(&format!(
                "\nwrote {}:\n  addresses.csv       the main and deposit addresses, with their paths\n{contents}",
                out.display()
            ));
        }
    }

    let transactions = transactions
        .iter()
        .map(|transaction| json!({"file": transaction.file, "summary": transaction.summary}));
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

fn locate(terminal: &Terminal, args: &BackupRecoverArgs) -> Result<WalletLocation, Fail> {
    let children = args.children.clone();
    let max_change_index = args.max_change_index;
    match (&args.wallet, args.chain, args.path.clone()) {
        (Some(name), ..) => {
            let has_expected_address = args.expect_address.is_some();
            let query = WalletQuery { name, children, max_change_index, has_expected_address };
            Ok(WalletLocation::from_records(terminal, &args.files, query)?)
        }
        (None, Some(chain), Some(path)) => {
            Ok(WalletLocation::new(args.key.clone(), chain, path, children, max_change_index))
        }
        (None, ..) => Err(Fail::new(Exit::Usage, "no wallet was named")
            .hint("pass --wallet, or --chain and --path")),
    }
}

/// Rebuilds the key from the source that the command line names. `wanted` selects one among the
/// backups.
fn rebuild(
    terminal: &Terminal,
    args: &BackupRecoverArgs,
    wanted: Option<&str>,
) -> Result<RecoveredKey, Fail> {
    let package = args.package.as_deref().map(input::read_package).transpose()?;
    if let (Some(path), Some(package)) = (&args.secret_file, &package) {
        return Ok(input::read_secret(path, package.clone())?);
    }

    let files =
        args.recovery_keys.iter().map(|path| input::read_recovery_key(path, &args.passphrases));
    let exit_key = args.exit_key.iter().map(|path| exit_kit::read_key(path, &args.passphrases));
    // The capacity suffices, so that growing leaves no copy of a secret behind.
    let mut recovery_keys = Vec::with_capacity(args.recovery_keys.len().saturating_add(2));
    for key in files.chain(exit_key) {
        recovery_keys.push(key?);
    }
    if !args.parts.is_empty() {
        recovery_keys.push(join_pages(terminal.0, &args.parts)?);
    }

    let mut key = match (&args.export, &args.exit_kit) {
        (Some(path), _) => export::recover(path, &recovery_keys)?,
        (None, Some(path)) => exit_kit::open(path, &recovery_keys)?,
        (None, None) => backups::recover(terminal, &args.files, wanted, &recovery_keys)?,
    };
    if let Some(package) = &package {
        key.confirm(package)?;
    }
    Ok(key)
}

fn solana_transactions<'a>(
    wallet: &'a RecoveredWallet,
    args: &SolanaSigningArgs,
) -> Result<Vec<UnsignedTransaction<'a>>, Fail> {
    match (&args.balances, &args.message_file) {
        (Some(balances), _) => {
            let request = SweepRequest {
                balances,
                to: args.to.as_deref().unwrap_or_default(),
                allow_program_address: args.allow_program_address,
                blockhash: args.blockhash.as_deref().unwrap_or_default(),
                nonce_account: args.nonce_account.as_deref(),
            };
            Ok(solana::sweep(wallet, &request)?)
        }
        (None, Some(path)) => Ok(vec![solana::read_message(wallet, path)?]),
        (None, None) => Ok(Vec::new()),
    }
}

/// Shows a recovery's reports on standard error.
struct Terminal(Output);

impl Reporter for Terminal {
    fn warn(&self, text: &str) {
        self.0.must_see(text);
    }

    fn note(&self, text: &str) {
        self.0.note(text);
    }

    fn begin(&self, name: &str, steps: Option<u64>) -> Box<dyn Task> {
        Box::new(match steps {
            Some(steps) => Progress::bar(self.0, steps, name),
            None => Progress::spinner(self.0, name),
        })
    }
}

impl Task for Progress {
    fn step(&self) {
        Self::step(self);
    }
}
