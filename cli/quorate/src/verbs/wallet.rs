//! `quorate wallet`.

use super::{
    allowance, cancel_nonce, nonce_account, pins,
    policy::{change, listing},
    rpc,
};
use crate::{
    args::{
        change::{AssetCommand, LimitCommand, WalletCommand},
        rpc::RpcCommand,
    },
    certificate_metrics,
    context::Context,
    fail::Fail,
    output::Reply,
};

pub(super) async fn run(context: &Context, command: WalletCommand) -> Result<Reply, Fail> {
    match command {
        WalletCommand::Add(args) => Box::pin(change::wallet::add(context, &args)).await,
        WalletCommand::List => Box::pin(listing::wallets(context)).await,
        WalletCommand::Pins(args) => Box::pin(pins::run(context, &args)).await,
        WalletCommand::Asset(AssetCommand::Add(args)) => {
            Box::pin(change::wallet::add_asset(context, &args)).await
        }
        WalletCommand::Vault(command) => Box::pin(change::vault::run(context, &command)).await,
        WalletCommand::Limit(LimitCommand::Set(args)) => {
            Box::pin(change::wallet::set_limit(context, &args)).await
        }
        WalletCommand::Allowance(command) => Box::pin(allowance::run(context, command)).await,
        WalletCommand::CancelNonce(args) => Box::pin(cancel_nonce::run(context, &args)).await,
        WalletCommand::NonceAccount(command) => {
            Box::pin(nonce_account::run(context, command)).await
        }
        WalletCommand::Rpc(RpcCommand::Serve(args)) => {
            let listen = args.metrics;
            let serving = Box::pin(rpc::serve(context, args));
            certificate_metrics::serve_during(context, listen, "rpc", serving).await
        }
    }
}
