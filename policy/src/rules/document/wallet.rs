//! Wallets and the allow-list of addresses.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::chain_name::read_chain;
use super::notation::{AmountContext, read_amount};
use super::{Document, Match, change_bound, children};
use crate::base::amount::Amount;
use crate::base::child_range::ChildRange;
use crate::base::id::WalletId;
use crate::base::path::parse_path;
use crate::base::problem::Problems;
use crate::base::text::MAX_LABEL_CHARS;
use crate::base::time::Period;
use crate::base::toml_reader::Value;
use crate::chains::types::{Address, Asset, Chain, Kind};

/// The most vaults of one wallet.
const MAX_VAULTS: usize = 16;

/// One key, or a child of it, on one chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wallet {
    /// The name.
    pub id: WalletId,
    /// The key that signs for it, 32 bytes.
    pub key_id: [u8; 32],
    /// The derivation path below that key, such as `m/0/5`; empty for the key itself. Two wallets
    /// may not share key and path if one transaction could be valid on both their chains.
    pub path: Vec<u32>,
    /// The wallet's chain.
    pub chain: Chain,
    /// The allowed transfer kinds, including those that `transfer` covers. Others are denied before
    /// any rule applies.
    pub kinds: BTreeSet<Kind>,
    /// The highest fee of one transaction, in base units of the native coin.
    pub max_fee: Amount,
    /// The highest fee at which a fee bump inherits the approvals of the payment that it replaces.
    /// If absent, it never does.
    pub max_replacement_fee: Option<Amount>,
    /// The interval of automatic share refreshes for its key. If absent, there are none.
    pub refresh_every: Option<Period>,
    /// The child keys that are the wallet's deposit addresses.
    pub children: Option<ChildRange>,
    /// The amount that each transaction counts for fees that none of its fields bounds. It applies
    /// where the chain's default is lower.
    pub fee_allowance: Option<Amount>,
    /// The highest index of a change address that may gain coins.
    pub max_change_index: Option<u32>,
    /// The addresses of its own cold storage. Limits count only the fee of a plain payment to one.
    pub vaults: BTreeSet<Address>,
}

/// One entry of the allow-list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressEntry {
    /// The display name, in any script; at most 64 characters.
    pub label: String,
    /// The chain the address is on.
    pub chain: Chain,
    /// The address.
    pub to: Address,
    /// The assets that may be sent there.
    pub assets: BTreeSet<Asset>,
    /// The time at which it was added, in Unix milliseconds; informational.
    pub added_ms: u64,
    /// The end of its cool-off, in Unix milliseconds. Until then the entry matches nothing.
    pub usable_after_ms: u64,
}

impl Document {
    /// Returns the wallets that a match covers.
    pub(crate) fn wallets_matching(&self, matches: &Match) -> impl Iterator<Item = &Wallet> {
        let named = matches.wallets.iter().flatten();
        let all = matches.wallets.is_none().then(|| self.wallets.values());
        named.filter_map(|id| self.wallets.get(id)).chain(all.into_iter().flatten())
    }
}

pub(super) fn read_wallet(
    value: &Value<'_, '_>,
    context: &AmountContext,
    has_safe_meanings: bool,
    problems: &mut Problems<'_>,
) -> Option<Wallet> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, WalletId::parse));
    let key_id = table.required("key_id", problems, |v, p| v.parsed(p, parse_hex32));
    let path = table.optional("path", problems, |v, p| v.parsed(p, parse_path));
    let children = table.optional("children", problems, children::read);
    let chain = table.required("chain", problems, |v, p| read_chain(v, p));
    let kinds = table.required("kinds", problems, |v, p| {
        let kinds = v.set(p, |item, p| item.parsed(p, Kind::parse))?;
        if kinds.is_empty() { v.fault("a wallet needs at least one kind", p) } else { Some(kinds) }
    });

    let units = context.on(chain);
    let fee = |v: &Value<'_, '_>, p: &mut Problems<'_>| {
        read_amount(v, units.as_ref(), Some(Asset::Native), p)
    };
    let max_fee = if chain.is_none_or(Chain::decodes_effects) {
        table.required("max_fee", problems, fee)
    } else {
        if let Some(found) = table.take("max_fee") {
            found.fault::<()>("no fee is known for an opaque wallet; remove this key", problems);
        }
        Some(Amount::ZERO)
    };
    let max_replacement_fee = table.optional("max_replacement_fee", problems, fee);
    let fee_allowance = table.optional("fee_allowance", problems, |v, p| {
        p.note_schema_2_syntax();
        let chain = chain?;
        if !chain.implementation().has_fee_allowance() {
            return v.fault(format!("fee_allowance is not supported on {chain}; remove it"), p);
        }
        fee(v, p)
    });
    let max_change_index =
        table.optional("max_change_index", problems, |v, p| change_bound::read(v, chain?, p));
    let vaults = table.optional("vaults", problems, |v, p| {
        if !has_safe_meanings {
            return v.fault("vaults need schema 4; run `quorate policy upgrade`", p);
        }
        read_vaults(v, chain?, p)
    });
    let refresh_every = table.optional("refresh_every", problems, |v, p| {
        let every = v.parsed(p, Period::parse)?;
        if every.as_ms() == 0 {
            return v.fault("the interval must not be zero; omit it to disable refresh", p);
        }
        Some(every)
    });
    table.finish(problems);

    let chain = chain?;
    let kinds = kinds?;
    let max_fee = max_fee?;
    let max_replacement_fee = max_replacement_fee?;
    if max_replacement_fee.is_some_and(|max| max > max_fee) {
        return value.fault(
            "max_replacement_fee is above max_fee, the cap for every transaction of the wallet",
            problems,
        );
    }

    let family = chain.implementation().info();
    if max_replacement_fee.is_some() && !family.has_replacements {
        return value.fault(
            format!(
                "max_replacement_fee is not supported on {}: payments there cannot be replaced",
                family.prefix
            ),
            problems,
        );
    }

    Some(Wallet {
        id: id?,
        key_id: key_id?,
        path: path?.unwrap_or_default(),
        chain,
        kinds: Kind::meant_among(kinds, family.kinds),
        max_fee,
        max_replacement_fee,
        refresh_every: refresh_every?,
        children: children?,
        fee_allowance: fee_allowance?,
        max_change_index: max_change_index?,
        vaults: vaults?.unwrap_or_default(),
    })
}

fn read_vaults(
    value: &Value<'_, '_>,
    chain: Chain,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<Address>> {
    let vaults = value.one_or_more(problems, Address::read)?;
    if vaults.len() > MAX_VAULTS {
        return value.fault(format!("a wallet has at most {MAX_VAULTS} vaults"), problems);
    }
    match vaults.iter().find(|vault| !chain.decodes_effects() || !vault.is_on(chain)) {
        Some(vault) => value.fault(format!("{vault} is not an address on {chain}"), problems),
        None => Some(vaults),
    }
}

pub(super) fn read_address(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<AddressEntry> {
    let mut table = value.table(problems)?;
    let label = table.required("label", problems, |v, p| v.label(MAX_LABEL_CHARS, p));
    let chain = table.required("chain", problems, |v, p| read_chain(v, p));
    let to = table.required("to", problems, |v, p| v.parsed(p, Address::read));
    let assets = table.required("assets", problems, |v, p| v.one_or_more(p, Asset::read));
    let added = table.required("added", problems, Value::instant);
    let usable_after = table.required("usable_after", problems, Value::instant);
    table.finish(problems);

    let entry = AddressEntry {
        label: label?,
        chain: chain?,
        to: to?,
        assets: assets?,
        added_ms: added?,
        usable_after_ms: usable_after?,
    };

    if !entry.to.is_on(entry.chain) {
        return value.fault("the address does not belong to this chain", problems);
    }
    if entry.usable_after_ms < entry.added_ms {
        return value.fault("usable_after is before added", problems);
    }
    Some(entry)
}

/// Reads 32 bytes as 64 lower-case hexadecimal digits.
pub(super) fn parse_hex32(text: &str) -> Result<[u8; 32], &'static str> {
    let mut bytes = [0; 32];
    let lower = !text.chars().any(|c| c.is_ascii_uppercase());
    match hex::decode_to_slice(text, &mut bytes) {
        Ok(()) if lower => Ok(bytes),
        _ => Err("expected 64 lower-case hexadecimal digits"),
    }
}
