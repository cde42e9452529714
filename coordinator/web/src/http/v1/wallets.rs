//! Wallets, their addresses, and the allow-list.

use quorate_core::{
    hd::{ChildKey, DerivationPath},
    keys::PublicKeyPackage,
};
use quorate_policy::{
    address,
    chain::Chain,
    document::{AddressEntry, Document},
    id::WalletId,
};
use quorate_policy::{
    chain::implementation, child_range::ChildRange, document::children::children_of,
};
use quorate_proto::v1::{self as wire, Failure, FailureCode};
use serde::Serialize;
use utoipa::ToSchema;

use super::{CURSOR, Call, Form, Hex, LIMIT, NAME, Parameter, Problem, Route, present};

/// The highest non-hardened child index.
const LAST_INDEX: u32 = (1 << 31) - 1;

const WALLET: Parameter =
    Parameter { name: "id", about: "The wallet's id in the policy.", form: NAME };
const BRANCH: Parameter = Parameter {
    name: "branch",
    about: "Bitcoin only: the addresses below the wallet, 0 for receiving and 1 for change. Left out: the wallet's own.",
    form: Form::Number(0, 1),
};
const FIRST: Parameter = Parameter {
    name: "from_index",
    about: "With `branch`: the index to begin at.",
    form: Form::Number(0, LAST_INDEX as u64),
};
const FIRST_CHILD: Parameter = Parameter {
    about: "The index to begin at. Left out: the start of the wallet's range.",
    ..FIRST
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/wallets", list)
            .named("listWallets", "List the wallets of the active policy")
            .with(&[LIMIT, CURSOR]),
        Route::get("/v1/wallets/{id}", one).named("getWallet", "Read a wallet").with(&[WALLET]),
        Route::get("/v1/wallets/{id}/addresses", addresses)
            .named("listAddresses", "List addresses that a wallet can spend from")
            .with(&[WALLET, BRANCH, FIRST, LIMIT, CURSOR]),
        Route::get("/v1/wallets/{id}/deposit-addresses", deposit_addresses)
            .named("listDepositAddresses", "List the deposit addresses of a wallet")
            .with(&[WALLET, FIRST_CHILD, LIMIT, CURSOR]),
        Route::get("/v1/allowlist", allowlist)
            .named("listAllowlist", "List the recipients that the active policy names")
            .with(&[LIMIT, CURSOR]),
    ]
}

/// A wallet. Its key and address are reported by the untrusted coordinator: compare them with your
/// own records before anybody pays there.
#[derive(Serialize, ToSchema)]
struct Wallet {
    id: String,
    chain: String,
    key_id: Hex,
    /// Whether enough nodes are connected to sign.
    ready: bool,
    /// The derivation path from the root key to the wallet's key.
    path: Vec<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<WalletKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    children: Option<WalletChildren>,
}

/// The range of a wallet's deposit addresses.
#[derive(Serialize, ToSchema)]
struct WalletChildren {
    /// The derivation path from the root key to their parent.
    parent_path: Vec<u32>,
    /// The lowest index.
    first: u32,
    /// The highest index.
    last: u32,
}

fn child_range<'d>(document: &'d Document, wallet: &str) -> Option<&'d ChildRange> {
    children_of(document, &WalletId::parse(wallet).ok()?)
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

fn child(package: &PublicKeyPackage, path: &[u32]) -> Option<ChildKey> {
    package.derive(&DerivationPath::new(path).ok()?).ok()
}

impl Wallet {
    fn new(wire: wire::WalletInfo, document: &Document) -> Self {
        let children = child_range(document, &wire.id).map(|range| {
            let (first, last) = range.indices().into_inner();
            WalletChildren { parent_path: range.parent().to_vec(), first, last }
        });

        let key = PublicKeyPackage::decode(&wire.public_package).ok().and_then(|package| {
            let own = child(&package, &wire.path)?;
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
            id: wire.id,
            chain: wire.chain,
            key_id: Hex(wire.key_id),
            ready: wire.ready,
            path: wire.path,
            key,
            address: present(wire.address),
            children,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct WalletPage {
    items: Vec<Wallet>,
    /// Left out on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
}

/// An address of a wallet.
#[derive(Serialize, ToSchema)]
struct Address {
    /// The derivation path from the root key.
    path: Vec<u32>,
    public_key: Hex,
    address: String,
}

#[derive(Serialize, ToSchema)]
struct AddressPage {
    items: Vec<Address>,
    /// Left out on the last page. A branch has 2^31 addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_cursor: Option<String>,
    /// For deposit addresses, the highest index that the watcher watches. A deposit beyond it is
    /// not credited, so hand out no such address. Left out if the books do not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_watched_index: Option<u32>,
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

#[derive(Serialize, ToSchema)]
struct RecipientPage {
    items: Vec<Recipient>,
    /// Left out on the last page. Valid until the policy changes.
    #[serde(skip_serializing_if = "Option::is_none")]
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

fn find(call: &Call) -> Result<wire::WalletInfo, Problem> {
    let id = call.text(&WALLET).unwrap_or_default();
    let found = call.calls.wallets_from(id, 1)?.pop().filter(|wallet| wallet.id == id);
    found.ok_or_else(|| {
        let failure = Failure::new(FailureCode::Unknown, "the active policy has no such wallet");
        Problem::from(failure.hint("list the wallets")).field(WALLET.name)
    })
}

async fn one(call: Call) -> Result<Wallet, Problem> {
    Ok(Wallet::new(find(&call)?, call.calls.active_policy()?.document()))
}

fn read_index(bytes: &[u8]) -> Option<u32> {
    bytes.try_into().ok().map(u32::from_be_bytes).filter(|index| *index <= LAST_INDEX)
}

async fn addresses(call: Call) -> Result<AddressPage, Problem> {
    let first = call.cursor(read_index)?.or(call.number(&FIRST)?).unwrap_or(0);
    let end = first.saturating_add(call.limit()?);
    let wallet = find(&call)?;
    let has_children = Chain::parse(&wallet.chain)
        .is_ok_and(|chain| implementation(chain.family()).info().owns_child_keys);
    let (paths, next): (Vec<Vec<u32>>, _) = match call.number(&BRANCH)? {
        None => (vec![wallet.path.clone()], None),
        Some(branch) if has_children => {
            let paths = (first..end).map(|index| [&wallet.path[..], &[branch, index]].concat());
            (paths.collect(), Some(end).filter(|end| *end <= LAST_INDEX))
        }
        // The wallet could not spend funds sent to such an address.
        Some(_) => {
            let problem = Problem::malformed(BRANCH.name, "a wallet of this chain has no branches");
            return Err(problem.hint("leave `branch` out, or list its deposit addresses"));
        }
    };
    address_page(&wallet, paths, next).await
}

async fn deposit_addresses(call: Call) -> Result<AddressPage, Problem> {
    let wallet = find(&call)?;
    let policy = call.calls.active_policy()?;
    let range = child_range(policy.document(), &wallet.id).ok_or_else(|| {
        let failure = Failure::new(FailureCode::Unknown, "the wallet has no deposit addresses");
        Problem::from(failure.hint("set `children` in the policy")).field(WALLET.name)
    })?;
    let indices = range.indices();
    let first =
        call.cursor(read_index)?.or(call.number(&FIRST_CHILD)?).unwrap_or_else(|| *indices.start());
    if !indices.contains(&first) {
        let message = format!("child {first} is outside the range {range}");
        return Err(Problem::malformed(FIRST_CHILD.name, message).hint("check the index"));
    }
    let end = first.saturating_add(call.limit()?);
    let paths = (first..end).filter_map(|index| range.path_of(index)).collect();
    let page = address_page(&wallet, paths, Some(end).filter(|end| indices.contains(end))).await?;

    // Addresses need no store, so they are listed even while it fails.
    let last_watched_index = call.calls.last_watched_index(&wallet.id).await.ok().flatten();
    Ok(AddressPage { last_watched_index, ..page })
}

/// Derives the addresses at `paths`. `next` is the first index of the following page.
async fn address_page(
    wallet: &wire::WalletInfo,
    paths: Vec<Vec<u32>>,
    next: Option<u32>,
) -> Result<AddressPage, Problem> {
    let package = PublicKeyPackage::decode(&wallet.public_package).map_err(|_| {
        Failure::new(FailureCode::NotYet, "the wallet's key is not active")
            .hint("see `quorate key list`")
    })?;
    let mut items = Vec::new();
    for path in paths {
        if let Some(key) = child(&package, &path)
            && let Ok(address) = address::of(&wallet.chain, &wallet.scheme, &key.public_key)
        {
            items.push(Address { path, public_key: Hex::of(&key.public_key), address });
        }
        // A page takes tens of milliseconds, and signatures run on the same threads.
        tokio::task::yield_now().await;
    }
    let next_cursor =
        next.filter(|_| !items.is_empty()).map(|index| hex::encode(index.to_be_bytes()));
    Ok(AddressPage { items, next_cursor, last_watched_index: None })
}

async fn allowlist(call: Call) -> Result<RecipientPage, Problem> {
    let policy = call.calls.active_policy()?;
    let hash = policy.hash().as_bytes();
    let place = call.cursor(|bytes| {
        let (hash, index) = bytes.split_first_chunk::<32>()?;
        Some((*hash, read_index(index)?))
    })?;
    let (of_policy, first) = place.unwrap_or((*hash, 0));
    if of_policy != *hash {
        let failure =
            Failure::new(FailureCode::Conflict, "the policy has changed since the previous page");
        return Err(
            Problem::from(failure.hint("start again from the first page")).field(CURSOR.name)
        );
    }
    let mut entries =
        (0_u32..).zip(policy.document().addresses()).filter(|(index, _)| *index >= first);
    let items = entries.by_ref().take(call.page_length()?).map(|(_, entry)| entry.into()).collect();
    let next_cursor =
        entries.next().map(|(index, _)| hex::encode([&hash[..], &index.to_be_bytes()].concat()));
    Ok(RecipientPage { items, next_cursor })
}
