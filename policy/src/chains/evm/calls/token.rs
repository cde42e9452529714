//! Decodes the calldata of ERC-20 functions and of the `approve` function of Permit2, Uniswap's
//! shared allowance contract.
//!
//! A known function must have exactly its arguments, with zero padding, so that every contract
//! reads the values that approvers see.

use crate::base::amount::Amount;
use crate::chains::calls::SET_APPROVAL_FOR_ALL;
use crate::chains::evm::EvmRefusal;

/// The meaning of a transaction's calldata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenCall {
    /// There is no data.
    None,
    /// An allowance for a spender.
    Approve {
        function: &'static str,
        /// The token, if it is not the called contract.
        token: Option<[u8; 20]>,
        spender: [u8; 20],
        amount: Amount,
        /// The end of a Permit2 allowance, in Unix seconds.
        expiration: Option<Amount>,
    },
    /// A token transfer.
    Transfer {
        function: &'static str,
        /// The owner of the tokens, if the call names one.
        from: Option<[u8; 20]>,
        to: [u8; 20],
        amount: Amount,
    },
    /// An unknown function.
    Unknown { selector: [u8; 4] },
}

/// The selectors of the known functions.
const APPROVE: [u8; 4] = [0x09, 0x5e, 0xa7, 0xb3];
const DAI_PERMIT: [u8; 4] = [0x8f, 0xcb, 0xaf, 0x0c];
const INCREASE_ALLOWANCE: [u8; 4] = [0x39, 0x50, 0x93, 0x51];
const INCREASE_APPROVAL: [u8; 4] = [0xd7, 0x3d, 0xd6, 0x23];
const PERMIT: [u8; 4] = [0xd5, 0x05, 0xac, 0xcf];
const PERMIT2_APPROVE: [u8; 4] = [0x87, 0x51, 0x7c, 0x45];
const TRANSFER: [u8; 4] = [0xa9, 0x05, 0x9c, 0xbb];
const TRANSFER_FROM: [u8; 4] = [0x23, 0xb8, 0x72, 0xdd];

/// The address of Permit2 (Uniswap/permit2, `src/libraries/Permit2Lib.sol`).
pub const PERMIT2: [u8; 20] = [
    0x00, 0x00, 0x00, 0x00, 0x00, 0x22, 0xd4, 0x73, 0x03, 0x0f, 0x11, 0x6d, 0xde, 0xe9, 0xf6, 0xb4,
    0x3a, 0xc7, 0x8b, 0xa3,
];

/// The functions that ERC-721 shares with ERC-20. There the last argument is a token id.
const ALSO_ERC721: [[u8; 4]; 2] = [APPROVE, TRANSFER_FROM];

impl TokenCall {
    pub(crate) fn read(contract: [u8; 20], data: &[u8]) -> Result<Self, EvmRefusal> {
        if data.is_empty() {
            return Ok(Self::None);
        }
        let Some((selector, arguments)) = data.split_first_chunk::<4>() else {
            return Err(EvmRefusal::DataTooShort { len: data.len() });
        };

        match *selector {
            APPROVE => Self::approve("approve", arguments),
            INCREASE_ALLOWANCE => Self::approve("increaseAllowance", arguments),
            INCREASE_APPROVAL => Self::approve("increaseApproval", arguments),
            DAI_PERMIT | PERMIT => Self::permit(*selector, arguments),
            // The call names a token other than the called contract. Only Permit2 is trusted with
            // that.
            PERMIT2_APPROVE if contract == PERMIT2 => Self::permit2(arguments),
            SET_APPROVAL_FOR_ALL => {
                let function = "setApprovalForAll";
                let [operator, on] = words(function, arguments)?;
                Ok(Self::Approve {
                    function,
                    token: None,
                    spender: account(function, operator)?,
                    amount: all_or_nothing(function, on)?,
                    expiration: None,
                })
            }
            TRANSFER => {
                let function = "transfer";
                let [to, amount] = words(function, arguments)?;
                Ok(Self::Transfer {
                    function,
                    from: None,
                    to: account(function, to)?,
                    amount: number(amount),
                })
            }
            TRANSFER_FROM => {
                let function = "transferFrom";
                let [from, to, amount] = words(function, arguments)?;
                Ok(Self::Transfer {
                    function,
                    from: Some(account(function, from)?),
                    to: account(function, to)?,
                    amount: number(amount),
                })
            }
            selector => Ok(Self::Unknown { selector }),
        }
    }

    fn approve(function: &'static str, arguments: &[u8]) -> Result<Self, EvmRefusal> {
        let [spender, amount] = words(function, arguments)?;
        Ok(Self::Approve {
            function,
            token: None,
            spender: account(function, spender)?,
            amount: number(amount),
            expiration: None,
        })
    }

    /// Decodes `permit`: an allowance that the owner signed off-chain, for an amount or unlimited.
    fn permit(selector: [u8; 4], arguments: &[u8]) -> Result<Self, EvmRefusal> {
        let function = "permit";
        let (owner, spender, amount, v) = if selector == DAI_PERMIT {
            let [owner, spender, _nonce, _expiry, on, v, _r, _s] = words(function, arguments)?;
            (owner, spender, all_or_nothing(function, on)?, v)
        } else {
            let [owner, spender, amount, _deadline, v, _r, _s] = words(function, arguments)?;
            (owner, spender, number(amount), v)
        };

        // These two values are not needed, but their padding must be zero too.
        account(function, owner)?;
        narrow::<1>(function, v)?;
        Ok(Self::Approve {
            function,
            token: None,
            spender: account(function, spender)?,
            amount,
            expiration: None,
        })
    }

    /// Decodes Permit2's `approve`, which grants an allowance for any token.
    fn permit2(arguments: &[u8]) -> Result<Self, EvmRefusal> {
        let function = "approve of Permit2";
        let [token, spender, amount, expiration] = words(function, arguments)?;
        // The expiration is a `uint48` and the amount a `uint160`.
        narrow::<6>(function, expiration)?;
        narrow::<20>(function, amount)?;
        Ok(Self::Approve {
            function,
            token: Some(account(function, token)?),
            spender: account(function, spender)?,
            amount: permit2_allowance(number(amount)),
            expiration: Some(number(expiration)),
        })
    }
}

/// Returns whether the decoder knows this function of this contract, so that it is never an unknown
/// call.
pub(crate) fn is_understood(contract: [u8; 20], selector: [u8; 4]) -> bool {
    !matches!(TokenCall::read(contract, &selector), Ok(TokenCall::Unknown { .. }))
}

/// Returns the number of bytes after the valid arguments of a known function, if there are any.
pub(crate) fn suffix_len(contract: [u8; 20], data: &[u8]) -> Option<usize> {
    // No known function has more than eight arguments.
    let mut ends = (4..data.len()).step_by(32).take(9);
    let is_call = |end: &usize| {
        data.get(..*end).is_some_and(|prefix| TokenCall::read(contract, prefix).is_ok())
    };
    ends.find(is_call).map(|end| data.len().saturating_sub(end))
}

/// Returns whether a call adds to an allowance instead of replacing it.
pub(crate) fn raises_allowance(data: &[u8]) -> bool {
    matches!(data.first_chunk::<4>(), Some(&(INCREASE_ALLOWANCE | INCREASE_APPROVAL)))
}

/// Returns whether a call is ERC-20's `transfer`.
pub(crate) fn is_transfer(data: &[u8]) -> bool {
    data.starts_with(&TRANSFER)
}

/// Returns whether an ERC-721 contract would also accept the call.
pub(crate) fn may_be_erc721(data: &[u8]) -> bool {
    data.first_chunk().is_some_and(|selector| ALSO_ERC721.contains(selector))
}

/// Converts a 160-bit Permit2 allowance, in which the maximum means unlimited.
pub(crate) fn permit2_allowance(amount: Amount) -> Amount {
    let bytes = amount.to_be_bytes();
    if bytes.starts_with(&[0; 12]) && bytes.ends_with(&[0xff; 20]) { Amount::MAX } else { amount }
}

/// Splits the arguments into exactly `N` words of 32 bytes.
fn words<'d, const N: usize>(
    function: &'static str,
    arguments: &'d [u8],
) -> Result<[&'d [u8; 32]; N], EvmRefusal> {
    let (words, rest) = arguments.as_chunks::<32>();
    let words: Vec<&[u8; 32]> = words.iter().collect();
    match <[&[u8; 32]; N]>::try_from(words) {
        Ok(words) if rest.is_empty() => Ok(words),
        _ => Err(EvmRefusal::Arguments { function }),
    }
}

/// Returns the low `N` bytes of a word whose other bytes are zero.
fn narrow<const N: usize>(function: &'static str, word: &[u8; 32]) -> Result<[u8; N], EvmRefusal> {
    let (padding, low) = word.split_at(32_usize.saturating_sub(N));
    match low.try_into() {
        Ok(low) if padding.iter().all(|byte| *byte == 0) => Ok(low),
        _ => Err(EvmRefusal::Arguments { function }),
    }
}

fn account(function: &'static str, word: &[u8; 32]) -> Result<[u8; 20], EvmRefusal> {
    narrow(function, word)
}

/// Converts a boolean allowance to zero or the maximum amount.
fn all_or_nothing(function: &'static str, word: &[u8; 32]) -> Result<Amount, EvmRefusal> {
    match narrow(function, word)? {
        [0] => Ok(Amount::ZERO),
        [1] => Ok(Amount::MAX),
        _ => Err(EvmRefusal::Arguments { function }),
    }
}

fn number(word: &[u8; 32]) -> Amount {
    Amount::from_be_bytes(*word)
}

#[cfg(test)]
mod tests {
    use alloy_primitives::keccak256;

    use super::*;

    #[test]
    fn selectors_are_those_of_the_signatures() {
        for (signature, selector) in [
            ("approve(address,uint256)", APPROVE),
            ("increaseAllowance(address,uint256)", INCREASE_ALLOWANCE),
            ("setApprovalForAll(address,bool)", SET_APPROVAL_FOR_ALL),
            ("transfer(address,uint256)", TRANSFER),
            ("transferFrom(address,address,uint256)", TRANSFER_FROM),
            ("increaseApproval(address,uint256)", INCREASE_APPROVAL),
            ("approve(address,address,uint160,uint48)", PERMIT2_APPROVE),
            ("permit(address,address,uint256,uint256,uint8,bytes32,bytes32)", PERMIT),
            ("permit(address,address,uint256,uint256,bool,uint8,bytes32,bytes32)", DAI_PERMIT),
        ] {
            assert_eq!(keccak256(signature)[..4], selector, "{signature}");
            assert!(is_understood(PERMIT2, selector), "{signature}");
        }
    }

    #[test]
    fn a102_a_known_function_takes_exactly_its_arguments() {
        let mut good = TRANSFER.to_vec();
        good.extend([[0; 12].as_slice(), &[9; 20], &[0; 31], &[5]].concat());
        assert_eq!(
            TokenCall::read([7; 20], &good),
            Ok(TokenCall::Transfer {
                function: "transfer",
                from: None,
                to: [9; 20],
                amount: Amount::from_u64(5)
            })
        );
        let refused = Err(EvmRefusal::Arguments { function: "transfer" });
        for end in 4..good.len() {
            assert_eq!(TokenCall::read([7; 20], &good[..end]), refused, "{end} bytes");
        }
        for extra in [1, 31, 32] {
            let long = [&good[..], &vec![0; extra]].concat();
            assert_eq!(TokenCall::read([7; 20], &long), refused, "{extra} more");
        }
        for at in 4..16 {
            let mut dirty = good.clone();
            dirty[at] = 1;
            assert_eq!(TokenCall::read([7; 20], &dirty), refused, "dirty byte {at}");
        }
        for len in 1..4 {
            assert_eq!(
                TokenCall::read([7; 20], &good[..len]),
                Err(EvmRefusal::DataTooShort { len })
            );
        }
    }
}
