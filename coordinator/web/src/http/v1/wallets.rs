//! Wallets and the allow-list.

use quorate_core::{hd::DerivationPath, keys::PublicKeyPackage};
use quorate_policy::{
    child_range::ChildRange,
    document::{AddressEntry, Document, children::children_of},
    id::WalletId,
    lifetime::longest_waits,
    rule_keys::escalation_rules,
};
use quorate_proto::v1::{self as wire, FailureCode};
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{CURSOR, Call, Hex, LIMIT, NAME, Parameter, Problem, Route, present};
use crate::http::refuse;

const WALLET: Parameter =
    Parameter { name: "id", about: "The wallet's id in the policy.", form: NAME };

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/wallets", list)
            .named("listWallets", "List the wallets of the active policy")
            .with(&[LIMIT, CURSOR]),
        Route::get("/v1/wallets/{id}", read).named("getWallet", "Read a wallet").with(&[WALLET]),
        Route::get("/v1/allowlist", allowlist)
            .named("listAllowlist", "List the recipients that the active policy names")
            .with(&[LIMIT, CURSOR]),
    ]
}

/// A wallet, as the untrusted coordinator reports it. Client libraries compare it with their pins.
/// Addresses to fund come from `quorate key address`, or from a library with pins.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Wallet {
    id: String,
    chain: String,
    key_id: Hex,
    /// Whether enough nodes are connected to sign.
    ready: bool,
    /// The derivation path from the root key to the wallet's key.
    path: Vec<u32>,
    key: Option<WalletKey>,
    /// Unverified. Never pay to it.
    address: Option<String>,
    children: Option<WalletChildren>,
    suffixed_children: Option<WalletChildren>,
    /// The highest deposit index that the watcher follows. Left out in a list, and without books.
    last_watched_index: Option<u32>,
    /// The delays that can apply to its requests. Left out if there are none.
    delays: Option<Vec<WalletDelay>>,
}

/// The longest wait under a rule, a budget or a restriction. A request's lifetime must include it.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct WalletDelay {
    delay_ms: u64,
    /// The initiators to whom it applies. Left out if it applies to all.
    initiators: Option<Vec<String>>,
}

fn delays_of(document: &Document, wallet: &str) -> Option<Vec<WalletDelay>> {
    let of_budgets = escalation_rules(document);
    let rules = document.rules().iter().chain(document.bounds()).chain(&of_budgets);
    let mut delays = Vec::new();
    for (rule, delay_ms) in longest_waits(rules, wallet) {
        let initiators = rule.matches.initiators.as_ref();
        delays.push(WalletDelay {
            delay_ms,
            initiators: initiators.map(|ids| ids.iter().map(ToString::to_string).collect()),
        });
    }
    (!delays.is_empty()).then_some(delays)
}

/// The range of a wallet's deposit addresses: `suffixed_children` if it has a `suffix`, and otherwise
/// `children`. A client that ignores the suffix thus gets no range instead of wrong addresses.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct WalletChildren {
    /// The derivation path from the root key to the step before the index.
    parent_path: Vec<u32>,
    /// The lowest index.
    first: u32,
    /// The highest index.
    last: u32,
    /// The steps after the index. Left out if there are none.
    suffix: Option<Vec<u32>>,
}

impl From<&ChildRange> for WalletChildren {
    fn from(range: &ChildRange) -> Self {
        let (first, last) = range.indices().into_inner();
        let suffix = (!range.suffix().is_empty()).then(|| range.suffix().to_vec());
        Self { parent_path: range.parent().to_vec(), first, last, suffix }
    }
}

/// The public side of a wallet's key, once that is active.
#[derive(Serialize, ToSchema)]
struct WalletKey {
    /// `ecdsa`, `bip340` or `ed25519`.
    scheme: String,
    /// At the wallet's path: 32 bytes for Ed25519, 33 for secp256k1.
    public_key: Hex,
    /// At the wallet's path.
    chain_code: Hex,
    root_public_key: Hex,
    root_chain_code: Hex,
    /// The encoded public key package.
    public_package: Hex,
}

impl Wallet {
    fn new(wire: wire::WalletInfo, document: &Document) -> Self {
        let range = WalletId::parse(&wire.id).ok().and_then(|id| children_of(document, &id));
        let (children, suffixed_children) = match range {
            Some(range) if range.suffix().is_empty() => (Some(range.into()), None),
            range => (None, range.map(WalletChildren::from)),
        };

        let key = PublicKeyPackage::decode(&wire.public_package).ok().and_then(|package| {
            let own = package.derive(&DerivationPath::new(wire.path.as_slice()).ok()?).ok()?;
            Some(WalletKey {
                scheme: wire.scheme,
                public_key: Hex::of(&own.public_key),
                chain_code: Hex::of(&own.chain_code),
                root_public_key: Hex(wire.public_key),
                root_chain_code: Hex::of(package.chain_code()),
                public_package: Hex(wire.public_package),
            })
        });

        Self {
            delays: delays_of(document, &wire.id),
            id: wire.id,
            chain: wire.chain,
            key_id: Hex(wire.key_id),
            ready: wire.ready,
            path: wire.path,
            key,
            address: present(wire.address),
            children,
            suffixed_children,
            last_watched_index: None,
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct WalletPage {
    items: Vec<Wallet>,
    /// Left out on the last page.
    next_cursor: Option<String>,
}

/// An entry of the allow-list.
#[derive(Serialize, ToSchema)]
struct Recipient {
    label: String,
    chain: String,
    address: String,
    /// The assets that may be sent there.
    assets: Vec<String>,
    usable_after_ms: u64,
}

impl From<&AddressEntry> for Recipient {
    fn from(entry: &AddressEntry) -> Self {
        Self {
            label: entry.label.clone(),
            chain: entry.chain.to_string(),
            address: entry.to.to_string(),
            assets: entry.assets.iter().map(ToString::to_string).collect(),
            usable_after_ms: entry.usable_after_ms,
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct RecipientPage {
    items: Vec<Recipient>,
    /// Left out on the last page. Valid until the policy changes.
    next_cursor: Option<String>,
}

async fn list(call: Call) -> Result<WalletPage, Problem> {
    let first = call.cursor(|bytes| WalletId::parse(str::from_utf8(bytes).ok()?).ok())?;
    let length = call.page_length()?;
    let mut wallets = call
        .calls
        .wallets_from(first.as_ref().map_or("", WalletId::as_str), length.saturating_add(1))?;
    let next_cursor = wallets.get(length).map(|next| hex::encode(&next.id));
    wallets.truncate(length);
    let policy = call.calls.active_policy()?;
    let items = wallets.into_iter().map(|wallet| Wallet::new(wallet, policy.document())).collect();
    Ok(WalletPage { items, next_cursor })
}

async fn read(call: Call) -> Result<Wallet, Problem> {
    let id = call.text(&WALLET).unwrap_or_default();
    let Some(found) = call.calls.wallets_from(id, 1)?.pop().filter(|wallet| wallet.id == id) else {
        let message = "the active policy has no such wallet";
        return Err(refuse(FailureCode::Unknown, message, "list the wallets").field(WALLET.name));
    };

    let mut wallet = Wallet::new(found, call.calls.active_policy()?.document());
    if wallet.children.is_some() || wallet.suffixed_children.is_some() {
        wallet.last_watched_index = call.calls.last_watched_index(&wallet.id).await?;
    }
    Ok(wallet)
}

async fn allowlist(call: Call) -> Result<RecipientPage, Problem> {
    let policy = call.calls.active_policy()?;
    let hash = policy.hash().as_bytes();
    // A cursor is the hash of the policy, and the index of the next entry.
    let cursor = call.cursor(|bytes| {
        let (hash, index) = bytes.split_first_chunk::<32>()?;
        Some((*hash, u32::from_be_bytes(index.try_into().ok()?)))
    })?;
    let (of_policy, first) = cursor.unwrap_or((*hash, 0));
    if of_policy != *hash {
        let message = "the policy has changed since the previous page";
        let problem = refuse(FailureCode::Conflict, message, "start again from the first page");
        return Err(problem.field(CURSOR.name));
    }

    let mut entries =
        (0_u32..).zip(policy.document().addresses()).filter(|(index, _)| *index >= first);
    let items = entries.by_ref().take(call.page_length()?).map(|(_, entry)| entry.into()).collect();
    let next_cursor =
        entries.next().map(|(index, _)| hex::encode([&hash[..], &index.to_be_bytes()].concat()));
    Ok(RecipientPage { items, next_cursor })
}
