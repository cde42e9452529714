//! Finds watched addresses of 20 bytes in call data and events, at any offset. Such a
//! *mention* is a hint that a contract may have paid the address.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use alloy_sol_types::{SolCall as _, sol};
use quorate_policy::chain::Address;
use serde_json::value::RawValue;
use tokio::sync::Mutex;

use crate::{
    changes::Mention,
    directory::{Accounts, Directory},
    rpc::RpcError,
    unreadable::words,
};

/// With two bits set for each address, at most one offset in 250 needs a lookup.
const BITS_PER_ADDRESS: usize = 32;
const MIN_BITS: usize = 1 << 16;
/// The most mentions of one block. The rotation over all addresses covers any others.
pub(crate) const MAX_MENTIONS: usize = 10_000;

sol! {
    function transfer(address to, uint256 amount);
    function transferFrom(address from, address to, uint256 amount);
}

type RawAddress = [u8; 20];

/// The conversions between a family's addresses and their form in contracts.
#[derive(Clone, Copy)]
pub(crate) struct AddressCodec {
    pub(crate) encode: fn(Address) -> Option<RawAddress>,
    pub(crate) decode: fn(RawAddress) -> Option<Address>,
}

/// A Bloom filter. Addresses are hashes, so their own bytes select the bits.
struct AddressFilter(Vec<u64>);

impl AddressFilter {
    fn of(accounts: &Accounts, codec: AddressCodec) -> Self {
        let bits = accounts.count().saturating_mul(BITS_PER_ADDRESS).max(MIN_BITS);
        let mut filter = Self(vec![0; bits.next_power_of_two() / 64]);
        for [a, b, c, d, e, f, g, h, ..] in accounts.addresses().filter_map(codec.encode) {
            for (index, bit) in [[a, b, c, d], [e, f, g, h]].map(|bytes| filter.position(bytes)) {
                if let Some(word) = filter.0.get_mut(index) {
                    *word |= bit;
                }
            }
        }
        filter
    }

    /// Returns the index of a word, and the mask of a bit in it.
    fn position(&self, bytes: [u8; 4]) -> (usize, u64) {
        let number = u32::from_le_bytes(bytes);
        let index = usize::try_from(number / 64).unwrap_or(0) & self.0.len().saturating_sub(1);
        (index, 1_u64.wrapping_shl(number))
    }

    fn may_contain(&self, &[a, b, c, d, e, f, g, h, ..]: &RawAddress) -> bool {
        let is_set = |bytes| {
            let (index, bit) = self.position(bytes);
            self.0.get(index).is_some_and(|word| word & bit != 0)
        };
        is_set([a, b, c, d]) && is_set([e, f, g, h])
    }
}

/// The filter of the directory that a block reader has used last.
pub(crate) struct FilterCache {
    codec: AddressCodec,
    last: Mutex<Option<(Weak<Accounts>, Arc<AddressFilter>)>>,
}

impl FilterCache {
    pub(crate) fn new(codec: AddressCodec) -> Self {
        Self { codec, last: Mutex::default() }
    }

    pub(crate) async fn scanner<'a>(
        &self,
        directory: &'a Directory,
    ) -> Result<MentionScanner<'a>, RpcError> {
        let codec = self.codec;
        let accounts = Arc::downgrade(&directory.accounts);
        let mut last = self.last.lock().await;
        if let Some((known, filter)) = &*last
            && known.ptr_eq(&accounts)
        {
            return Ok(MentionScanner { directory, codec, filter: Arc::clone(filter) });
        }

        // A million addresses take seconds to convert on Tron.
        let all = Arc::clone(&directory.accounts);
        let filter = tokio::task::spawn_blocking(move || Arc::new(AddressFilter::of(&all, codec)));
        let filter = filter.await.map_err(|error| {
            RpcError::Unavailable(format!("failed to index the watched addresses: {error}"))
        })?;
        *last = Some((accounts, Arc::clone(&filter)));
        Ok(MentionScanner { directory, codec, filter })
    }
}

/// A search for the addresses of one directory.
pub(crate) struct MentionScanner<'a> {
    pub(crate) directory: &'a Directory,
    codec: AddressCodec,
    filter: Arc<AddressFilter>,
}

impl MentionScanner<'_> {
    /// Returns the watched addresses in these bytes.
    pub(crate) fn find(&self, bytes: &[u8]) -> impl Iterator<Item = Address> {
        let candidates = bytes.array_windows().filter(|raw| self.filter.may_contain(raw));
        candidates
            .copied()
            .filter_map(self.codec.decode)
            .filter(|address| self.directory.has(*address))
    }

    /// Returns the watched addresses in the hexadecimal strings of JSON of any shape.
    pub(crate) fn find_in_json(&self, json: &RawValue) -> BTreeSet<Address> {
        let mut found = BTreeSet::new();
        for bytes in words(json).filter_map(|word| alloy_primitives::hex::decode(word).ok()) {
            found.extend(self.find(&bytes));
        }
        found
    }
}

/// Returns whether a call to a token is a transfer. Other calls can pay out coins, as one that
/// unwraps them does.
pub(crate) fn is_token_transfer(input: &[u8]) -> bool {
    [transferCall::SELECTOR, transferFromCall::SELECTOR]
        .iter()
        .any(|selector| input.starts_with(selector))
}

/// The mentions of one block.
#[derive(Default)]
pub(crate) struct MentionSet(BTreeSet<Mention>);

impl MentionSet {
    pub(crate) fn add(&mut self, found: impl IntoIterator<Item = Address>, own: Option<&str>) {
        for address in found {
            // Anybody can fill the set, but only a watched key can send an own transaction.
            if own.is_some() || self.0.len() < MAX_MENTIONS {
                self.0.insert(Mention { address, own_transaction: own.map(str::to_owned) });
            }
        }
    }

    pub(crate) fn into_sorted(self) -> Vec<Mention> {
        self.0.into_iter().collect()
    }
}
