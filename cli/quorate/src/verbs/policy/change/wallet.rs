//! `quorate wallet add`, `wallet asset add` and `wallet limit set`.

use quorate_client::PublicKey;
use quorate_founding::sample;
use quorate_policy::chain::{Chain, implementation};
use quorate_policy_editors::{
    ApprovalTerms, Draft, EditError, Spending,
    asset::{NewToken, TokenContract},
    limit::NewLimit,
    listed,
    wallet::{Children, NewWallet, PaymentTerms, Purpose, RecipientList},
};

use super::{Change, service};
use crate::{
    args::change::{AssetAddArgs, LimitSetArgs, SpendingArgs, WalletAddArgs},
    context::Context,
    fail::Fail,
    output::Reply,
    verbs::policy::wallet_keys::{ConfirmedKey, confirmed_key, key_list},
};

/// The index at which a range such as `m/0/*` ends.
const LAST_INDEX: u32 = (1 << 31) - 1;

pub(in crate::verbs) async fn add(context: &Context, args: &WalletAddArgs) -> Result<Reply, Fail> {
    let mut change = Change::open(context, &args.change).await?;
    // The commented example would only mislead next to a real wallet.
    let text = change.draft.text().replacen(sample::TEMPLATE, "", 1);
    change.draft = Draft::parse(text).map_err(EditError::from)?;

    let wallet = new_wallet(args);
    wallet.check(&change.draft)?;
    let mut edited = wallet.apply(&change.draft, key_id(context, args).await?)?;
    if matches!(wallet.purpose, Purpose::Payments(_)) {
        edited = service::add_founding_relayer(context, edited, &wallet)?;
    }
    Ok(change.finish(context, &args.change, edited).await?.field("list", wallet.list_name().into()))
}

fn new_wallet(args: &WalletAddArgs) -> NewWallet {
    let purpose = match args.daily_count {
        Some(daily_count) => {
            Purpose::Messages { daily_count, approval: spending(&args.spending).approval }
        }
        None => Purpose::Payments(Box::new(payment_terms(args))),
    };
    NewWallet {
        name: args.name.clone(),
        chain: args.chain,
        path: args.path.clone(),
        initiators: args.initiators.clone(),
        purpose,
    }
}

fn payment_terms(args: &WalletAddArgs) -> PaymentTerms {
    let list = RecipientList {
        name: args.list.clone(),
        approvals: args.list_approvals,
        delay: args.list_delay,
    };
    let children = match &args.children {
        Some(range) => Some(Children::Range(range.clone())),
        None if args.deposit_addresses => Some(Children::BelowPath),
        None => None,
    };
    PaymentTerms {
        spending: spending(&args.spending),
        list: if args.any_recipient { None } else { Some(list) },
        coin: args.coin.clone(),
        children,
        max_change_index: args.max_change_index,
        max_fee: args.max_fee.clone(),
    }
}

fn spending(args: &SpendingArgs) -> Spending {
    Spending {
        daily_limit: args.daily_limit.clone(),
        approve_above: args.approve_above.clone(),
        approval: ApprovalTerms {
            approvals: args.approvals,
            group: args.group.clone(),
            delay: args.delay,
        },
        widen_existing_rules: args.widen_existing_rules,
    }
}

/// Returns the id of the wallet's key. A name counts only if a threshold of nodes have signed that
/// it belongs to that key, so the coordinator cannot substitute another.
async fn key_id(context: &Context, args: &WalletAddArgs) -> Result<[u8; 32], Fail> {
    let name = args.from_key.as_deref().unwrap_or_else(|| args.name.as_str());
    let mut id = [0; 32];
    if hex::decode_to_slice(name, &mut id).is_ok() {
        // An id also serves without a cluster, so the key may remain unknown.
        if has_open_range(args)
            && let Some(keys) = key_list(context).await
            && let Some(info) = keys.iter().find(|info| *info.key_id == id)
        {
            check_private_children(name, &PublicKey::decode(&info.public_package)?)?;
        }
        return Ok(id);
    }

    let hint = "`quorate key list` shows the keys; without an approver's or operator's certificate or the coordinator, pass the key's id with --from-key";
    let ConfirmedKey { key, is_imported } = confirmed_key(context, name, hint).await?;
    check_scheme(name, &key, args.chain)?;
    if is_imported && !implementation(args.chain.family()).decodes_effects() {
        let message = format!("key {name} was imported, so nodes sign no opaque message with it");
        return Err(Fail::invalid(message).hint("generate a new key with `quorate key create`"));
    }
    if has_open_range(args) {
        check_private_children(name, &key)?;
    }
    Ok(key.id())
}

/// Returns whether the wallet can get new deposit addresses without end. A range with a last index
/// can describe addresses that are in use already, whose funds must stay spendable.
fn has_open_range(args: &WalletAddArgs) -> bool {
    args.deposit_addresses
        || args.children.as_ref().is_some_and(|range| *range.indices().end() == LAST_INDEX)
}

fn check_private_children(name: &str, key: &PublicKey) -> Result<(), Fail> {
    if *key.chain_code() != [0; 32] {
        return Ok(());
    }
    let message = format!(
        "key {name} was imported with a chain code of zeros, so anybody could list its deposit addresses"
    );
    Err(Fail::invalid(message).hint(
        "take new deposit addresses from a key of `quorate key create`; for those in use already, pass their first and last index, as in --children m/0/0-999",
    ))
}

fn check_scheme(name: &str, key: &PublicKey, chain: Chain) -> Result<(), Fail> {
    let family = implementation(chain.family());
    let mut schemes = Vec::from_iter(family.info().schemes.iter().map(|scheme| scheme.as_str()));
    if !family.decodes_effects() {
        // An opaque chain is named after its only scheme.
        schemes.retain(|scheme| family.parse_network(scheme) == Some(chain));
    }
    if schemes.contains(&key.scheme()) {
        return Ok(());
    }

    let message =
        format!("key {name} has the scheme {}, which cannot sign for {chain}", key.scheme());
    let schemes = listed(schemes);
    Err(Fail::invalid(message).hint(format_args!("use a key with one of these schemes: {schemes}")))
}

pub(in crate::verbs) async fn add_asset(
    context: &Context,
    args: &AssetAddArgs,
) -> Result<Reply, Fail> {
    let contract = match (args.token, args.decimals) {
        (Some(address), Some(decimals)) => Some(TokenContract { address, decimals }),
        _ => None,
    };
    let token = NewToken {
        name: args.name.clone(),
        wallet: args.wallet.clone(),
        contract,
        spending: spending(&args.spending),
        like: args.like.clone(),
        address_labels: args.recipients.clone(),
    };
    let change = Change::open(context, &args.change).await?;
    let edited = token.apply(&change.draft)?;

    let asset = token.asset(edited.document(), edited.wallet(&args.wallet)?.chain)?;
    Ok(change.finish(context, &args.change, edited).await?.field("asset", asset.to_string().into()))
}

pub(in crate::verbs) async fn set_limit(
    context: &Context,
    args: &LimitSetArgs,
) -> Result<Reply, Fail> {
    let limit = NewLimit {
        wallet: args.wallet.clone(),
        amount: args.amount.clone(),
        asset: args.asset,
        window: if args.per_payment { None } else { Some(args.window) },
        rules: args.rules.clone(),
    };
    let change = Change::open(context, &args.change).await?;
    change.finish(context, &args.change, limit.apply(&change.draft)?).await
}
