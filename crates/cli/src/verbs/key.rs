//! `quorate key`.

mod age;
pub(super) mod deposit;
pub(super) mod export;
mod import;
mod reshare;
mod wallet_chains;
mod watch;

use std::time::Duration;

use quorate_client::{
    Client, PublicKey, ceremony,
    keys::{self, Child},
};
use quorate_node_cli::clock::now_ms;
use quorate_policy::{cluster::ClusterFile, document::Wallet, governance::KeyOperation};
use quorate_proto::{
    keys::DerivationPath,
    states::{KeyStatus, ShareState, Stateful as _},
    v1::KeyInfo,
};
use serde_json::{Value, json};

use self::{wallet_chains::WalletChains, watch::WatchOnlyWallet};
use super::{
    cluster::fitness::{check_funding, warn_unless_fit},
    order,
    transfer::active_policy,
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

/// Runs the subcommand.
///
/// # Errors
/// The coordinator is unreachable or refuses the request, or key generation fails.
pub(crate) async fn run(context: &Context, command: KeyCommand) -> Result<Reply, Fail> {
    match command {
        KeyCommand::Create(args) => create(context, &args).await,
        KeyCommand::Import(args) => import::run(context, &args).await,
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
            let matter = ceremony::draft_retirement(&client.key(&args.key).await?, &args.reason)?;
            order::place(context, &client, &KeyOperation::Retire(matter), &args.order).await
        }
    }
}

async fn create(context: &Context, args: &KeyCreateArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let threshold = match args.threshold {
        Some(threshold) => threshold,
        None => client.cluster_info().await?.threshold,
    };

    let progress = Progress::spinner(context.output, "generating the key on its nodes");
    let end = client
        .create_key_on(&args.nodes, &args.name, &args.scheme, threshold, |told| {
            progress.message(&format!("key generation: {}", told.stage));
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

    let confirmed = confirmed(context, client.cluster(), &info);
    let is_fit = warn_unless_fit(context, &client).await;
    let child = key.child(&keys::path("m")?)?;
    let key_id = hex::encode(&end.key_id);
    let public_key = hex::encode(&end.public_key);
    let human = format!(
        "key         {}\nkey id      {key_id}\nscheme      {}\nthreshold   {threshold}\npublic key  {public_key}\n{}{}\n\
         To use it, add a wallet for it to the policy: `quorate wallet add --help`",
        args.name,
        args.scheme,
        lines(&child.addresses()),
        confirmed.line,
    );

    let json = json!({
        "name": args.name, "key_id": key_id, "scheme": args.scheme, "threshold": threshold,
        "public_key": public_key, "address": first(&child), "addresses": object_of(&child.addresses()),
        "chain_code": hex::encode(key.chain_code()), "request_id": hex::encode(&end.request_id),
        "confirmed_by": confirmed.json, "confirmed": confirmed.enough,
        "fit_for_funds": is_fit,
    });
    Ok(Reply::new(human, json))
}

/// Returns a child's address on one chain, or else on each main network, with the chain's name.
fn addresses<'a>(child: &Child, chain: Option<&'a str>) -> Result<Vec<(&'a str, String)>, Fail> {
    match chain {
        Some(chain) => Ok(vec![(chain, child.address(chain)?)]),
        None => Ok(child.addresses()),
    }
}

fn lines(addresses: &[(&str, String)]) -> String {
    addresses.iter().map(|(chain, address)| format!("address     {address}  ({chain})\n")).collect()
}

fn object_of(addresses: &[(&str, String)]) -> Value {
    addresses.iter().cloned().collect()
}

/// The address on the scheme's most common chain.
fn first(child: &Child) -> Option<String> {
    child.addresses().into_iter().next_back().map(|(_, address)| address)
}

async fn list(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let mut keys = client.keys().await?;

    // The coordinator chooses the address by the scheme alone, and an opaque wallet's key cannot
    // spend from that one.
    let policy = active_policy(&client).await.ok();
    for info in &mut keys {
        if let Some(chain) = WalletChains::new(policy.as_ref(), &info.key_id).opaque()
            && let Some(key) = public(info)?
            && let Ok(address) = key.address(&chain, &keys::path("m")?)
        {
            info.address = address;
        }
    }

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
    let json = json!({"keys": keys.iter().map(|key| object(key, now_ms)).collect::<Vec<_>>()});
    Ok(Reply::new(human, json))
}

/// The time that the nodes get to confirm a new key.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(10);

/// The nodes that signed that the key has this name, as text and JSON.
struct Confirmations {
    line: String,
    json: Value,
    enough: bool,
}

/// Collects the confirmations, and warns on standard error if there are too few.
fn confirmed(context: &Context, cluster: &ClusterFile, info: &KeyInfo) -> Confirmations {
    let nodes = keys::confirmed_by(cluster, info);
    let enough = nodes.len() >= usize::from(cluster.threshold);
    if !enough && !info.public_package.is_empty() {
        context.output.must_see(&format!(
            "WARNING: only {} of the {} required nodes confirm that this is the key {}. Pay nothing to it: start the nodes and ask again; if this persists, suspect the coordinator.",
            nodes.len(),
            cluster.threshold,
            info.name
        ));
    }
    Confirmations {
        line: format!("confirmed   by the signatures of nodes {nodes:?}\n"),
        json: json!(nodes),
        enough,
    }
}

/// Fetches a new key, waiting for its nodes' confirmations.
async fn wait_for_confirmations(client: &Client, name: &str) -> Result<KeyInfo, Fail> {
    let waited = std::time::Instant::now();
    loop {
        let info = client.key(name).await?;
        let confirmed = keys::confirmed_by(client.cluster(), &info).len();
        if confirmed >= usize::from(client.cluster().threshold)
            || waited.elapsed() > CONFIRMED_WITHIN
        {
            return Ok(info);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn find(client: &Client, wanted: &str) -> Result<KeyInfo, Fail> {
    select(client.keys().await?, wanted)
}

/// Selects the single key with this name, id or id prefix. Aborted generations leave their name
/// free, so the latest of them is chosen only if nothing else matches.
fn select(keys: Vec<KeyInfo>, wanted: &str) -> Result<KeyInfo, Fail> {
    let matching =
        keys.into_iter().filter(|k| k.name == wanted || hex::encode(&k.key_id).starts_with(wanted));
    let (mut aborted, mut found): (Vec<_>, Vec<_>) =
        matching.partition(|key| key.is(KeyStatus::Aborted));
    match (found.pop().or_else(|| aborted.pop()), found.pop()) {
        (Some(key), None) => Ok(key),
        _ => Err(Fail::invalid(format_args!("{wanted} does not select exactly one key"))
            .hint("`quorate key list` shows names and ids")),
    }
}

/// Decodes an active key's package, and checks it against the id and public key that the
/// coordinator reports.
fn public(info: &KeyInfo) -> Result<Option<PublicKey>, Fail> {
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

/// A wallet's key, as the nodes report it.
pub(super) struct WalletKey {
    pub(super) key: PublicKey,
    pub(super) main_address: String,
    pub(super) is_confirmed: bool,
}

impl WalletKey {
    /// Finds the key by its id, and warns on standard error if too few nodes confirm it.
    pub(super) fn find(
        context: &Context,
        client: &Client,
        listed: &[KeyInfo],
        wallet: &Wallet,
    ) -> Result<Self, Fail> {
        let inactive = || {
            let message = format!("the key of wallet {} is not active", wallet.id);
            Fail::new(Exit::Unavailable, message).hint("`quorate key list` shows the keys")
        };
        let info = listed.iter().find(|info| *info.key_id == wallet.key_id).ok_or_else(inactive)?;
        let key = public(info)?.ok_or_else(inactive)?;

        let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?;
        let main_address = key.address(&wallet.chain.to_string(), &path)?;
        let is_confirmed = confirmed(context, client.cluster(), info).enough;
        Ok(Self { key, main_address, is_confirmed })
    }
}

async fn show(context: &Context, args: &KeyShowArgs) -> Result<Reply, Fail> {
    let path = keys::path(&args.path)?;
    let client = context.connect("operator").await?;
    let info = find(&client, &args.key).await?;
    let key = public(&info)?;
    let confirmed = confirmed(context, client.cluster(), &info);

    let (wallets, policy) = WalletChains::fetch(&client, &info.key_id).await;
    let chain = wallets.opaque();

    if let (Some(path), Some(_)) = (&args.package, &key) {
        let text = format!("{}\n", hex::encode(&info.public_package));
        disk::write_new(path, text.as_bytes())?;
    }

    let child = match &key {
        Some(key) => Some((key, key.child(&path)?)),
        None => None,
    };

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

    let mut json = object(&info, now_ms);
    if let (Some((key, child)), Value::Object(fields)) = (child, &mut json) {
        let addresses = addresses(&child, chain.as_deref())?;
        wallets.warn_if_unspendable(context.output, &addresses);
        let funding = check_funding(context, &client, policy).await?;
        fields.insert("fit_for_funds".to_owned(), funding.is_fit.into());

        // The confirmations do not cover the address that the coordinator reports.
        let root = key.child(&keys::path("m")?)?;
        let address = match &chain {
            Some(chain) => root.address(chain)?,
            None => first(&root).unwrap_or_default(),
        };
        fields.insert("address".to_owned(), address.into());

        let chain_code = hex::encode(key.chain_code());
        let watched = WatchOnlyWallet::new(key, chain.as_deref().unwrap_or(watch::MAIN), &path);
        human.push_str(&confirmed.line);
        fields.insert("confirmed_by".to_owned(), confirmed.json);
        let is_confirmed = confirmed.enough && funding.is_policy_confirmed;
        fields.insert("confirmed".to_owned(), is_confirmed.into());
        human.push_str(&format!("chain code  {chain_code}\n"));

        if !path.indices().is_empty() {
            human.push_str(&format!(
                "path        {path}\nchild key   {}\n",
                hex::encode(child.public_key())
            ));
        }
        human.push_str(&lines(&addresses));
        human.push_str(&watched.lines());

        fields.insert("chain_code".to_owned(), chain_code.into());
        fields.insert("descriptors".to_owned(), watched.json());
        fields.insert("path".to_owned(), path.to_string().into());
        fields.insert("child_key".to_owned(), hex::encode(child.public_key()).into());
        fields.insert("addresses".to_owned(), object_of(&addresses));
    }
    Ok(Reply::new(human, json))
}

async fn address(context: &Context, name: &str, args: &KeyAddressArgs) -> Result<Reply, Fail> {
    let path = keys::path(&args.path)?;
    let client = context.connect("operator").await?;
    let info = find(&client, name).await?;
    let key = public(&info)?.ok_or_else(|| {
        Fail::new(
            Exit::Unavailable,
            format_args!("key {} is {} and has no address yet", info.name, info.state),
        )
    })?;

    let confirmed = confirmed(context, client.cluster(), &info);
    let (wallets, policy) = WalletChains::fetch(&client, &info.key_id).await;
    let funding = check_funding(context, &client, policy.filter(|_| args.chain.is_none())).await?;
    let chain = args.chain.clone().or_else(|| wallets.opaque());
    wallets.warn_if_unspendable(context.output, &addresses(&key.child(&path)?, chain.as_deref())?);

    let watched = WatchOnlyWallet::new(&key, chain.as_deref().unwrap_or(watch::MAIN), &path);
    let paths = match args.count {
        Some(count) => (0..count)
            .map(|index| keys::path(&format!("{path}/{index}")))
            .collect::<Result<Vec<_>, _>>()?,
        None => vec![path.clone()],
    };

    let mut human = String::new();
    let mut rows = Vec::new();
    for path in &paths {
        let child = key.child(path)?;
        for (chain, address) in addresses(&child, chain.as_deref())? {
            human.push_str(&format!("{address}  {path}  {chain}\n"));
            rows.push(json!({
                "path": path.to_string(), "chain": chain, "address": address,
                "public_key": hex::encode(child.public_key()),
            }));
        }
    }

    // On standard error, so that every line of standard output is an address.
    let how = watched.lines();
    if !how.is_empty() && !context.output.is_json() {
        context.output.note(how.trim_end());
    }

    let json = json!({
        "key": info.name, "key_id": hex::encode(&info.key_id), "addresses": rows,
        "confirmed": confirmed.enough && funding.is_policy_confirmed,
        "descriptors": watched.json(), "fit_for_funds": funding.is_fit,
    });
    Ok(Reply::new(human, json))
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
            Some(told)
                if !matches!(told.state(), Some(ShareState::Active | ShareState::Pending)) =>
            {
                format!("{} ({})", holder.node, told.state)
            }
            _ => holder.node.to_string(),
        })
        .collect();
    format!("nodes {}", members.join(", "))
}

fn object(key: &KeyInfo, now_ms: u64) -> Value {
    let mut object = json!({
        "name": key.name, "key_id": hex::encode(&key.key_id), "scheme": key.scheme, "epoch": key.epoch,
        "state": key.state, "public_key": hex::encode(&key.public_key), "address": key.address,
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
