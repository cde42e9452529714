//! Turns the flags of `quorate request submit` into a signed intent.

use std::path::Path;

use quorate_client::{Client, Order, Prepared, admin::Wallet, input};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain},
    solana::{
        OPEN, Version,
        build::{self, Instruction},
    },
};

use super::{message, missing};
use crate::{
    args::SubmitArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    recipient::read_recipient,
};

/// Reads the intent from `--intent`, or builds and signs it.
pub(in crate::verbs) async fn prepare(
    context: &Context,
    client: &Client,
    args: &SubmitArgs,
) -> Result<Prepared, Fail> {
    if let Some(path) = &args.intent {
        return Ok(Prepared::from_bytes(&bounded::read(path, bounded::TRANSACTION_FILE)?)?);
    }

    let wallet = args.wallet.as_deref().ok_or_else(|| missing("--wallet"))?;
    let wallet = &args.children.selector(wallet);
    let text = message::raw(context, client, wallet, &args.text).await?;
    let raw_tx = match (&args.tx, &args.to, text) {
        (None, None, Some(text)) => text,
        _ if args.is_built() => built(client, wallet, args).await?,
        (Some(path), None, _) => read_transaction(context, client, wallet, path).await?,
        (None, Some(to), _) => solana_transfer(client, wallet, to, args).await?,
        _ => return Err(missing("--tx, --message, or --to with --lamports,")),
    };

    let key = args.idempotency_key.as_deref().ok_or_else(|| missing("--idempotency-key"))?;
    let initiator = args.initiator.initiator.as_deref().ok_or_else(|| missing("--initiator"))?;
    let mut order = Order::new(wallet, raw_tx, key, initiator);
    order.note.clone_from(&args.note);
    let seed = args.initiator.initiator_key.as_deref().ok_or_else(|| missing("--initiator-key"))?;
    let lifetime = Lifetime::new(client, args.valid_for).await?;
    order.lifetime = lifetime.of(order.lifetime, wallet, initiator);
    context.announce_signer();
    Ok(client.prepare_with(&order, &*crate::device_key::initiator(seed)?).await?)
}

/// The address of a Solana wallet, as the coordinator reports it. Use it only in a message that this
/// wallet signs, which the nodes refuse if the address is false.
pub(in crate::verbs) async fn address_of(client: &Client, id: &str) -> Result<Address, Fail> {
    solana_address(&client.reported_wallet(id).await?)
}

pub(in crate::verbs) fn solana_address(wallet: &Wallet) -> Result<Address, Fail> {
    let address = wallet.ed25519().map(Address::from_bytes);
    address.ok_or_else(|| Fail::invalid(format_args!("wallet {} has no ed25519 key", wallet.id)))
}

async fn solana_transfer(
    client: &Client,
    wallet: &str,
    to: &str,
    args: &SubmitArgs,
) -> Result<Vec<u8>, Fail> {
    let from = client.reported_wallet(wallet).await?.ed25519();
    let from =
        from.ok_or_else(|| Fail::invalid(format_args!("wallet {wallet} has no ed25519 key")))?;
    let blockhash = match &args.blockhash {
        Some(text) => base58_bytes("--blockhash", text)?,
        None => OPEN,
    };
    let lamports = args.lamports().ok_or_else(|| missing("--lamports"))?;
    let to = solana_recipient(client, wallet, to, lamports).await?;
    let [from, to] = [from, to].map(Address::from_bytes);
    build::transfer(from, to, lamports, blockhash, Version::Legacy).map_err(Fail::invalid)
}

/// Returns the message that another subcommand built, or builds a transfer with a durable nonce.
async fn built(client: &Client, wallet: &str, args: &SubmitArgs) -> Result<Vec<u8>, Fail> {
    if let Some(message) = &args.message {
        return Ok(message.clone());
    }
    let (Some(to), Some(lamports), Some(account), Some(value)) =
        (&args.to, args.lamports(), &args.nonce_account, &args.nonce)
    else {
        let message = "--nonce-account requires --nonce, --to and --lamports";
        return Err(Fail::new(Exit::Usage, message));
    };
    let from = address_of(client, wallet).await?;
    let to = Address::from_bytes(solana_recipient(client, wallet, to, lamports).await?);
    let account = Address::from_bytes(base58_bytes("--nonce-account", account)?);
    let instructions =
        [Instruction::advance_nonce(account, from), Instruction::transfer(from, to, lamports)];
    build::message(from, &instructions, base58_bytes("--nonce", value)?, Version::Legacy)
        .map_err(Fail::invalid)
}

async fn solana_recipient(
    client: &Client,
    wallet: &str,
    text: &str,
    lamports: u64,
) -> Result<[u8; 32], Fail> {
    let chain =
        Chain::parse(&client.reported_wallet(wallet).await?.chain).map_err(Fail::invalid)?;
    let to = read_recipient(text, chain, Some(Amount::from_u64(lamports)))?;
    let not_solana = || Fail::invalid(format_args!("wallet {wallet} is not on Solana; use --tx"));
    to.solana().copied().ok_or_else(not_solana)
}

/// Parses 32 bytes of base58: an address or a blockhash.
pub(in crate::verbs) fn base58_bytes(what: &str, text: &str) -> Result<[u8; 32], Fail> {
    Address::parse(text)
        .ok()
        .and_then(|address| address.solana().copied())
        .ok_or_else(|| Fail::invalid(format_args!("{what} {text}: not 32 bytes in base58")))
}

/// Reads a wallet's transaction from a file, in any supported format.
async fn read_transaction(
    context: &Context,
    client: &Client,
    wallet: &str,
    path: &Path,
) -> Result<Vec<u8>, Fail> {
    let bytes = bounded::read_or_stdin(path, bounded::TRANSACTION_FILE)?;
    let wallet = client.reported_wallet(wallet).await?;
    if let Some(raw) = message::opaque(context, &wallet, path, &bytes) {
        return Ok(raw);
    }

    let input = input::read(&bytes, &wallet)
        .map_err(|refusal| Fail::invalid(format_args!("{}: {refusal}", path.display())))?;
    context.output.note(&format!("{}: read as {input}", path.display()));
    Ok(input.raw_tx)
}
