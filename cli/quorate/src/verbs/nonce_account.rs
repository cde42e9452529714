//! `quorate wallet nonce-account`: durable nonces, which let a Solana payment wait for approval.

mod data;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;

use quorate_policy::{
    chain::Address,
    solana::{
        OPEN, Version,
        build::{self, Instruction},
    },
    wallet_selector::wallet_id,
};
use serde_json::json;

use self::data::Account;
use crate::{
    args::{
        BuiltArgs, NonceAccountArgs, NonceAccountCommand, NonceAccountShowArgs, NonceSeedArgs,
        offline::WithState,
    },
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::Reply,
    verbs::{
        cluster::funding::check_funding,
        request::{
            self,
            prepare::{address_of, base58_bytes, solana_address},
        },
        transfer::active_policy_and_hash,
    },
};

pub(crate) async fn run(context: &Context, command: NonceAccountCommand) -> Result<Reply, Fail> {
    match command {
        NonceAccountCommand::Create(WithState { args, .. }) => {
            let wallet = wallet_address(context, &args.account.wallet).await?;
            let seed = &args.account.seed;
            let made = Instruction::create_nonce_account(wallet, seed, args.lamports);
            let made = made.ok_or_else(|| too_long(seed))?;
            finish(context, &args.account, wallet, &made, &args.built).await
        }
        NonceAccountCommand::Show(args) => show(context, &args).await,
        NonceAccountCommand::Advance(WithState { args, .. }) => {
            let wallet = wallet_address(context, &args.account.seed.wallet).await?;
            let account = account_address(&args.account, wallet)?;
            let advance = [Instruction::advance_nonce(account, wallet)];
            finish(context, &args.account.seed, wallet, &advance, &args.built).await
        }
        NonceAccountCommand::Close(WithState { args, .. }) => {
            let wallet = wallet_address(context, &args.account.seed.wallet).await?;
            let account = account_address(&args.account, wallet)?;
            let close = [Instruction::withdraw_nonce(account, wallet, wallet, args.lamports)];
            finish(context, &args.account.seed, wallet, &close, &args.built).await
        }
    }
}

async fn wallet_address(context: &Context, id: &str) -> Result<Address, Fail> {
    address_of(&context.connect("client").await?, id).await
}

/// Like [`wallet_address`], for an address that is printed: the nodes must confirm it.
async fn wallet_to_fund(context: &Context, id: &str) -> Result<Address, Fail> {
    let client = context.connect("client").await?;
    let (policy, hash) = active_policy_and_hash(&client).await?;
    let wallet = policy.wallets().values().find(|wallet| wallet.id.as_str() == wallet_id(id));
    let wallet = wallet
        .ok_or_else(|| Fail::invalid(format_args!("the active policy has no wallet {id}")))?;
    let funding = check_funding(context, &client, Some(hash)).await?;

    let confirmed = client.confirmed_wallet(id).await?;
    let address = solana_address(&confirmed)?;
    funding.check_shares(&confirmed.key_id, client.cluster().threshold, wallet.chain)?;
    Ok(address)
}

fn too_long(seed: &str) -> Fail {
    Fail::invalid(format_args!("--seed {seed}: longer than 32 bytes"))
}

/// The address of the selected nonce account.
fn account_address(args: &NonceAccountArgs, wallet: Address) -> Result<Address, Fail> {
    match &args.account {
        Some(text) => Ok(Address::from_bytes(base58_bytes("--nonce-account", text)?)),
        None => {
            let seed = &args.seed.seed;
            build::nonce_account(wallet, seed).ok_or_else(|| too_long(seed))
        }
    }
}

/// Builds a message from the instructions, and writes or submits it.
async fn finish(
    context: &Context,
    account: &NonceSeedArgs,
    wallet: Address,
    instructions: &[Instruction],
    built: &BuiltArgs,
) -> Result<Reply, Fail> {
    let blockhash = match &built.blockhash {
        Some(text) => base58_bytes("--blockhash", text)?,
        None => OPEN,
    };
    let message = build::message(wallet, instructions, blockhash, Version::Legacy);
    let message = message.map_err(Fail::invalid)?;

    let Some(path) = &built.out else {
        let submit = built.submit(&account.wallet, message);
        return request::submit::run(context, &submit).await;
    };

    disk::write_new(path, &message)?;
    let path = path.display().to_string();
    Ok(Reply::new(
        format!(
            "wrote {path}; submit it with `quorate request submit --wallet {} --tx {path}`",
            account.wallet
        ),
        json!({"message": path, "wallet": account.wallet}),
    ))
}

async fn show(context: &Context, args: &NonceAccountShowArgs) -> Result<Reply, Fail> {
    let id = &args.account.seed.wallet;
    let wallet = wallet_to_fund(context, id).await?;
    let address = account_address(&args.account, wallet)?;
    let mut human = format!("account    {address}\nwallet     {id}, {wallet}\n");

    let Some(path) = &args.data else {
        human.push_str(&format!(
            "fetch its data from your Solana node, for example with\n  solana account {address} --output json\nand run this command again with --data"
        ));
        let json =
            json!({"account": address.to_string(), "wallet": id, "address": wallet.to_string()});
        return Ok(Reply::new(human, json));
    };

    let Account { nonce, lamports, address: named } = data::read(path)?;
    if named.is_some_and(|named| named != address) {
        let message = format!("{}: the data is for another account than {address}", path.display());
        return Err(
            Fail::invalid(message).hint("select the account with --nonce-account or --seed")
        );
    }

    let authority = nonce.authority;
    let value = Address::from_bytes(nonce.value);
    let is_ours = authority == wallet;
    human.push_str(&format!(
        "authority  {authority}{}\nnonce      {value}\n",
        if is_ours {
            ", the wallet"
        } else {
            ", which is not the wallet: it cannot use this account"
        }
    ));
    if let Some(lamports) = lamports {
        human.push_str(&format!("lamports   {lamports}\n"));
    }

    let json = json!({
        "account": address.to_string(), "wallet": id, "address": wallet.to_string(),
        "authority": authority.to_string(), "is_wallets": is_ours, "nonce": value.to_string(), "lamports": lamports,
    });
    let exit = if is_ours { Exit::Done } else { Exit::CheckFailed };
    Ok(Reply::new(human, json).exit(exit))
}
