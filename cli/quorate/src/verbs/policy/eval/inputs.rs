//! Collects the key and the restrictions for `quorate policy eval`.

use std::path::Path;

use quorate_client::{Client, PublicKey};
use quorate_policy::{
    deposit::resolve_sender,
    document::{Document, restriction::Restriction},
    intent::Intent,
    transaction::{Scheme, WalletKeys},
};
use quorate_proto::convert::wallet_keys::PackageKeys;

use crate::{
    args::PolicyEvalArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    verbs::policy::restriction::RestrictionDocument,
};

/// The public keys of the intent's wallet.
pub(super) enum EvalKeys {
    /// The stored key, from which all children are derived.
    Package(Box<PublicKey>),
    /// Only the key at the wallet's path.
    Single { scheme: Scheme, path: Vec<u32>, public_key: Vec<u8> },
}

impl WalletKeys for EvalKeys {
    fn scheme(&self) -> Option<Scheme> {
        match self {
            Self::Package(key) => PackageKeys(key.package()).scheme(),
            Self::Single { scheme, .. } => Some(*scheme),
        }
    }

    fn public_key_at(&self, at: &[u32]) -> Option<Vec<u8>> {
        match self {
            Self::Package(key) => PackageKeys(key.package()).public_key_at(at),
            Self::Single { path, public_key, .. } => {
                if path == at {
                    Some(public_key.clone())
                } else {
                    None
                }
            }
        }
    }
}

/// Returns the keys and the restrictions. The coordinator is asked only if no flag gives the key.
pub(super) async fn collect(
    context: &Context,
    args: &PolicyEvalArgs,
    document: &Document,
    intent: &Intent,
) -> Result<(EvalKeys, Vec<Restriction>), Fail> {
    let given = match (&args.package, &args.public_key) {
        (Some(path), _) => Some(read_package(path, intent)?),
        (None, Some(public_key)) => Some(single_key(public_key, args, document, intent)?),
        (None, None) => None,
    };

    let mut restrictions = Vec::new();
    for path in &args.restrictions {
        restrictions.push(read_restriction(path, document)?);
    }

    let (keys, client) = match (given, &args.state) {
        (Some(keys), None) => {
            if restrictions.is_empty() {
                context.output.note(
                    "evaluating without restrictions or block lists; add --state or --restriction to apply them",
                );
            }
            return Ok((keys, restrictions));
        }
        (keys, Some(state)) => (keys, context.offline(state)?),
        (None, None) => {
            let hint = "to evaluate offline, pass --state, --package or --public-key";
            (None, context.connect("client").await.map_err(|fail| fail.hint(hint))?)
        }
    };

    restrictions.extend(client.restrictions().await?.into_iter().map(|listed| listed.restriction));
    match keys {
        Some(keys) => Ok((keys, restrictions)),
        None => Ok((cluster_key(&client, intent).await?, restrictions)),
    }
}

/// Looks the key up by its id, since the document under test may add or rename the wallet.
async fn cluster_key(client: &Client, intent: &Intent) -> Result<EvalKeys, Fail> {
    let mut keys = client.reported_wallets().await?.into_iter().filter_map(|wallet| wallet.key);
    let key = keys.find(|key| key.id() == intent.key_id).ok_or_else(|| {
        Fail::invalid("no wallet of the active policy has the intent's key")
            .hint("pass the key with --package, from `quorate key show --package`")
    })?;
    Ok(EvalKeys::Package(Box::new(key)))
}

fn read_package(path: &Path, intent: &Intent) -> Result<EvalKeys, Fail> {
    let file = path.display();
    let text = bounded::read_text(path, bounded::CONFIG_FILE)?;
    let key = hex::decode(text.trim()).ok().and_then(|bytes| PublicKey::decode(&bytes).ok());
    let hint = "write it with `quorate key show KEY --package FILE`";
    match key {
        Some(key) if key.id() == intent.key_id => Ok(EvalKeys::Package(Box::new(key))),
        Some(_) => Err(Fail::invalid(format_args!("{file} is not the intent's key")).hint(hint)),
        None => Err(Fail::invalid(format_args!("{file} is not a public key package")).hint(hint)),
    }
}

fn single_key(
    public_key: &str,
    args: &PolicyEvalArgs,
    document: &Document,
    intent: &Intent,
) -> Result<EvalKeys, Fail> {
    let public_key = hex::decode(public_key)
        .ok()
        .filter(|key| matches!(key.len(), 32 | 33))
        .ok_or_else(|| Fail::invalid("--public-key is not 32 or 33 bytes in hex"))?;
    let scheme = match (args.scheme.as_deref(), public_key.len()) {
        (Some(name), _) => Scheme::parse(name).ok_or_else(|| Fail::invalid("unknown --scheme"))?,
        (None, 32) => Scheme::Ed25519,
        (None, _) => Scheme::Ecdsa,
    };

    // The evaluation reports a wallet or child that the document lacks.
    let sender = resolve_sender(document, intent).ok();
    if sender.as_ref().is_some_and(|sender| sender.child.is_some() || sender.to_child.is_some()) {
        let message = "the intent names a deposit address, which --public-key cannot derive";
        return Err(Fail::new(Exit::Usage, message).hint("pass --package or --state instead"));
    }
    let path = sender.map(|sender| sender.path).unwrap_or_default();
    Ok(EvalKeys::Single { scheme, path, public_key })
}

fn read_restriction(path: &Path, document: &Document) -> Result<Restriction, Fail> {
    let file = path.display();
    let RestrictionDocument { restriction, .. } =
        RestrictionDocument::read(path)?.ok_or_else(|| {
            Fail::invalid(format_args!("{file} is not a restriction")).hint(
                "pass a restriction's file, as from `quorate tighten deny --out` or `quorate policy blocklist import --out`",
            )
        })?;
    if restriction.cluster_id != *document.cluster_id()
        || restriction.policy_id != *document.policy_id()
    {
        let message = format!("{file} restricts another cluster or policy");
        return Err(Fail::invalid(message).hint("check its cluster_id and policy_id"));
    }
    Ok(restriction)
}
