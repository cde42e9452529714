//! Ethereum staking: deposits, exits and withdrawals (EIP-7002), and consolidations (EIP-7251).
//!
//! A deposit counts as a payment to its withdrawal address, which gets the stake back. A call whose
//! beneficiary is not in its data is recorded as `unknown`, so only a rule that names the contract
//! allows it.
//!
//! The `CallReader` collects the effects of calls: the transfers that rules match, and the summary
//! that approvers read.

use alloy_dyn_abi::DynSolType;

use super::call::{BYTES, arguments, bytes};
use super::contracts::{
    CONSOLIDATION_REQUESTS, WITHDRAWAL_REQUESTS, deposit_contract, has_validator_requests,
};
use super::{Call, CallError, CallReader};
use crate::base::amount::{Amount, decimal};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::types::{Address, Asset, Kind};

/// `deposit(bytes,bytes,bytes,bytes32)`.
const DEPOSIT: [u8; 4] = [0x22, 0x89, 0x51, 0x18];
/// The lengths of a validator's public key and of its signature.
const KEY_LEN: usize = 48;
const SIGNATURE_LEN: usize = 96;
/// Decimals of an amount in gwei.
const GWEI_DECIMALS: u8 = 9;

/// Returns the name of a call of a staking contract. The two system contracts have no selectors:
/// their data starts with a validator's key.
pub(super) fn function(
    chain_id: u64,
    contract: [u8; 20],
    selector: [u8; 4],
) -> Option<&'static str> {
    match contract {
        WITHDRAWAL_REQUESTS if has_validator_requests(chain_id) => Some("withdrawal request"),
        CONSOLIDATION_REQUESTS if has_validator_requests(chain_id) => Some("consolidation request"),
        _ if deposit_contract(chain_id) == Some(contract) && selector == DEPOSIT => Some("deposit"),
        _ => None,
    }
}

fn exactly<'d>(
    field: &'static str,
    data: &'d [u8],
    expected: usize,
) -> Result<&'d [u8], CallError> {
    let len = data.len();
    if len == expected { Ok(data) } else { Err(CallError::Length { field, len, expected }) }
}

/// Splits the data of a request into a validator's key, in hexadecimal, and `N` further bytes.
fn request<const N: usize>(
    field: &'static str,
    data: &[u8],
) -> Result<(String, [u8; N]), CallError> {
    match data.split_last_chunk::<N>() {
        Some((key, rest)) if key.len() == KEY_LEN => Ok((format!("0x{}", hex::encode(key)), *rest)),
        _ => Err(CallError::Length { field, len: data.len(), expected: KEY_LEN.saturating_add(N) }),
    }
}

impl CallReader<'_> {
    /// Reads a call for which [`function`] has a name.
    pub(super) fn read_staking(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        match call.to {
            WITHDRAWAL_REQUESTS => self.read_withdrawal_request(call),
            CONSOLIDATION_REQUESTS => self.read_consolidation_request(call),
            _ => self.read_deposit(call),
        }
    }

    fn read_deposit(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let types = [BYTES, BYTES, BYTES, DynSolType::FixedBytes(32)];
        let [key, credentials, signature, _root] = arguments("deposit", &types, call)?;
        let key = hex::encode(exactly("the validator key of the deposit", bytes(&key), KEY_LEN)?);
        exactly("the signature of the deposit", bytes(&signature), SIGNATURE_LEN)?;
        let credentials = exactly("the credentials field of the deposit", bytes(&credentials), 32)?;

        // The first byte is the type: 0 commits to a BLS key, while 1 and 2 (compounding) end with
        // the withdrawal address.
        let (kind, withdrawal) = match credentials.split_last_chunk::<20>() {
            Some(([0, ..], _)) => {
                self.line(format!(
                    "staking deposit for validator 0x{key} without a withdrawal address: the holder of a BLS key decides who gets the stake"
                ));
                return self.unknown(call);
            }
            Some(([kind @ (1 | 2), padding @ ..], address)) if padding == [0; 11] => {
                (*kind, *address)
            }
            _ => return Err(CallError::Credentials.into()),
        };

        let lines = vec![format!(
            "stake {} from {} for validator 0x{key}, to be withdrawn to {} (credentials of type 0x0{kind})",
            self.coins(call.value),
            Address::Ethereum(call.from),
            Address::Ethereum(withdrawal),
        )];
        let transfer = call.transfer(Kind::Stake, Asset::Native, withdrawal, call.value);
        let wording =
            Wording::new("{amount} of stake, to be withdrawn (if the validator is new) to {to}");
        self.push_worded(transfer, lines, wording.counted_as("as stake"))?;

        self.note(
            "not verified: a deposit for a validator that already exists goes to that validator's withdrawal address, whatever is stated here; a first deposit with an invalid signature is lost",
        );
        Ok(())
    }

    /// The stake goes to the validator's withdrawal address, which must be the caller. Only the
    /// attached fee leaves, and the contract keeps any excess.
    fn read_withdrawal_request(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let (key, gwei) = request::<8>("the data of the withdrawal request", call.data)?;
        let operation = match u64::from_be_bytes(gwei) {
            0 => format!("exit of validator {key}"),
            gwei => {
                let ether = decimal(Amount::from_u64(gwei), GWEI_DECIMALS);
                format!("withdrawal of up to {ether} ETH from validator {key}")
            }
        };
        let line = format!(
            "{operation}, paid out to {}; {}",
            Address::Ethereum(call.from),
            self.request_fee(call)
        );
        self.push_request(call, line, &operation)
    }

    fn read_consolidation_request(&mut self, call: &Call<'_>) -> Result<(), DecodeError> {
        let (source, target) =
            request::<KEY_LEN>("the data of the consolidation request", call.data)?;
        let target = format!("0x{}", hex::encode(target));
        if source == target {
            let operation = format!("switch of validator {source} to compounding");
            let line = format!(
                "{operation}, by {}; {}",
                Address::Ethereum(call.from),
                self.request_fee(call)
            );
            return self.push_request(call, line, &operation);
        }

        // Neither the amount nor the target's withdrawal address is in the call, so no limit or
        // list can apply to it.
        self.line(format!(
            "consolidation: ALL the stake of validator {source} moves to validator {target}, whose withdrawal address is not verified and may be a third party's; the stake is not counted"
        ));
        self.unknown(call)?;
        let wording = Wording::new(format!(
            "ALL the stake of validator {source} to validator {target}, whose owner is not verified"
        ));
        self.word_last(wording.counted_as("giving away a validator's whole stake"));
        Ok(())
    }

    fn request_fee(&self, call: &Call<'_>) -> String {
        format!("request fee {} to {}", self.coins(call.value), Address::Ethereum(call.to))
    }

    fn push_request(
        &mut self,
        call: &Call<'_>,
        line: String,
        operation: &str,
    ) -> Result<(), DecodeError> {
        let transfer = call.transfer(Kind::Stake, Asset::Native, call.to, call.value);
        let wording = Wording::new(format!("{operation}, for a fee of {{amount}}"));
        self.push_worded(transfer, vec![line], wording.counted_as("as validator requests"))
    }
}
