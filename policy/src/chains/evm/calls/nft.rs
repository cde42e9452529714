//! The safe transfers of ERC-721 and ERC-1155. The collection is the asset, and the amount is the
//! number of items.
//!
//! The `CallReader` collects the effects of calls: the transfers that rules match, and the summary
//! that approvers read. A *headline* (`Wording`) describes one transfer to approvers in a line.

use alloy_dyn_abi::{DynSolType, DynSolValue};

use super::call::{ADDRESS, BYTES, UINT, account, arguments, bytes, number};
use super::{Call, CallError, CallReader};
use crate::base::amount::Amount;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::Transfer;
use crate::chains::transaction::wording::Wording;
use crate::chains::types::{Address, Asset, Chain, Kind};

/// `safeTransferFrom` of ERC-721, without and with data.
const ERC721: [u8; 4] = [0x42, 0x84, 0x2e, 0x0e];
const ERC721_WITH_DATA: [u8; 4] = [0xb8, 0x8d, 0x4f, 0xde];
/// `safeTransferFrom` and `safeBatchTransferFrom` of ERC-1155.
const ERC1155: [u8; 4] = [0xf2, 0x42, 0x43, 0x2a];
const ERC1155_BATCH: [u8; 4] = [0x2e, 0xb2, 0xc2, 0xd6];

/// Returns the name of an NFT transfer function.
pub(super) const fn function(selector: [u8; 4]) -> Option<&'static str> {
    match selector {
        ERC721 | ERC721_WITH_DATA | ERC1155 => Some("safeTransferFrom"),
        ERC1155_BATCH => Some("safeBatchTransferFrom"),
        _ => None,
    }
}

/// The items of one id that a call transfers.
struct Items {
    id: Amount,
    /// `None` for ERC-721, where an id is one item.
    count: Option<Amount>,
}

/// The way in which the id of an ERC-721 transfer is counted.
///
/// Some fungible tokens have ERC-721's selectors, with an amount in place of the id. Counting such
/// a call as one item would evade their limits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IdCounting {
    /// As one item.
    Item,
    /// As one item in the summary, and as an amount in limits and thresholds.
    AmountInLimits,
    /// As an amount everywhere.
    Amount,
}

impl CallReader<'_> {
    /// Reads a call for which [`function`] has this name.
    pub(super) fn read_nft(
        &mut self,
        function: &'static str,
        call: &Call<'_>,
    ) -> Result<(), DecodeError> {
        call.without_value(function)?;

        let single = |id| vec![Items { id: number(&id), count: None }];
        let counted = |(id, count)| Items { id: number(id), count: Some(number(count)) };
        let (from, to, items, data) = match call.selector() {
            Some(ERC721) => {
                let [from, to, id] = arguments(function, &[ADDRESS, ADDRESS, UINT], call)?;
                (from, to, single(id), DynSolValue::Bytes(Vec::new()))
            }
            Some(ERC721_WITH_DATA) => {
                let types = [ADDRESS, ADDRESS, UINT, BYTES];
                let [from, to, id, data] = arguments(function, &types, call)?;
                (from, to, single(id), data)
            }
            Some(ERC1155) => {
                let types = [ADDRESS, ADDRESS, UINT, UINT, BYTES];
                let [from, to, id, count, data] = arguments(function, &types, call)?;
                (from, to, vec![Items { id: number(&id), count: Some(number(&count)) }], data)
            }
            _ => {
                let list = || DynSolType::Array(Box::new(UINT));
                let types = [ADDRESS, ADDRESS, list(), list(), BYTES];
                let [from, to, ids, counts, data] = arguments(function, &types, call)?;
                let [ids, counts] = [&ids, &counts].map(|list| list.as_array().unwrap_or_default());
                if ids.is_empty() || ids.len() != counts.len() {
                    let ids = ids.len();
                    let amounts = counts.len();
                    return Err(CallError::NftBatch { ids, amounts }.into());
                }
                (from, to, ids.iter().zip(counts).map(counted).collect(), data)
            }
        };

        let template = Transfer {
            from: Address::Ethereum(account(&from)),
            ..call.transfer(Kind::Erc20Transfer, Asset::Erc20(call.to), account(&to), Amount::ZERO)
        };
        let is_counted = items.iter().all(|items| items.count.is_some());
        let counting = if is_counted { IdCounting::Item } else { self.id_counting(call.to) };
        for items in &items {
            self.push_items(&template, Address::Ethereum(call.to), items, counting)?;
        }

        let data = bytes(&data);
        if !data.is_empty() {
            // The recipient's hook gets the data, and may forward the items to anybody.
            self.remarks.has_data = true;
            self.caveats.has_memo = true;
            self.mention(format!("the data of {function}"), data);
            self.line(format!("the recipient gets {} bytes of data to act on", data.len()));
            self.raw_data(data);
        }
        Ok(())
    }

    fn push_items(
        &mut self,
        transfer: &Transfer,
        collection: Address,
        Items { id, count }: &Items,
        counting: IdCounting,
    ) -> Result<(), DecodeError> {
        let from = transfer.from;
        let to = transfer.to;
        let single_item = Amount::from_u64(1);
        if counting == IdCounting::AmountInLimits {
            self.remarks.counted_amounts.insert(self.transfers.len(), single_item.max(*id));
        }

        let items = match count {
            Some(count) => format!("{count} of NFT {id} (ERC-1155)"),
            None => format!("NFT {id} (ERC-721)"),
        };
        let mut line = format!("transfer {items} of collection {collection} from {from} to {to}");

        let (amount, wording) = if counting == IdCounting::Amount {
            let amount = single_item.max(*id);
            line.push_str(&format!(
                "; counted as {amount} base units, because the policy does not give this token 0 decimals"
            ));
            let template =
                format!("{{amount}}, or NFT {id} if the token is a collection, to {{to}}");
            (amount, Wording::new(template).counted_as("as NFTs or amounts"))
        } else {
            let wording = Wording::new(format!("{items} of collection {collection} to {{to}}"));
            (count.unwrap_or(single_item), wording.counted_as("as NFTs").without_amount())
        };
        self.push_worded(Transfer { amount, ..*transfer }, vec![line], wording)
    }

    /// Returns how a token's ids are counted. They are amounts if the policy treats it as fungible,
    /// or bounds its amounts without stating its decimals. A restriction never changes the summary.
    fn id_counting(&self, token: [u8; 20]) -> IdCounting {
        if self.coin_contract(token).is_some() {
            return IdCounting::Amount;
        }
        let Some(policy) = self.context.policy else {
            return IdCounting::Item;
        };

        let chain = Chain::Ethereum(self.chain_id);
        let asset = Asset::Erc20(token);
        match policy.assets.iter().find(|entry| entry.chain == chain && entry.asset == asset) {
            Some(entry) if entry.decimals > 0 => IdCounting::Amount,
            None if policy.queries.bounds_amount(policy.id, asset) => IdCounting::Amount,
            None if policy.queries.restricts_amount(policy.id, asset) => IdCounting::AmountInLimits,
            _ => IdCounting::Item,
        }
    }
}
