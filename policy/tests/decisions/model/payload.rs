//! Generated payloads. Each builder records what it encodes, so the model's input never comes from
//! a decoder.

pub(super) mod bitcoin;
pub(super) mod evm;
pub(super) mod solana;
#[cfg(feature = "tron")]
pub(super) mod tron;

use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::payload::TransferIntent;
use quorate_policy::{address, message};
use serde::Serialize;

use super::fixture::{Fixture, Generator, NATIVE};

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Payload {
    #[serde(skip)]
    pub(super) raw: Vec<u8>,
    /// The features under which the report counts it.
    #[serde(skip)]
    pub(super) labels: Vec<&'static str>,
    /// The transaction's own expiration.
    #[serde(skip)]
    pub(super) expires_ms: Option<u64>,
    is_transfer_request: bool,
    fee_max: u64,
    rent: u64,
    has_data: bool,
    has_memo: bool,
    transfers: Vec<TransferSpec>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct TransferSpec {
    kind: &'static str,
    asset: String,
    to: String,
    amount: u64,
    selector: Option<String>,
    /// The address whose associated token account `to` is.
    owner: Option<String>,
    /// The other Bitcoin address of the key behind `to`.
    same_key: Option<String>,
    is_internal: bool,
    is_counted: bool,
    is_stake_merge: bool,
    /// The calls that lead to it, the innermost first.
    calls: Vec<CallSpec>,
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct CallSpec {
    contract: String,
    selector: Option<String>,
    is_token: bool,
}

impl TransferSpec {
    fn new(kind: &'static str, asset: &str, to: &str, amount: u64) -> Self {
        let (asset, to) = (asset.to_owned(), to.to_owned());
        Self { kind, asset, to, amount, is_counted: true, ..Self::default() }
    }

    /// Adds the call around those that are already recorded.
    fn inside(mut self, contract: &str, data: &[u8], is_token: bool) -> Self {
        if self.kind == "contract_call" && self.calls.is_empty() {
            self.selector = selector(data);
        }
        self.calls.push(CallSpec {
            contract: contract.to_owned(),
            selector: selector(data),
            is_token,
        });
        self
    }
}

fn selector(data: &[u8]) -> Option<String> {
    data.get(..4).map(|bytes| format!("0x{}", hex::encode(bytes)))
}

impl Fixture {
    fn own_address(&self, path: &[u32]) -> String {
        let (scheme, key) = (self.keys.scheme().unwrap(), self.keys.public_key_at(path).unwrap());
        address::at(Chain::parse(self.chain).unwrap(), scheme, &key).unwrap().to_string()
    }
}

impl Generator<'_> {
    pub(super) fn text_message(&self) -> Payload {
        let transfer = TransferSpec::new("message", NATIVE, &self.fixture.own_address(&[]), 0);
        Payload {
            raw: message::from_text(
                Chain::parse(self.fixture.chain).unwrap().family(),
                "Our address.",
            ),
            labels: vec!["text"],
            transfers: vec![TransferSpec { is_internal: true, ..transfer }],
            ..Payload::default()
        }
    }

    /// Returns a payment for the relayer to build.
    pub(super) fn transfer_request(&self) -> Payload {
        let (to, amount, fee_max) = (&self.fixture.addresses[0], self.amount(4), self.fee());
        let has_memo = self.fixture.has_memos && self.uses_vaults(20);
        let intent = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(amount),
            stated_amount: String::new(),
            recipient: Address::parse(to).unwrap(),
            memo: if has_memo { "invoice".to_owned() } else { String::new() },
            fee_cap: Some(Amount::from_u64(fee_max)),
            authorization: Vec::new(),
        };
        Payload {
            raw: intent.encode(),
            labels: vec!["transfer request"],
            is_transfer_request: true,
            fee_max,
            rent: self.fixture.transfer_rent,
            has_memo,
            transfers: vec![TransferSpec::new("transfer", NATIVE, to, amount)],
            ..Payload::default()
        }
    }
}
