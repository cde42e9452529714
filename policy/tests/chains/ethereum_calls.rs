//! Version 2 of the EVM decoder, without a policy: built-in calls, batches and summary lines.

use std::assert_matches;

use alloy_consensus::SignableTransaction as _;
use alloy_primitives::{TxKind, U256, hex};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain, Kind};
use quorate_policy::context::{DecodeContext, SummaryVersion};
use quorate_policy::decode::request::decode_payload;
use quorate_policy::ethereum::EvmRefusal;
use quorate_policy::ethereum::calls::CallError;
use quorate_policy::family::WalletRef;
use quorate_policy::transaction::DecodeError;
use quorate_policy::transaction::{self, Transaction};

use crate::chains::ethereum_payloads::*;

const TO: [u8; 20] = [0x35; 20];

fn decode_as(version: SummaryVersion, chain: u64, raw: &[u8]) -> Result<Transaction, DecodeError> {
    let context = DecodeContext::without_policy(version);
    let wallet = WalletRef { chain: Chain::Ethereum(chain), keys: &keys(), path: &[], context };
    decode_payload(&wallet, raw)
}

fn read(chain: u64, to: [u8; 20], value: u128, data: &[u8]) -> Result<Transaction, DecodeError> {
    decode_as(SummaryVersion::V2, chain, &call(chain, to, value, data))
}

type Movement = (Kind, Asset, Address, String);

fn movements(decoded: &Transaction) -> Vec<Movement> {
    decoded.transfers.iter().map(|it| (it.kind, it.asset, it.to, it.amount.to_string())).collect()
}

fn moved(kind: Kind, asset: Asset, to: [u8; 20], amount: u128) -> Movement {
    (kind, asset, Address::Ethereum(to), amount.to_string())
}

#[track_caller]
fn assert_shows(decoded: &Transaction, words: &str) {
    let text = decoded.rendering.join("\n");
    assert!(text.contains(words), "{words} is missing in\n{text}");
}

#[track_caller]
fn assert_refused(result: Result<Transaction, DecodeError>, words: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(words), "{words} is missing in {message}");
}

fn assert_fits(decoded: &Transaction) {
    let size: usize = decoded.rendering.iter().map(|line| line.len() + "line: \n".len()).sum();
    assert!(size <= 14 * 1024, "{size} bytes");
}

#[test]
fn a_data_suffix_is_refused_by_name() {
    for data in [
        calldata("transfer(address,uint256)", &[account(TO), uint(5)]),
        calldata("approve(address,uint256)", &[account(TO), uint(5)]),
        calldata("transferFrom(address,address,uint256)", &[account(SENDER), account(TO), uint(5)]),
    ] {
        for len in [2, 20, 32, 1_000] {
            let mut long = [data.clone(), vec![7; len]].concat();
            let words = format!("has {len} bytes after its arguments");
            assert_refused(read(1, COLLECTION, 0, &long), &words);
            long[4] = 1;
            assert_refused(read(1, COLLECTION, 0, &long), "malformed arguments");
        }
    }
}

#[test]
fn nft_transfers_count_items_and_show_ids() {
    let items = |count| moved(Kind::Erc20Transfer, Asset::Erc20(COLLECTION), TO, count);
    let ends = [account(SENDER), account(TO)];
    let with_data = calldata(
        "safeTransferFrom(address,address,uint256,bytes)",
        &[&ends[..], &[uint(4242), bytes(&[0xab; 3])]].concat(),
    );
    let erc1155 = calldata(
        "safeTransferFrom(address,address,uint256,uint256,bytes)",
        &[&ends[..], &[uint(9), uint(5), bytes(&[])]].concat(),
    );
    for (data, expected, words) in [
        (erc721(TO, 4242), vec![items(1)], "NFT 4242 (ERC-721)"),
        (with_data, vec![items(1)], "data from byte 0: ababab"),
        (erc1155, vec![items(5)], "5 of NFT 9 (ERC-1155)"),
        (erc1155_batch(TO, &[1, 2], &[3, 4], &[]), vec![items(3), items(4)], "4 of NFT 2"),
    ] {
        let decoded = read(1, COLLECTION, 0, &data).unwrap();
        assert_eq!(movements(&decoded), expected);
        assert_shows(&decoded, words);
        let old = decode_as(SummaryVersion::V1, 1, &call(1, COLLECTION, 0, &data)).unwrap();
        assert_eq!(old.transfers[0].kind, Kind::ContractCall);

        assert_refused(read(1, COLLECTION, 1, &data), "set the value to 0");
        let mut dirty = data.clone();
        dirty[40] = 1;
        for bad in [dirty, data[..data.len() - 1].to_vec(), [&data[..], &[0; 32]].concat()] {
            let error = read(1, COLLECTION, 0, &bad).unwrap_err();
            assert_matches!(
                error,
                DecodeError::Ethereum(EvmRefusal::Call(CallError::Arguments { .. }))
            );
        }
    }
    for (ids, amounts) in [(&[1, 2][..], &[3][..]), (&[], &[])] {
        let error = read(1, COLLECTION, 0, &erc1155_batch(TO, ids, amounts, &[])).unwrap_err();
        assert_matches!(error, DecodeError::Ethereum(EvmRefusal::Call(CallError::NftBatch { .. })));
    }
}

#[test]
fn wrapping_is_known_only_at_the_chains_wrapped_coin() {
    let (wrap, unwrap) = (calldata("deposit()", &[]), calldata("withdraw(uint256)", &[uint(8)]));
    let decoded = read(1, WETH, 5, &wrap).unwrap();
    assert_eq!(movements(&decoded), [moved(Kind::Transfer, Asset::Native, WETH, 5)]);
    let decoded = read(1, WETH, 0, &unwrap).unwrap();
    assert_eq!(movements(&decoded), [moved(Kind::Erc20Transfer, Asset::Erc20(WETH), WETH, 8)]);
    assert_refused(read(1, WETH, 1, &unwrap), "set the value to 0");
    assert_refused(read(1, WETH, 1, &[&wrap[..], &[0]].concat()), "deposit");
    for (chain, contract) in [(1, TO), (56, WETH)] {
        assert_eq!(read(chain, contract, 5, &wrap).unwrap().transfers[0].kind, Kind::ContractCall);
    }
}

#[test]
fn a_deposit_goes_to_its_withdrawal_address() {
    for kind in [1, 2] {
        let decoded = read(1, DEPOSITS, 32 * ETHER, &deposit(kind, TO)).unwrap();
        assert_eq!(movements(&decoded), [moved(Kind::Stake, Asset::Native, TO, 32 * ETHER)]);
        assert_shows(&decoded, &"a1".repeat(48));
        assert_shows(&decoded, "not verified: a deposit for a validator that already exists");
    }
    for (chain, contract, kind) in [(1, DEPOSITS, 0), (1, TO, 1), (10, DEPOSITS, 1)] {
        let decoded = read(chain, contract, ETHER, &deposit(kind, TO)).unwrap();
        assert_eq!(
            movements(&decoded),
            [moved(Kind::ContractCall, Asset::Native, contract, ETHER)]
        );
    }
    let mut padded = deposit(1, TO);
    let address = padded.windows(20).position(|window| window == TO).unwrap();
    padded[address - 1] = 1;
    for data in [deposit(3, TO), padded] {
        let error = read(1, DEPOSITS, ETHER, &data).unwrap_err();
        assert_eq!(error, EvmRefusal::Call(CallError::Credentials).into());
    }
}

#[test]
fn validator_requests_show_the_validator_and_count_the_fee() {
    // This key starts with the selector of `transfer`.
    let key = [&hex!("a9059cbb")[..], &[7; 44]].concat();
    for (contract, rest, words) in [
        (EXITS, vec![0; 8], "exit of validator 0xa9059cbb07"),
        (EXITS, 1_500_000_000_u64.to_be_bytes().to_vec(), "withdrawal of up to 1.5 ETH"),
        (CONSOLIDATIONS, key.clone(), "to compounding"),
    ] {
        let data = [&key[..], &rest].concat();
        let decoded = read(1, contract, 2, &data).unwrap();
        assert_eq!(movements(&decoded), [moved(Kind::Stake, Asset::Native, contract, 2)]);
        assert_shows(&decoded, words);
        let error = read(1, contract, 2, &data[1..]).unwrap_err();
        assert_matches!(error, DecodeError::Ethereum(EvmRefusal::Call(CallError::Length { .. })));
    }
    let decoded = read(1, CONSOLIDATIONS, 2, &[&key[..], &[8; 48]].concat()).unwrap();
    assert_eq!(decoded.transfers[0].kind, Kind::ContractCall);
    assert_shows(&decoded, "ALL the stake of validator 0xa9059cbb07");
}

#[test]
fn the_coins_token_contract_counts_as_the_coin() {
    let polygon = hex!("0000000000000000000000000000000000001010");
    let arc = hex!("3600000000000000000000000000000000000000");
    let data = token_transfer(TO, 5);
    for (chain, contract, value, amount) in [
        (42_220, CELO, 0, 5),
        (137, polygon, 5, 5),
        (1088, hex!("deaddeaddeaddeaddeaddeaddeaddeaddead0000"), 0, 5),
        (1284, hex!("0000000000000000000000000000000000000802"), 0, 5),
        (5042, arc, 0, 5_000_000_000_000),
    ] {
        let decoded = read(chain, contract, value, &data).unwrap();
        assert_eq!(movements(&decoded), [moved(Kind::Transfer, Asset::Native, TO, amount)]);
        assert_refused(read(chain, contract, 6, &data), "set the value to 0");
        assert_eq!(read(1, contract, 0, &data).unwrap().transfers[0].asset, Asset::Erc20(contract));
    }
    let all = alloy_dyn_abi::DynSolValue::Uint(U256::MAX, 256);
    let decoded = read(5042, arc, 0, &calldata("approve(address,uint256)", &[account(TO), all]));
    let approval = &decoded.unwrap().transfers[0];
    assert_eq!((approval.kind, approval.asset), (Kind::Erc20Approve, Asset::Native));
    assert_eq!(approval.amount, Amount::MAX);
    let old = decode_as(SummaryVersion::V1, 42_220, &call(42_220, CELO, 0, &data)).unwrap();
    assert_eq!(old.transfers[0].asset, Asset::Erc20(CELO));
}

#[test]
fn lines_name_the_network_its_coin_and_its_data_fee() {
    for (chain, amount, network, data_fee) in [
        (1, "2.5 ETH", "on Ethereum (chain id 1)", None),
        (56, "2.5 BNB", "on BNB Smart Chain (chain id 56)", None),
        (42_161, "2.5 ETH", "on Arbitrum One", None),
        (8453, "2.5 ETH", "on Base (chain id 8453)", Some("chain charges an L1 data fee")),
        (534_352, "2.5 ETH", "on Scroll", Some("chain charges an L1 data fee")),
        (204, "2.5 BNB", "on opBNB", Some("chain charges an L1 data fee")),
        (31_337, "2.5 coins", "on chain id 31337", Some("chain may charge an L1 data fee")),
    ] {
        let decoded = read(chain, TO, ETHER * 5 / 2, &[]).unwrap();
        for words in [amount, network].into_iter().chain(data_fee) {
            assert_shows(&decoded, words);
        }
        let text = decoded.rendering.join("\n");
        assert_eq!(text.contains("L1"), data_fee.is_some(), "{text}");
        assert_eq!(text.contains("ETH") || text.contains("wei"), amount.ends_with("ETH"), "{text}");
        let old =
            decode_as(SummaryVersion::V1, chain, &call(chain, TO, ETHER * 5 / 2, &[])).unwrap();
        assert_eq!(old.rendering.len(), 3);
        assert_shows(&old, "2500000000000000000 wei (2.5 ETH)");
    }
}

#[test]
fn a_permit2_approval_shows_its_expiration() {
    let permit2 = hex!("000000000022D473030F116dDEE9F6B43aC78BA3");
    for (expiration, words) in [
        (0, "only in the block that includes it"),
        (1_796_083_200, "until 2026-12-01"),
        ((1 << 48) - 1, "at any time"),
    ] {
        let arguments = [account(WETH), account(TO), uint(5), uint(expiration)];
        let data = calldata("approve(address,address,uint160,uint48)", &arguments);
        assert_shows(&read(1, permit2, 0, &data).unwrap(), words);
        let old = decode_as(SummaryVersion::V1, 1, &call(1, permit2, 0, &data)).unwrap();
        assert_shows(&old, "at any time");
    }
}

#[test]
fn a_large_batch_is_summarised_and_commits_to_every_transfer() {
    let mut ids: Vec<u128> = (0..2000).collect();
    let mut amounts = vec![2; 2000];
    amounts[1500] = 900;
    let batch = |ids: &[u128], amounts: &[u128]| {
        read(1, COLLECTION, 0, &erc1155_batch(TO, ids, amounts, &[]))
    };
    let decoded = batch(&ids, &amounts).unwrap();
    assert_eq!(decoded.transfers.len(), 2000);
    assert_fits(&decoded);
    assert_shows(&decoded, "900 of NFT 1500");
    let rest = 2000 - decoded.rendering.iter().filter(|line| line.contains(" of NFT ")).count();
    assert_shows(&decoded, &format!("{rest} more transfers, in all {} base units", 2 * rest));
    assert_shows(&decoded, "none above 2 base units");
    ids[1999] = 5000;
    assert_ne!(batch(&ids, &amounts).unwrap().rendering, decoded.rendering);

    assert!(batch(&[1; 4096], &[1; 4096]).is_ok());
    let error = batch(&[1; 4097], &[1; 4097]).unwrap_err();
    assert_eq!(error, EvmRefusal::Call(CallError::TooMany { max: 4096 }).into());
}

#[test]
fn a_batch_of_many_assets_fits_an_approval() {
    let calls = (0..2000_u128)
        .map(|index| ([1 + (index % 200) as u8; 20], token_transfer(TO, u128::MAX - index)));
    let decoded = read(1, [0xfa; 20], 0, &safe_batch(calls)).unwrap();
    assert_eq!(decoded.transfers.len(), 2000);
    assert_fits(&decoded);
    assert_shows(&decoded, "more transfers of other assets or kinds");
}

#[test]
fn depth_and_size_are_bounded() {
    let (mut to, mut data) = (COLLECTION, erc721(TO, 1));
    for safe in 1..8 {
        (to, data) = ([safe; 20], through_safe(to, 0, &data));
    }
    let innermost = moved(Kind::Erc20Transfer, Asset::Erc20(COLLECTION), TO, 1);
    assert_eq!(movements(&read(1, to, 0, &data).unwrap()), [innermost]);
    let error = read(1, [8; 20], 0, &through_safe(to, 0, &data)).unwrap_err();
    assert_matches!(
        error,
        DecodeError::Ethereum(EvmRefusal::Call(CallError::TooDeep { max: 8, .. }))
    );

    let mut data = vec![0x77; 768 * 1024];
    let decoded = read(1, TO, 0, &data).unwrap();
    assert_fits(&decoded);
    assert_shows(&decoded, "lines are not shown");
    data.push(0);
    assert_refused(read(1, TO, 0, &data), "at most 786432");
}

/// The payloads and signed transactions are from eth-account 0.14.0.
#[test]
fn delegations_and_creations_are_signed_as_eth_account_signs_them() {
    let delegation = "0107021e830186a094b595b18c88b1f651ca387489067f855b5c8e67200580c0f85cf85a019435353535353535353535353535353535353535350380a06f27dcb1e53b91098be827edb511840bf7290b0c6165963e2c9cadc6d0a0d7aca07f18d6db768cf49aa97c880b71c42347cd80cb1ead1ec7521c8a98f704a5ddf4";
    let creation = "0107021e830186a080058560006000f3c0";
    for (raw, signed, words) in [
        (
            format!("04f87e{delegation}"),
            format!(
                "04f8c1{delegation}80a0bb73ce37d79c0782317ad51d7af63e1b27ab1639dbc2c9814732d7fa7c6125d4a00325a290fc0536fc807b753e2bf4bfb8f37237c018b3b786a88ed16b2da3aa5f"
            ),
            ["0xb595B18c88b1f651cA387489067f855b5C8E6720 takes the code of 0x3535", "EIP-7702"],
        ),
        (
            format!("02d1{creation}"),
            format!(
                "02f854{creation}80a0327111380b79768ff9c0f67d5b83cc53e8558c1d218597edd866fc4f40532d7da007fbfb1cc23ffb3273e2a90e19f3129776d245b46821de789fad56fbe0c393cf"
            ),
            [
                "create contract 0x393FB85c28C24868D5DfCe91194699ac342fFa6B with 5 wei",
                "5 bytes of init code, whose Keccak-256 hash is 0xd003426e799329b8dca093f3bbab55a5e4e9f3c40160fc942068eef712ae88ad",
            ],
        ),
    ] {
        let (chain, raw) = (Chain::Ethereum(1), hex::decode(raw).unwrap());
        assert!(decode_as(SummaryVersion::V1, 1, &raw).is_err());
        let decoded = transaction::decode(chain, &raw, &keys(), &[]).unwrap();
        words.into_iter().for_each(|words| assert_shows(&decoded, words));
        let signatures = [signer(SECRET)(&decoded.tasks[0])];
        let made = transaction::assemble(chain, &raw, &keys(), &[], &signatures).unwrap();
        assert_eq!(hex::encode(made), signed);
    }
    let empty = draft(1, TxKind::Create, 5, &[]).encoded_for_signing();
    assert_refused(decode_as(SummaryVersion::V2, 1, &empty), "needs init code");
}

#[test]
fn only_valid_authorisations_of_other_accounts_are_accepted() {
    let cause = |tx: alloy_consensus::TxEip7702| {
        let error = decode_as(SummaryVersion::V2, 1, &tx.encoded_for_signing()).err()?;
        let DecodeError::Ethereum(refusal) = error else { panic!("{error}") };
        Some(refusal)
    };
    let (index, account) = (0, Address::Ethereum(SENDER));
    for chain in [0, 1] {
        assert_eq!(cause(delegating(chain, TO, &signer(9))), None);
        let own = delegating(chain, TO, &signer(SECRET));
        assert_eq!(cause(own), Some(EvmRefusal::OwnDelegation { index, account }));
    }
    let other_chain = delegating(2, TO, &signer(9));
    assert_eq!(cause(other_chain), Some(EvmRefusal::AuthorizationChain { index }));
    for signature in [vec![0; 65], [&[1; 32][..], &[0xf0; 32], &[0]].concat(), vec![2; 65]] {
        let invalid = delegating(1, TO, &|_| signature.clone());
        assert_eq!(cause(invalid), Some(EvmRefusal::AuthorizationSignature { index }));
    }
    for count in [0, 1025] {
        let mut tx = delegating(1, TO, &signer(9));
        tx.authorization_list = vec![tx.authorization_list[0].clone(); count];
        assert_eq!(cause(tx), Some(EvmRefusal::AuthorizationCount { count, max: 1024 }));
    }
}

#[test]
fn unsupported_types_are_refused_by_name() {
    for (number, name) in [
        (3, "EIP-4844"),
        (5, "EIP-7702 authorisation"),
        (0x71, "zkSync"),
        (0x7b, "Celo CIP-64 transactions with a fee currency"),
    ] {
        let mut raw = call(1, TO, 0, &[]);
        raw[0] = number;
        assert_refused(decode_as(SummaryVersion::V2, 1, &raw), name);
    }
}
