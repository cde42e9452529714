//! A transaction's receipt, and the payments that it proves.

use std::collections::BTreeSet;

use alloy_primitives::B256;
use alloy_sol_types::SolEvent as _;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, token_address},
};
use serde::Deserialize;

use super::transaction::{Transfer, TronAddress};
use crate::{
    driver::{Inclusion, Job, Problem},
    mentions::MentionScanner,
};

/// The notes of the internal transactions that move TRX. Others describe staking, with a value too.
const PAYING_NOTES: [&[u8]; 3] = [b"call", b"create", b"suicide"];

/// `TransactionInfo`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Receipt {
    pub(super) id: String,
    pub(super) fee: u64,
    pub(super) block_number: u64,
    pub(super) block_time_stamp: u64,
    result: String,
    receipt: Execution,
    log: Vec<Log>,
    /// Empty unless the node has `vm.saveInternalTx`.
    #[serde(rename = "internal_transactions")]
    internal_transactions: Vec<InternalTransaction>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct InternalTransaction {
    caller_address: String,
    #[serde(rename = "transferTo_address")]
    recipient: String,
    #[serde(rename = "callValueInfo")]
    values: Vec<CallValue>,
    /// In hexadecimal.
    note: String,
    rejected: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CallValue {
    call_value: i64,
    /// Empty for TRX.
    token_id: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Execution {
    /// Empty unless a contract was called.
    result: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Log {
    /// Without the address prefix.
    address: String,
    topics: Vec<String>,
    data: String,
}

/// A transfer that a token reports.
pub(super) struct TokenTransfer {
    pub(super) token: Address,
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) value: (Asset, Amount),
}

/// TRX that a contract has sent.
pub(super) struct InnerPayment {
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) amount: Amount,
}

impl InternalTransaction {
    fn payment(&self) -> Option<InnerPayment> {
        let sun =
            self.values.iter().find(|value| value.token_id.is_empty() && value.call_value > 0)?;
        let note = hex::decode(&self.note).ok()?;
        let from = TronAddress::from_hex(&self.caller_address)?.to_address()?;
        let to = TronAddress::from_hex(&self.recipient)?.to_address()?;

        // A delegate call is recorded as a call of the contract to itself.
        if self.rejected || !PAYING_NOTES.contains(&note.as_slice()) || from == to {
            return None;
        }
        Some(InnerPayment { from, to, amount: sun.call_value.unsigned_abs().into() })
    }
}

impl Log {
    fn is_well_formed(&self) -> bool {
        let is_hex = |text: &str, digits| {
            text.len() == digits
                && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
        };
        let transfer = hex::encode(Transfer::SIGNATURE_HASH);
        let is_other_event = self.topics.first().is_some_and(|topic| *topic != transfer);
        is_hex(&self.address, 40)
            && self.topics.iter().all(|topic| is_hex(topic, 64))
            && (is_other_event || (self.topics.len() == 3 && is_hex(&self.data, 64)))
    }
}

impl Receipt {
    /// Returns whether its result is one that java-tron has. `SUCESS` is that program's spelling.
    pub(super) fn has_known_result(&self) -> bool {
        ["", "SUCESS", "FAILED"].contains(&self.result.as_str())
    }

    pub(super) fn has_failed(&self) -> bool {
        self.result == "FAILED"
    }

    /// Returns the transfers of these tokens, or `None` if an event is malformed.
    pub(super) fn token_transfers(&self, tokens: &BTreeSet<Asset>) -> Option<Vec<TokenTransfer>> {
        if self.has_failed() {
            return Some(Vec::new());
        }

        let mut all = Vec::new();
        for log in &self.log {
            let token = TronAddress(log.address.parse().ok()?).to_address()?;
            let Some(&asset) = tokens.iter().find(|known| token_address(**known) == Some(token))
            else {
                continue;
            };
            let topics = log.topics.iter().map(|topic| topic.parse().ok());
            let (from, to, amount) = match *topics.collect::<Option<Vec<B256>>>()? {
                [Transfer::SIGNATURE_HASH, from, to] => {
                    (from, to, Amount::from_be_bytes(log.data.parse::<B256>().ok()?.0))
                }
                // TRC-721 has the token's id as a further topic.
                [Transfer::SIGNATURE_HASH, from, to, _] => (from, to, Amount::from_u64(1)),
                _ => continue,
            };
            let [from, to] = [from, to]
                .map(|word| TronAddress(alloy_primitives::Address::from_word(word)).to_address());
            // Anybody can cause a transfer of zero tokens.
            if amount != Amount::ZERO && from != to {
                all.push(TokenTransfer { token, from: from?, to: to?, value: (asset, amount) });
            }
        }
        Some(all)
    }

    pub(super) const fn has_internal_transactions(&self) -> bool {
        !self.internal_transactions.is_empty()
    }

    /// Returns the payments of TRX by contracts.
    pub(super) fn inner_payments(&self) -> Vec<InnerPayment> {
        if self.has_failed() {
            return Vec::new();
        }
        self.internal_transactions.iter().filter_map(InternalTransaction::payment).collect()
    }

    /// Returns the watched addresses in its payments and events, except known tokens' transfers.
    pub(super) fn mentions(&self, tokens: &[String], scanner: &MentionScanner<'_>) -> Vec<Address> {
        let parties =
            self.inner_payments().into_iter().flat_map(|payment| [payment.from, payment.to]);
        let mut found = Vec::from_iter(parties.filter(|party| scanner.directory.has(*party)));
        let is_transfer = |log: &Log| {
            let event = log.topics.first().and_then(|topic| topic.parse().ok());
            tokens.contains(&log.address) && event == Some(Transfer::SIGNATURE_HASH)
        };
        for log in self.log.iter().filter(|log| !is_transfer(log)) {
            for part in log.topics.iter().chain([&log.data]) {
                let bytes = alloy_primitives::hex::decode(part).unwrap_or_default();
                found.extend(scanner.find(&bytes));
            }
        }
        found
    }

    /// Returns whether fields that are present prove the problem. The API omits an empty list of
    /// events, so a call without any looks like one whose events were left out.
    pub(super) fn proves(&self, problem: Problem) -> bool {
        match problem {
            Problem::NoTokenTransfer => {
                !self.log.is_empty() && self.log.iter().all(Log::is_well_formed)
            }
            _ => self.has_failed() && self.receipt.result != "SUCCESS",
        }
    }

    /// Returns why the transaction did not pay. The call's return value is ignored, because USDT
    /// returns `false` when it succeeds.
    pub(super) fn problem(&self, sender: TronAddress, job: &Job) -> Option<Problem> {
        match (self.result.as_str(), self.receipt.result.as_str()) {
            (_, "OUT_OF_ENERGY") => Some(Problem::NoGas),
            ("FAILED", _) => Some(Problem::Reverted),
            _ if job.payment.asset == Asset::Native || self.has_event(sender, job) => None,
            _ => Some(Problem::NoTokenTransfer),
        }
    }

    /// Any positive amount counts, because a token may withhold a fee.
    fn has_event(&self, sender: TronAddress, job: &Job) -> bool {
        let Some(token) = TronAddress::of_token(job.payment.asset) else { return false };
        let Some(recipient) = TronAddress::of(job.payment.recipient) else { return false };
        let token = hex::encode(token.0);
        let topics = [Transfer::SIGNATURE_HASH, sender.0.into_word(), recipient.0.into_word()]
            .map(hex::encode);

        self.log.iter().any(|log| {
            log.address == token
                && log.topics == topics
                && log.is_well_formed()
                && log.data.bytes().any(|digit| digit != b'0')
        })
    }

    pub(super) fn inclusion(self) -> Inclusion {
        Inclusion { hash: self.id, block: self.block_number, fee: Amount::from_u64(self.fee) }
    }
}
