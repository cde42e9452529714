//! Signs Solana transactions. Wallets import only seeds, and a threshold key has none.

pub mod balances;
mod message;
mod sweep;

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_io::bounded::KEY_FILE;
use serde_json::json;

pub use self::sweep::{SweepRequest, sweep};
use crate::{
    Error, RecoveredKey, RecoveredWallet, WalletAccount, files::SecretDirectory, input::read_text,
};

/// A message with the accounts that will sign it.
#[derive(Debug)]
pub struct UnsignedTransaction<'a> {
    /// The name of its output file.
    pub file: String,
    /// A description of its effect.
    pub summary: String,
    message: Vec<u8>,
    /// One entry for each required signer; `None` for an account outside the wallet.
    signers: Vec<Option<&'a WalletAccount>>,
}

impl<'a> UnsignedTransaction<'a> {
    /// Returns `None` unless the bytes start as a legacy or version 0 message.
    fn new(
        wallet: &'a RecoveredWallet,
        file: String,
        summary: String,
        message: Vec<u8>,
    ) -> Option<Self> {
        let signers = message::signers(&message)?.iter();
        let signers = signers.map(|key| wallet.find(&bs58::encode(key).into_string())).collect();
        Some(Self { file, summary, message, signers })
    }
}

/// Reads a message in base64, to sign it unread.
///
/// # Errors
/// The file has no message, or none that the wallet signs.
pub fn read_message<'a>(
    wallet: &'a RecoveredWallet,
    path: &Path,
) -> Result<UnsignedTransaction<'a>, Error> {
    let text: String = read_text(path, KEY_FILE)?.split_whitespace().collect();
    let summary = format!("the message in {}, signed unread", path.display());
    let transaction = STANDARD.decode(text).ok().and_then(|message| {
        UnsignedTransaction::new(wallet, "transaction-1.json".to_owned(), summary, message)
    });
    let transaction = transaction.ok_or_else(|| {
        Error::invalid(format_args!("{} is not a Solana message in base64", path.display()))
            .hint("pass a legacy or version 0 message, without the signatures of a transaction")
    })?;
    if transaction.signers.iter().all(Option::is_none) {
        return Err(Error::invalid(format_args!(
            "no signer of the message in {} is an address of this wallet",
            path.display()
        ))
        .hint("check --path and --children, and that the file has a message, not a transaction"));
    }
    Ok(transaction)
}

/// Signs and writes the transactions, and returns the description of the files.
pub(crate) fn write(
    directory: &SecretDirectory,
    key: &RecoveredKey,
    transactions: &[UnsignedTransaction<'_>],
) -> Result<&'static str, Error> {
    if transactions.is_empty() {
        return Ok(
            "No Solana wallet can import this key. To move the funds, run again with --balances, --to and --blockhash.",
        );
    }

    let mut listing = "file,signer,signature\n".to_owned();
    for UnsignedTransaction { file, message, signers, .. } in transactions {
        let mut bytes = vec![u8::try_from(signers.len()).map_err(Error::internal)?];
        for signer in signers {
            let Some(account) = signer else {
                bytes.extend([0; 64]);
                continue;
            };
            let signature = key.sign(&account.path, message)?;
            bytes.extend(signature);
            let signature = bs58::encode(signature).into_string();
            listing.push_str(&format!("{file},{},{signature}\n", account.address));
        }
        bytes.extend(message);

        let options = json!({"encoding": "base64", "preflightCommitment": "confirmed"});
        let params = json!([STANDARD.encode(bytes), options]);
        let call =
            json!({"jsonrpc": "2.0", "id": 1, "method": "sendTransaction", "params": params});
        directory.write(file, format!("{call}\n").as_bytes())?;
    }

    directory.write("signatures.csv", listing.as_bytes())?;
    Ok(concat!(
        "  transaction-N.json  a signed transaction; send it with `curl --json @FILE RPC_URL`\n",
        "  signatures.csv      the signatures; the first of a transaction is its id",
    ))
}
