//! Builds the bytes of a trial's request that is not a transfer, as a wallet's backend would. The
//! evaluator then decodes them like any other request.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_dyn_abi::DynSolValue;
use alloy_primitives::TxKind;
use serde_json::json;

use crate::base::amount::Amount;
use crate::chains::calls::signature::{Signature, SignatureError};
use crate::chains::message;
use crate::chains::pasted::parse_bare;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::document::units::Units;
use crate::rules::document::units::written::UnitError;
use crate::rules::document::{Document, Wallet};
use crate::rules::transfers::terms::{default_fee_cap, resolve_amount};

/// The text that stands for the wallet's address.
const CALLER: &str = "@caller";
const APPROVE: &str = "approve(address spender,uint256 amount)";
const GAS_LIMIT: u64 = 100_000;

/// A request other than a transfer, in the words of the person who asks.
#[derive(Clone, Debug)]
pub enum Operation {
    /// An ERC-20 allowance of this amount for the recipient.
    Allowance(String),
    /// A call of the contract at this address.
    Call(String, Calldata),
    /// A text to sign.
    Message(String),
    /// An ERC-2612 permit of this amount for the recipient.
    Permit(String),
    /// An unsigned transaction in hex.
    Raw(String),
    /// EIP-712 JSON.
    TypedData(String),
}

/// The data of a contract call.
#[derive(Clone, Debug)]
pub enum Calldata {
    /// A function's signature and its arguments.
    Function(String, Vec<String>),
    /// The encoded call in hex.
    Hex(String),
}

/// Error for an operation that cannot be built.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OperationError {
    /// The amount has no single meaning.
    #[error("invalid amount: {0}")]
    Amount(#[from] UnitError),
    /// An argument does not have its type.
    #[error("argument {0} is not of type {1}; write amounts in base units, without a symbol")]
    Argument(usize, String),
    /// The function takes another number of arguments.
    #[error("wrong number of arguments; give the {0} that the function takes")]
    ArgumentCount(usize),
    /// A transaction or calldata is not hexadecimal.
    #[error("invalid raw transaction or data; write two hex digits for each byte")]
    Hex,
    /// A contract or spender is not an EVM address.
    #[error("invalid contract or spender; write 0x and 40 hex digits with their checksum")]
    NotAddress,
    /// A call's amount is of a token.
    #[error("a call can only carry the chain's coin; put a token's amount in its arguments")]
    NotCoin,
    /// The wallet is not on an EVM chain.
    #[error("allowances, permits and calls are not built on {0}; give a raw transaction")]
    NotEvm(Chain),
    /// Typed data would be read as a transaction.
    #[error("typed data is not a JSON object; give the JSON itself, and not a file's name")]
    NotJson,
    /// An allowance is of the native coin.
    #[error("only ERC-20 tokens have allowances and permits; name a token of the policy")]
    NotToken,
    /// The function's signature is invalid.
    #[error("invalid function: {0}")]
    Signature(#[from] SignatureError),
}

/// The values that an operation takes from its request.
pub(super) struct Builder<'a> {
    pub(super) policy: &'a Document,
    pub(super) wallet: &'a Wallet,
    /// The sending address.
    pub(super) caller: String,
    pub(super) spender: &'a str,
    /// The coins that are attached to a call; empty for none.
    pub(super) coins: &'a str,
    pub(super) nonce: u64,
    pub(super) expires_ms: u64,
}

impl Builder<'_> {
    /// Returns the raw bytes of the request.
    pub(super) fn build(&self, operation: &Operation) -> Result<Vec<u8>, OperationError> {
        match (operation, self.wallet.chain) {
            (Operation::Raw(text), _) => from_hex(text),
            (Operation::Message(text), chain) => Ok(message::from_text(chain.family(), text)),
            (Operation::TypedData(json), _) if !json.trim().starts_with('{') => {
                Err(OperationError::NotJson)
            }
            (Operation::TypedData(json), _) => Ok(json.trim().replace(CALLER, &self.caller).into()),
            (Operation::Permit(amount), Chain::Ethereum(chain_id)) => self.permit(chain_id, amount),
            (Operation::Allowance(amount), Chain::Ethereum(chain_id)) => {
                let (token, amount) = self.allowance(amount)?;
                let data = self.encode(APPROVE, &[self.spender.to_owned(), amount.to_string()])?;
                self.transaction(chain_id, token, data)
            }
            (Operation::Call(contract, calldata), Chain::Ethereum(chain_id)) => {
                let data = match calldata {
                    Calldata::Function(signature, arguments) => {
                        self.encode(signature, arguments)?
                    }
                    Calldata::Hex(text) => from_hex(text)?,
                };
                self.transaction(chain_id, account(contract)?, data)
            }
            (_, chain) => Err(OperationError::NotEvm(chain)),
        }
    }

    /// Checks the spender, and returns the token and the amount of an allowance or permit.
    fn allowance(&self, text: &str) -> Result<([u8; 20], Amount), OperationError> {
        account(self.spender)?;
        let chain = self.wallet.chain;
        let (asset, amount) = match text.strip_prefix("unlimited ") {
            Some(symbol) => (Units::of_chain(self.policy, chain).asset_named(symbol)?, Amount::MAX),
            None => resolve_amount(self.policy.assets(), chain, text)?,
        };
        let Asset::Erc20(token) = asset else {
            return Err(OperationError::NotToken);
        };
        Ok((token, amount))
    }

    fn permit(&self, chain_id: u64, amount: &str) -> Result<Vec<u8>, OperationError> {
        let (token, amount) = self.allowance(amount)?;
        let unit = Units::of_chain(self.policy, self.wallet.chain).unit(Asset::Erc20(token));
        let permit = json!({
            "types": {
                "EIP712Domain": [
                    {"name": "name", "type": "string"},
                    {"name": "chainId", "type": "uint256"},
                    {"name": "verifyingContract", "type": "address"},
                ],
                "Permit": [
                    {"name": "owner", "type": "address"},
                    {"name": "spender", "type": "address"},
                    {"name": "value", "type": "uint256"},
                    {"name": "nonce", "type": "uint256"},
                    {"name": "deadline", "type": "uint256"},
                ],
            },
            "primaryType": "Permit",
            "domain": {
                "name": unit.map_or("token", |(symbol, _)| symbol),
                "chainId": chain_id.to_string(),
                "verifyingContract": Address::Ethereum(token).to_string(),
            },
            "message": {
                "owner": self.caller,
                "spender": self.spender,
                "value": amount.to_string(),
                "nonce": self.nonce,
                "deadline": self.expires_ms / 1000,
            },
        });
        Ok(permit.to_string().into_bytes())
    }

    fn encode(&self, signature: &str, arguments: &[String]) -> Result<Vec<u8>, OperationError> {
        let signature = Signature::parse(signature)?;
        let types = signature.types();
        if types.len() != arguments.len() {
            return Err(OperationError::ArgumentCount(types.len()));
        }

        let mut values = Vec::new();
        for (number, (kind, text)) in (1..).zip(types.iter().zip(arguments)) {
            let value = kind.coerce_str(&text.replace(CALLER, &self.caller));
            values.push(value.map_err(|_| OperationError::Argument(number, kind.to_string()))?);
        }
        Ok([signature.selector().0.to_vec(), DynSolValue::Tuple(values).abi_encode_params()]
            .concat())
    }

    /// Returns an unsigned call whose highest fee is the wallet's default fee cap.
    fn transaction(
        &self,
        chain_id: u64,
        contract: [u8; 20],
        data: Vec<u8>,
    ) -> Result<Vec<u8>, OperationError> {
        let (asset, coins) = match self.coins {
            "" => (Asset::Native, Amount::ZERO),
            text => resolve_amount(self.policy.assets(), self.wallet.chain, text)?,
        };
        if asset != Asset::Native {
            return Err(OperationError::NotCoin);
        }

        let gas_price = default_fee_cap(self.wallet).scaled_floor(1, GAS_LIMIT);
        let transaction = TxEip1559 {
            chain_id,
            nonce: self.nonce,
            gas_limit: GAS_LIMIT,
            max_fee_per_gas: gas_price.and_then(Amount::to_u64).unwrap_or(u64::MAX).into(),
            to: TxKind::Call(contract.into()),
            value: coins.to_u256(),
            input: data.into(),
            ..TxEip1559::default()
        };
        Ok(transaction.encoded_for_signing())
    }
}

fn account(text: &str) -> Result<[u8; 20], OperationError> {
    match parse_bare(text) {
        Ok(Address::Ethereum(account)) => Ok(account),
        _ => Err(OperationError::NotAddress),
    }
}

fn from_hex(text: &str) -> Result<Vec<u8>, OperationError> {
    let text = text.trim();
    hex::decode(text.strip_prefix("0x").unwrap_or(text)).map_err(|_| OperationError::Hex)
}
