//! `quorate wallet cancel-nonce`: uses up a nonce that holds up an EVM wallet, with approvals.

use std::{collections::BTreeSet, time::Duration};

use quorate_chain_access::evm::RawAccount;
use quorate_chain_common::initiator::{Initiator, RepeatableRequest};
use quorate_client::{Ask, Error};
use quorate_policy::{
    evaluate::approved_cancellation::KEY_PREFIX, id::WalletId, wallet_selector::wallet_id,
};
use serde_json::json;

use super::transfer::{active_policy, open_initiator};
use crate::{
    args::cancel_nonce::CancelNonceArgs, context::Context, endpoints, fail::Fail, output::Reply,
};

pub(super) async fn run(context: &Context, args: &CancelNonceArgs) -> Result<Reply, Fail> {
    let (id, key) = open_initiator(context, &args.initiator)?;
    let initiator = Initiator { id, key };
    let client = context.connect("client").await?;
    let policy = active_policy(&client).await?;
    if !policy.has_safe_meanings() {
        return Err(Fail::invalid("approvers can cancel a nonce only in schema 4")
            .hint("run `quorate policy upgrade`"));
    }
    let wallet = client.reported_wallet(&args.wallet).await?;
    let id = WalletId::parse(wallet_id(&args.wallet)).ok();
    let Some(entry) = id.and_then(|id| policy.wallets().get(&id)) else {
        return Err(Fail::invalid(format_args!("the policy has no wallet {}", args.wallet))
            .hint("see `quorate wallet list`"));
    };

    let access = endpoints::open(&args.endpoints, &BTreeSet::from([entry.chain]))?;
    let account = RawAccount::open(entry.chain, &wallet, &access).map_err(endpoints::failure)?;
    let nonce = args.nonce;
    let draft = account.draft_cancellation(nonce, entry.max_fee).await;
    let Some(raw_tx) = draft.map_err(endpoints::failure)? else {
        let human = format!("a mined or pending transaction has nonce {nonce}; nothing was sent");
        return Ok(Reply::new(human, json!({"request_id": null, "transaction_hash": null})));
    };

    // A changed key or path gives the wallet another account, with nonces of its own.
    let purpose = format!("{} {} {nonce}", entry.chain, wallet.address);
    let request = RepeatableRequest { wallet: &args.wallet, raw_tx, kind: KEY_PREFIX, purpose };
    let request_id = initiator.submit_or_resume(&client, request).await?;
    let signed = match client.wait(request_id, Duration::from_secs(args.wait)).await {
        Err(error @ Error::Ask(Ask::Approvals { .. })) => {
            return Err(Fail::from(error).hint(format_args!(
                "have the approvers run `quorate approve {request_id}`, then repeat this command"
            )));
        }
        signed => signed?,
    };
    let sent = account.broadcast(signed.signed_tx()).await;
    let hash = sent.map_err(|error| endpoints::failure(error.into()))?;

    let human = format!("cancellation of nonce {nonce} sent: transaction {hash}");
    Ok(Reply::new(human, json!({"request_id": request_id.to_string(), "transaction_hash": hash})))
}
