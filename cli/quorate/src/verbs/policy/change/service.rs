//! `quorate relayer add`: adds the services of policy fragments.

use quorate_founding::enrollment::{PolicyFragment, ServiceKey, ServiceRole};
use quorate_policy_editors::{
    Draft, EditError, ErrorKind,
    service::{self, NamedKey, NewServices, Role, Service},
    wallet::NewWallet,
};

use super::Change;
use crate::{
    args::relayer::RelayerAddArgs,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::policy::{founders, vaults::main_address},
};

pub(in crate::verbs) async fn add(context: &Context, args: &RelayerAddArgs) -> Result<Reply, Fail> {
    let mut services = Vec::new();
    for path in &args.fragments {
        services.push(service_of(&PolicyFragment::read(path)?, &path.to_string_lossy()));
    }
    if args.observers.is_some() && services.iter().all(|service| service.role != Role::Observer) {
        return Err(Fail::new(Exit::Usage, "--observers needs an observer's fragment")
            .hint("pass the fragment of a new or present observer too"));
    }
    let mut services = NewServices {
        services,
        wallets: args.wallets.clone(),
        daily_count: args.daily_count,
        observers: args.observers,
        ..NewServices::default()
    };

    let change = Change::open(context, &args.change).await?;
    // The cluster is asked only for the main addresses that new rules need.
    let edited = loop {
        match services.apply(&change.draft) {
            Err(EditError { kind: ErrorKind::MissingMainAddress(wallet), .. }) => {
                let address = main_address(context, change.draft.wallet(&wallet)?).await?;
                services.main_addresses.insert(wallet, address);
            }
            result => break result?,
        }
    };
    change.finish(context, &args.change, edited).await
}

/// Gives a new wallet of the first policy the founding file's first relayer for its chain.
pub(super) fn add_founding_relayer(
    context: &Context,
    mut draft: Draft,
    wallet: &NewWallet,
) -> Result<Draft, Fail> {
    let file = if draft.is_first() { founders::accepted(context)? } else { None };
    let Some(file) = file else {
        return Ok(draft);
    };

    let chain = wallet.chain;
    let mut fragments = file.founders().flat_map(|host| &host.fragments);
    let relayer = fragments
        .find(|fragment| fragment.role == ServiceRole::Relayer && fragment.chains.contains(&chain));
    let Some(relayer) = relayer else {
        let note = format!("no founder relays on {chain}; `quorate relayer add` adds a relayer");
        draft.notes.push(note);
        return Ok(draft);
    };
    let relayer = service_of(relayer, "the founding file");
    Ok(service::add_founding_relayer(&draft, &relayer, &wallet.name)?)
}

fn service_of(fragment: &PolicyFragment, origin: &str) -> Service {
    let named = |service: &ServiceKey| NamedKey { id: service.id.clone(), key: service.key };
    Service {
        origin: origin.to_owned(),
        cluster_id: fragment.cluster_id.clone(),
        role: match fragment.role {
            ServiceRole::Relayer => Role::Relayer,
            ServiceRole::Observer => Role::Observer,
            ServiceRole::Watcher => Role::Watcher,
            ServiceRole::Sweeper => Role::Sweeper,
        },
        identity: named(&fragment.service),
        chains: fragment.chains.clone(),
        top_up: fragment.top_up.as_ref().map(named),
    }
}
