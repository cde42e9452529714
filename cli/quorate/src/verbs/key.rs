//! `quorate key`.

mod addresses;
mod age;
pub(super) mod deposit;
pub(super) mod export;
mod import;
mod reshare;
mod watch;

use std::time::Duration;

use quorate_client::{
    Client, PublicKey, ceremony,
    keys::{self, Child},
};
use quorate_node_cli::clock::now_ms;
use quorate_policy::{chain::Chain, document::Wallet, governance::KeyOperation};
use quorate_proto::{
    keys::DerivationPath,
    states::{KeyStatus, ShareState, Stateful as _},
    v1::KeyInfo,
};
use serde_json::{Value, json};

use self::{addresses::AddressChains, watch::WatchOnlyWallet};
use super::{
    cluster::funding::{FundingCheck, withheld},
    order,
};
use crate::{
    args::{
        KeyAddressArgs, KeyCommand, KeyCreateArgs, KeyReshareArgs, KeyShowArgs, offline::WithState,
    },
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Progress, Reply},
};

pub(crate) async fn run(context: &Context, command: KeyCommand) -> Result<Reply, Fail> {
    match command {
        KeyCommand::Create(args) => create(context, &args).await.map_err(may_exist),
        KeyCommand::Import(args) => import::run(context, &args).await.map_err(may_exist),
        KeyCommand::List => list(context).await,
        KeyCommand::Show(args) => show(context, &args).await,
        KeyCommand::Address(args) => match &args.key {
            Some(key) => address(context, key, &args).await,
            None => deposit::list(context, &args).await,
        },
        KeyCommand::Refresh(WithState { args, .. }) => {
            reshare::run(context, &args.keys, &[], None, &args.dealing, &args.order).await
        }
        KeyCommand::Reshare(WithState { args, .. }) => {
            let KeyReshareArgs { keys, nodes, threshold, dealing, order } = args;
            reshare::run(context, &keys, &nodes, threshold, &dealing, &order).await
        }
        KeyCommand::Export(args) => export::begin(context, &args.args).await,
        KeyCommand::ExportConsent(args) => export::consent(context, &args).await,
        KeyCommand::ExportFetch(args) => export::fetch(context, &args).await,
        KeyCommand::ExportOpen(args) => export::open_file(context, &args),
        KeyCommand::Retire(WithState { args, .. }) => {
            let client = context.connect("operator").await?;
            let retirement =
                ceremony::draft_retirement(&client.key(&args.key).await?, &args.reason)?;
            order::place(context, &client, &KeyOperation::Retire(retirement), &args.order).await
        }
    }
}

/// Says what to do after a key generation or an import whose outcome is unknown.
fn may_exist(fail: Fail) -> Fail {
    fail.hint_if_unavailable(
        "see `quorate key list`; repeat the command if the key is missing or aborted",
    )
}

async fn create(context: &Context, args: &KeyCreateArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let threshold = match args.threshold {
        Some(threshold) => threshold,
        None => client.cluster_info().await?.threshold,
    };

    let progress = Progress::spinner(context.output, "generating the key on its nodes");
    let end = client
        .create_key_on(&args.nodes, &args.name, &args.scheme, threshold, |update| {
            progress.message(&format!("key generation: {}", update.stage));
        })
        .await?;
    let info = wait_for_confirmations(&client, &args.name).await?;
    drop(progress);

    let key = PublicKey::decode(&end.public_package)?;
    if key.bytes() != end.public_key
        || key.id()[..] != end.key_id[..]
        || info.key_id != end.key_id
        || info.public_key != end.public_key
    {
        return Err(Fail::new(
            Exit::Security,
            "the public key package does not match the announced key",
        ));
    }

    let NewKeyFunding { is_fit, chains } = check_new_key(context, &client, &info, &key).await;
    let shown = addresses(&key.child(&keys::path("m")?)?, chains.as_deref().unwrap_or_default())?;
    let refusal = chains.as_ref().err().map(withheld);
    let confirmed = Confirmations::new(&client, &info);
    let key_id = hex::encode(&end.key_id);
    let public_key = hex::encode(&end.public_key);
    let human = format!(
        "key         {}\nkey id      {key_id}\nscheme      {}\nthreshold   {threshold}\npublic key  {public_key}\n{}{}{}\n\
         To use it, add a wallet for it to the policy: `quorate wallet add --help`",
        args.name,
        args.scheme,
        address_lines(&shown),
        withheld_line(refusal.as_deref()),
        confirmed.line(),
    );

    let chain_code = chains.is_ok().then(|| hex::encode(key.chain_code()));
    let json = json!({
        "name": args.name, "key_id": key_id, "scheme": args.scheme, "threshold": threshold,
        "public_key": public_key, "address": default_address(&shown), "addresses": addresses_by_chain(&shown),
        "chain_code": chain_code, "request_id": hex::encode(&end.request_id),
        "confirmed_by": confirmed.nodes, "confirmed": confirmed.reach_threshold,
        "fit_for_funds": is_fit, "addresses_withheld": refusal,
    });
    Ok(Reply::new(human, json))
}

/// The nodes' verdict on funding a new key.
struct NewKeyFunding {
    /// The JSON field `fit_for_funds`.
    is_fit: Option<bool>,
    /// The chains on which its addresses are shown, or why they are withheld.
    chains: Result<Vec<Chain>, Fail>,
}

async fn check_new_key(
    context: &Context,
    client: &Client,
    info: &KeyInfo,
    key: &PublicKey,
) -> NewKeyFunding {
    match AddressChains::fetch(context, client, None).await {
        Ok(chains) => {
            NewKeyFunding { is_fit: chains.funding.is_fit, chains: chains.of_new_key(info, key) }
        }
        Err(fail) => NewKeyFunding { is_fit: None, chains: Err(fail) },
    }
}

struct ChainAddress {
    chain: String,
    address: String,
}

/// Returns a child's address on each chain.
fn addresses(child: &Child, chains: &[Chain]) -> Result<Vec<ChainAddress>, Fail> {
    let names = chains.iter().map(Chain::to_string);
    names.map(|chain| Ok(ChainAddress { address: child.address(&chain)?, chain })).collect()
}

fn address_lines(addresses: &[ChainAddress]) -> String {
    let line = |ChainAddress { chain, address }: &_| format!("address     {address}  ({chain})\n");
    addresses.iter().map(line).collect()
}

fn withheld_line(refusal: Option<&str>) -> String {
    refusal.map(|cause| format!("addresses   withheld: {cause}\n")).unwrap_or_default()
}

fn addresses_by_chain(addresses: &[ChainAddress]) -> Value {
    addresses.iter().map(|shown| (shown.chain.as_str(), shown.address.as_str())).collect()
}

/// The address on the scheme's most common chain, which the list has last.
fn default_address(addresses: &[ChainAddress]) -> Option<&str> {
    addresses.last().map(|shown| shown.address.as_str())
}

/// The JSON field `address`, derived locally: the one that the coordinator reports is not signed.
fn root_address(key: &PublicKey, chains: &[Chain]) -> Result<Value, Fail> {
    let root = key.child(&keys::path("m")?)?;
    Ok(default_address(&addresses(&root, chains)?).into())
}

async fn list(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let keys = client.keys().await?;

    let now_ms = now_ms()?;
    let mut human = String::new();
    for key in &keys {
        human.push_str(&format!(
            "{:<16} {:<8} {:<8} {}-of-{} epoch {} {:<28} {}\n",
            key.name,
            key.scheme,
            key.state,
            key.threshold,
            key.holders.iter().filter(|holder| holder.member).count(),
            key.epoch,
            age::short(key, now_ms),
            hex::encode(&key.key_id)
        ));
    }
    if keys.is_empty() {
        human.push_str("no keys yet; create one with `quorate key create NAME`");
    }
    if !context.output.is_json() {
        return Ok(Reply::new(human, Value::Null));
    }

    let chains = AddressChains::fetch(context, &client, None).await.ok();
    let address_of = |info: &KeyInfo| {
        let key = checked_key(info).ok()??;
        root_address(&key, &chains.as_ref()?.default_chains(info, &key).ok()?).ok()
    };
    let objects = keys.iter().map(|info| object(info, address_of(info).as_ref(), now_ms));
    Ok(Reply::new(human, json!({"keys": objects.collect::<Value>()})))
}

/// The time that the nodes get to confirm a new key.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(10);

/// The nodes that signed that the key has this name.
struct Confirmations {
    nodes: Vec<u16>,
    reach_threshold: bool,
}

impl Confirmations {
    fn new(client: &Client, info: &KeyInfo) -> Self {
        let nodes = keys::confirmed_by(client.cluster(), info);
        Self { reach_threshold: nodes.len() >= usize::from(client.cluster().threshold), nodes }
    }

    fn line(&self) -> String {
        format!("confirmed   by the signatures of nodes {:?}\n", self.nodes)
    }
}

/// Fetches a new key, waiting for its nodes' confirmations.
async fn wait_for_confirmations(client: &Client, name: &str) -> Result<KeyInfo, Fail> {
    let started = std::time::Instant::now();
    loop {
        let info = client.key(name).await?;
        if Confirmations::new(client, &info).reach_threshold || started.elapsed() > CONFIRMED_WITHIN
        {
            return Ok(info);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Selects the single key with this name, id or id prefix. Aborted generations leave their name
/// free, so the latest of them is chosen only if nothing else matches.
fn select(keys: Vec<KeyInfo>, wanted: &str) -> Result<KeyInfo, Fail> {
    let matching = keys
        .into_iter()
        .filter(|key| key.name == wanted || hex::encode(&key.key_id).starts_with(wanted));
    let (mut aborted, mut found): (Vec<_>, Vec<_>) =
        matching.partition(|key| key.is(KeyStatus::Aborted));
    let key = if found.len() > 1 { None } else { found.pop().or_else(|| aborted.pop()) };
    key.ok_or_else(|| {
        Fail::invalid(format_args!("{wanted} does not select exactly one key"))
            .hint("`quorate key list` shows names and ids")
    })
}

/// Decodes an active key's package, and checks it against the id and public key that the
/// coordinator reports. Returns `None` for a key that has no package yet.
fn checked_key(info: &KeyInfo) -> Result<Option<PublicKey>, Fail> {
    if info.public_package.is_empty() {
        return Ok(None);
    }
    let key = PublicKey::decode(&info.public_package)?;
    if key.id()[..] != info.key_id[..] || key.bytes() != info.public_key {
        return Err(Fail::new(
            Exit::Security,
            format_args!("the public key package of {} belongs to another key", info.name),
        ));
    }
    Ok(Some(key))
}

/// The key of a wallet whose addresses are safe to fund.
pub(super) struct WalletKey {
    pub(super) key: PublicKey,
    pub(super) main_address: String,
}

impl WalletKey {
    /// Finds the key of a wallet in the policy that `funding` confirms. Fails unless the wallet's
    /// addresses are safe to fund.
    pub(super) fn find(
        funding: &FundingCheck,
        listed: &[KeyInfo],
        wallet: &Wallet,
    ) -> Result<Self, Fail> {
        let inactive = || {
            let message = format!("the key of wallet {} is not active", wallet.id);
            Fail::new(Exit::Unavailable, message).hint("`quorate key list` shows the keys")
        };
        let info = listed.iter().find(|info| *info.key_id == wallet.key_id).ok_or_else(inactive)?;
        let key = checked_key(info)?.ok_or_else(inactive)?;
        funding.check_key(info, wallet.chain)?;

        let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?;
        let main_address = key.address(&wallet.chain.to_string(), &path)?;
        Ok(Self { key, main_address })
    }
}

async fn show(context: &Context, args: &KeyShowArgs) -> Result<Reply, Fail> {
    let path = keys::path(&args.path)?;
    let client = context.connect("operator").await?;
    let info = select(client.keys().await?, &args.key)?;
    let key = checked_key(&info)?;

    if let (Some(path), Some(_)) = (&args.package, &key) {
        let text = format!("{}\n", hex::encode(&info.public_package));
        disk::write_new(path, text.as_bytes())?;
    }

    let mut human = format!(
        "key         {}\nkey id      {}\nscheme      {}\nstate       {}\nepoch       {}\nthreshold   {}\nheld by     {}\npublic key  {}\n",
        info.name,
        hex::encode(&info.key_id),
        info.scheme,
        info.state,
        info.epoch,
        info.threshold,
        holders(&info),
        hex::encode(&info.public_key),
    );
    let now_ms = now_ms()?;
    human.push_str(&age::lines(&info, now_ms));

    let Some(key) = key else {
        return Ok(Reply::new(human, object(&info, None, now_ms)));
    };

    let confirmed = Confirmations::new(&client, &info);
    human.push_str(&confirmed.line());
    let fetched = AddressChains::fetch(context, &client, None).await;
    let is_fit = fetched.as_ref().ok().and_then(|chains| chains.funding.is_fit);
    let reply = match fetched.and_then(|chains| chains.default_chains(&info, &key)) {
        Ok(chains) => {
            let json = object(&info, Some(&root_address(&key, &chains)?), now_ms);
            show_addresses(Reply::new(human, json), &key, &path, &chains)?
        }
        Err(fail) => {
            let refusal = withheld(&fail);
            human.push_str(&withheld_line(Some(&refusal)));
            Reply::new(human, object(&info, None, now_ms))
                .field("addresses", json!({}))
                .field("descriptors", json!({}))
                .field("addresses_withheld", refusal.into())
        }
    };
    Ok(reply
        .field("fit_for_funds", is_fit.into())
        .field("confirmed_by", confirmed.nodes.into())
        .field("confirmed", confirmed.reach_threshold.into()))
}

/// Adds the addresses at a path, and the data that derives them, to the output of `key show`.
fn show_addresses(
    reply: Reply,
    key: &PublicKey,
    path: &DerivationPath,
    chains: &[Chain],
) -> Result<Reply, Fail> {
    let child = key.child(path)?;
    let child_key = hex::encode(child.public_key());
    let chain_code = hex::encode(key.chain_code());
    let shown = addresses(&child, chains)?;
    let watched = WatchOnlyWallet::new(key, chains, path);

    let mut human = format!("chain code  {chain_code}\n");
    if !path.indices().is_empty() {
        human.push_str(&format!("path        {path}\nchild key   {child_key}\n"));
    }
    human.push_str(&address_lines(&shown));
    human.push_str(&watched.lines());

    Ok(reply
        .line(&human)
        .field("chain_code", chain_code.into())
        .field("descriptors", watched.json())
        .field("path", path.to_string().into())
        .field("child_key", child_key.into())
        .field("addresses", addresses_by_chain(&shown))
        .field("addresses_withheld", Value::Null))
}

async fn address(context: &Context, name: &str, args: &KeyAddressArgs) -> Result<Reply, Fail> {
    let path = keys::path(&args.path)?;
    let client = context.connect("operator").await?;
    let info = select(client.keys().await?, name)?;
    let key = checked_key(&info)?.ok_or_else(|| {
        Fail::new(
            Exit::Unavailable,
            format_args!("key {} is {} and has no address yet", info.name, info.state),
        )
    })?;

    let source = AddressChains::fetch(context, &client, Some(args)).await?;
    let chains = match &args.chain {
        Some(name) => {
            let chain = Chain::parse(name).map_err(Fail::invalid)?;
            source.check(&info, chain)?;
            vec![chain]
        }
        None => source.default_chains(&info, &key)?,
    };

    let watched = WatchOnlyWallet::new(&key, &chains, &path);
    let parent = key.child(&path)?;
    let mut human = String::new();
    let mut rows = Vec::new();
    let mut add = |child: &Child| -> Result<(), Fail> {
        let path = child.path();
        for ChainAddress { chain, address } in addresses(child, &chains)? {
            if context.output.is_json() {
                rows.push(json!({
                    "path": path.to_string(), "chain": chain, "address": address,
                    "public_key": hex::encode(child.public_key()),
                }));
            } else {
                human.push_str(&format!("{address}  {path}  {chain}\n"));
            }
        }
        Ok(())
    };
    match args.count {
        Some(count) => (0..count).try_for_each(|index| add(&parent.child(&[index])?))?,
        None => add(&parent)?,
    }

    // On standard error, so that every line of standard output is an address.
    let descriptors = watched.lines();
    if !descriptors.is_empty() && !context.output.is_json() {
        context.output.note(descriptors.trim_end());
    }

    let json = json!({
        "key": info.name, "key_id": hex::encode(&info.key_id),
        "confirmed": true, "descriptors": watched.json(), "fit_for_funds": source.funding.is_fit,
    });
    Ok(Reply::new(human, json).field("addresses", rows.into()))
}

/// Lists the holders by their index in the cluster file, and marks those that cannot sign.
fn holders(key: &KeyInfo) -> String {
    let members: Vec<String> = key
        .holders
        .iter()
        .filter(|holder| holder.member)
        .map(|holder| match &holder.state {
            _ if !holder.connected => format!("{} (away)", holder.node),
            // A new key is pending until its holder's next status report.
            Some(update)
                if !matches!(update.state(), Some(ShareState::Active | ShareState::Pending)) =>
            {
                format!("{} ({})", holder.node, update.state)
            }
            _ => holder.node.to_string(),
        })
        .collect();
    format!("nodes {}", members.join(", "))
}

fn object(key: &KeyInfo, address: Option<&Value>, now_ms: u64) -> Value {
    let mut object = json!({
        "name": key.name, "key_id": hex::encode(&key.key_id), "scheme": key.scheme, "epoch": key.epoch,
        "state": key.state, "public_key": hex::encode(&key.public_key), "address": address,
        "nodes": key.nodes, "threshold": key.threshold,
        "holders": key.holders.iter().filter(|holder| holder.member).map(|holder| json!({
            "node": holder.node, "index": holder.index, "connected": holder.connected,
        })).collect::<Vec<_>>(),
    });
    if let (Value::Object(fields), Value::Object(age)) = (&mut object, age::object(key, now_ms)) {
        fields.extend(age);
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aborted_generation_does_not_hide_the_key_of_its_name() {
        let selected = |states: &[&str]| {
            let keys = (0..).zip(states).map(|(created_ms, state)| KeyInfo {
                name: "hot".to_owned(),
                state: (*state).to_owned(),
                created_ms,
                ..KeyInfo::default()
            });
            select(keys.collect(), "hot").ok().map(|key| key.created_ms)
        };
        assert_eq!(selected(&["aborted", "active", "aborted"]), Some(1));
        assert_eq!(selected(&["aborted", "aborted"]), Some(1));
        assert_eq!(selected(&["active", "active"]), None);
    }
}
