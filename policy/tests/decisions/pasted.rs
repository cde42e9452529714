//! Addresses as people paste them, with the examples of each standard.

use std::assert_matches;

use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Asset, Chain};
use quorate_policy::pasted::{MAX_PASTED_BYTES, PasteError, PastedAddress, parse_bare};

/// Examples of EIP-55, BIP 173 and Solana Pay.
const ETHEREUM: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";
const BITCOIN: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
const SOLANA: &str = "mvines9iiHiQTysrwkJjGf2gb9Ex9jXJX8ns3qwf2kN";
/// Examples of BIP 350 and BIP 352.
const VERSION_2: &str = "bc1zw508d6qejxtdg4y5r3zarvaryvaxxpcs";
const SILENT_PAYMENT: &str = "sp1qqgste7k9hx0qftg6qmwlkqtwuy6cycyavzmzj85c6qdfhjdpdjtdgqjuexzk6murw56suy3e0rd2cgqvycxttddwsvgxe2usfpxumr70xc9pkqwv";

fn chain(name: &str) -> Chain {
    Chain::parse(name).unwrap()
}

/// Reads the recipient of a payment of the native coin.
fn read(text: &str, chain_name: &str, base_units: u64) -> Result<String, PasteError> {
    let payment = (Asset::Native, Amount::from_u64(base_units));
    let address = PastedAddress::parse(text)?.recipient(chain(chain_name), Some(payment))?;
    Ok(address.to_string())
}

fn other_network(named: &str, expected: &str) -> Result<String, PasteError> {
    Err(PasteError::OtherNetwork { named: chain(named), expected: chain(expected) })
}

#[test]
fn the_examples_of_bip_21() {
    // The BIP's own address has a wrong checksum, so its queries follow CAIP-10's address.
    let unpayable = "bitcoin:175tWpb8K1S7NmH4Zx6rewF9WQrcZv245W";
    assert_eq!(PastedAddress::parse(unpayable), Err(PasteError::Invalid));

    let address = "128Lkh3S7CkDTBZ8W7BbpsN3YYizJMp8p6";
    let link = |query, paid| read(&format!("bitcoin:{address}{query}"), "bitcoin:mainnet", paid);
    for (query, paid) in [
        ("", 1),
        ("?label=Luke-Jr", 1),
        ("?amount=20.3&label=Luke-Jr", 2_030_000_000),
        ("?amount=50&label=Luke-Jr&message=Donation%20for%20project%20xyz", 5_000_000_000),
        ("?amount=50.00", 5_000_000_000),
        ("?somethingyoudontunderstand=50&somethingelseyoudontget=999", 1),
    ] {
        assert_eq!(link(query, paid).as_deref(), Ok(address), "{query}");
    }
    assert_eq!(
        link("?req-somethingyoudontunderstand=50&req-somethingelseyoudontget=999", 1),
        Err(PasteError::Parameter("req-somethingyoudontunderstand".to_owned()))
    );
    assert_eq!(link("?amount=50,000.00", 5_000_000_000_000), Err(PasteError::InvalidAmount));
    assert_eq!(link("?amount=20.3", 1), Err(PasteError::OtherAmount("20.3 BTC".to_owned())));
}

#[test]
fn bip_321_offers_addresses_in_parameters() {
    let taproot = "bc1p0xlxvlhemja6c4dqv22uapctqupfhlxm9h8z3k2e72q4k9hcz7vqzk5jj0";
    for text in [
        format!("bitcoin:?bc={BITCOIN}&bc={taproot}"),
        format!("bitcoin:?amount=1&sp={SILENT_PAYMENT}&bc={VERSION_2}&bc={BITCOIN}"),
        format!("bitcoin:{BITCOIN}?bc={taproot}"),
        format!("bitcoin:?bc={BITCOIN}").to_uppercase(),
    ] {
        assert_eq!(read(&text, "bitcoin:mainnet", 100_000_000).as_deref(), Ok(BITCOIN), "{text}");
    }

    let test = "tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx";
    let link = format!("bitcoin:?tb={test}");
    assert_eq!(read(&link, "bitcoin:testnet", 1).as_deref(), Ok(test));
    assert_matches!(read(&link, "bitcoin:mainnet", 1), Err(PasteError::NotOnChain(_)));
}

#[test]
fn a_question_mark_in_a_text_is_no_separator_and_hides_no_amount() {
    let link = |query| read(&format!("bitcoin:{BITCOIN}?{query}"), "bitcoin:mainnet", 1);
    for query in ["message=Paid?%20Thanks", "label=Which?token&message=a?memo?", "message=?amount"]
    {
        assert_eq!(link(query).as_deref(), Ok(BITCOIN), "{query}");
    }
    assert_eq!(link("label=a?b?amount=2"), Err(PasteError::OtherAmount("2 BTC".to_owned())));
}

#[test]
fn the_examples_of_eip_1191_are_valid_on_their_own_chains() {
    let main = "0xFb6916095cA1Df60bb79ce92cE3EA74c37c5d359";
    let test = "0xFb6916095CA1dF60bb79CE92ce3Ea74C37c5D359";
    for (text, own, other) in [
        (main.to_owned(), "ethereum:30", "ethereum:31"),
        (test.to_owned(), "ethereum:31", "ethereum:30"),
        (format!("ethereum:{main}"), "ethereum:30", "ethereum:1"),
    ] {
        assert_eq!(read(&text, own, 1).as_deref(), Ok(ETHEREUM));
        assert_eq!(read(&text, other, 1), Err(PasteError::ChainChecksum));
    }
    assert_eq!(read(&format!("rsk:{main}"), "ethereum:30", 1).as_deref(), Ok(ETHEREUM));
    assert_eq!(read(&format!("eth:{main}"), "ethereum:1", 1), Err(PasteError::ChainChecksum));
    assert_eq!(parse_bare(main), Err(PasteError::ChainChecksum));
    assert_eq!(read(&main.replace("359", "358"), "ethereum:30", 1), Err(PasteError::Checksum));
}

#[test]
fn the_examples_of_eip_681() {
    // The EIP's first address fails the checksum of EIP-55, which has the same address.
    let mistyped = "ethereum:0xfb6916095ca1df60bb79Ce92ce3ea74c37c5d359?value=2.014e18";
    assert_eq!(PastedAddress::parse(mistyped), Err(PasteError::Checksum));
    let paid = 2_014_000_000_000_000_000;
    for text in [
        mistyped.to_lowercase(),
        format!("ethereum:{ETHEREUM}"),
        format!("ethereum:pay-{ETHEREUM}@1?value={paid}&gas=21000&gasPrice=1e9"),
    ] {
        assert_eq!(read(&text, "ethereum:1", paid).as_deref(), Ok(ETHEREUM), "{text}");
    }

    let unicorn = "ethereum:0x89205a3a3b2a69de6dbf7f01ed13b2108b2c43e7/transfer?address=0x8e23ee67d1332ad560396262c48ffbb01f93d052&uint256=1";
    assert_eq!(read(unicorn, "ethereum:1", 1), Err(PasteError::Token));
    let on_base = format!("ethereum:{ETHEREUM}@8453");
    assert_eq!(read(&on_base, "ethereum:1", 1), other_network("ethereum:8453", "ethereum:1"));
}

#[test]
fn a_chain_id_may_be_hexadecimal_as_metamask_writes_it() {
    for (digits, id) in [("0xa", 10), ("0x89", 137), ("0xa4b1", 42_161)] {
        let (text, own) = (format!("ethereum:{ETHEREUM}@{digits}"), format!("ethereum:{id}"));
        assert_eq!(read(&text, &own, 1).as_deref(), Ok(ETHEREUM));
        assert_eq!(read(&text, "ethereum:89", 1), other_network(&own, "ethereum:89"));
    }
}

#[test]
fn a_short_name_of_eip_3770_must_be_the_wallets() {
    for (name, id) in [("eth", 1), ("oeth", 10), ("gno", 100), ("matic", 137), ("arb1", 42_161)] {
        let (text, own) = (format!("{name}:{ETHEREUM}"), format!("ethereum:{id}"));
        assert_eq!(read(&text, &own, 1).as_deref(), Ok(ETHEREUM));
        assert_eq!(read(&text, "ethereum:8453", 1), other_network(&own, "ethereum:8453"));
    }
}

#[test]
fn the_examples_of_caip_10() {
    let account = "0xab16a96d359ec26a11e2c2b3d8f8b8942d5bfcdb";
    let found = read(&format!("eip155:1:{account}"), "ethereum:1", 1).unwrap();
    assert_eq!(found.to_lowercase(), account);

    let bitcoin = "bip122:000000000019d6689c085ae165831e93:128Lkh3S7CkDTBZ8W7BbpsN3YYizJMp8p6";
    assert!(bitcoin.ends_with(&read(bitcoin, "bitcoin:mainnet", 1).unwrap()));
    let solana = format!("solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp:{SOLANA}");
    assert_eq!(read(&solana, "solana:mainnet", 1).as_deref(), Ok(SOLANA));
    assert_eq!(read(&solana, "solana:devnet", 1), other_network("solana:mainnet", "solana:devnet"));

    for text in [
        "cosmos:cosmoshub-3:cosmos1t2uflqwqe0fsj0shcfkrvpukewcw40yjj6hdc0",
        "polkadot:b0a8d493285c2df73290dfb7e61f870f:5hmuyxw9xdgbpptgypokw4thfyoe3ryenebr381z9iaegmfy",
    ] {
        assert_matches!(PastedAddress::parse(text), Err(PasteError::UnknownNetwork(_)), "{text}");
    }
}

#[test]
fn a_link_for_a_token_pays_only_that_token_and_amount() {
    const CONTRACT: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
    const MINT: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
    let erc20 = format!("ethereum:{CONTRACT}@1/transfer?address={ETHEREUM}&uint256=2.5e6");
    let spl = format!("solana:{SOLANA}?amount=2.50&spl-token={MINT}");

    for (link, network, token, other, payee) in [
        (erc20, "ethereum:1", format!("erc20:{CONTRACT}"), format!("erc20:{ETHEREUM}"), ETHEREUM),
        (spl, "solana:mainnet", format!("spl:{MINT}"), format!("spl:{SOLANA}"), SOLANA),
    ] {
        let pay = |text: &str, asset: &str, base_units| {
            let payment = (Asset::parse(asset).unwrap(), Amount::from_u64(base_units));
            PastedAddress::parse(text)?.recipient_in_unit(chain(network), payment, ("USDC", 6))
        };
        assert_eq!(pay(&link, &token, 2_500_000), Ok(Address::parse(payee).unwrap()));
        assert_eq!(pay(&link, &token, 2_500), Err(PasteError::OtherAmount("2.5 USDC".to_owned())));
        assert_eq!(pay(&link, &other, 2_500_000), Err(PasteError::Token));
        assert_eq!(pay(&link, "native", 2_500_000), Err(PasteError::Token));
        for repeated in [format!("address={CONTRACT}"), format!("spl-token={SOLANA}")] {
            assert!(pay(&format!("{link}&{repeated}"), &token, 2_500_000).is_err(), "{repeated}");
        }
    }
}

#[test]
fn the_examples_of_solana_pay() {
    let link = |query| read(&format!("solana:{SOLANA}?{query}"), "solana:mainnet", 1_000_000_000);
    assert_eq!(link("label=Michael").as_deref(), Ok(SOLANA));
    assert_eq!(link("amount=1&label=Michael").as_deref(), Ok(SOLANA));
    for (query, cause) in [
        (
            "amount=1&label=Michael&message=Thanks%20for%20all%20the%20fish&memo=OrderId12345",
            PasteError::Memo,
        ),
        ("amount=0.01&spl-token=EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v", PasteError::Token),
        ("reference=82ZJ7nbGpixjeDCmEhUcmwXYfvurzAgGdtSMuHnUgyny", PasteError::Reference),
    ] {
        assert_eq!(link(query), Err(cause));
    }
    for text in [
        "solana:https://example.com/solana-pay",
        "solana:https%3A%2F%2Fexample.com%2Fsolana-pay%3Forder%3D12345",
    ] {
        assert_eq!(PastedAddress::parse(text), Err(PasteError::Call));
    }
}

#[test]
fn padding_is_removed_but_not_by_an_api() {
    for pad in
        [" ", "\t", "\r\n", "\u{a0}", "\u{3000}", "\u{200b}", "\u{feff}", "\u{202c} \u{2060}"]
    {
        let text = format!("{pad}{ETHEREUM}{pad}");
        assert_eq!(read(&text, "ethereum:1", 1).as_deref(), Ok(ETHEREUM), "{pad:?}");
        assert_eq!(parse_bare(&text), Err(PasteError::Padded));
    }

    let from_qr_code = format!("bitcoin:{BITCOIN}?amount=.5\n").to_uppercase();
    assert_eq!(read(&from_qr_code, "bitcoin:mainnet", 50_000_000).as_deref(), Ok(BITCOIN));
    assert_eq!(parse_bare(&from_qr_code), Err(PasteError::NotBare));
    assert_eq!(parse_bare(&BITCOIN.to_uppercase()).ok(), Address::parse(BITCOIN).ok());
}

#[test]
fn a_links_amount_is_only_that_of_the_native_coin() {
    let pasted = PastedAddress::parse(&format!("ethereum:{ETHEREUM}?value=1e18")).unwrap();
    let token = (Asset::Erc20([7; 20]), Amount::from_u64(1_000_000_000_000_000_000));
    let base = chain("ethereum:8453");
    let requested = "1 ETH".to_owned();
    assert_eq!(
        pasted.recipient(base, Some(token)),
        Err(PasteError::OtherAmount(requested.clone()))
    );
    assert_eq!(pasted.recipient(base, None), Err(PasteError::UnusedAmount(requested)));
}

#[test]
fn a_refusal_names_its_cause() {
    for (text, cause) in [
        ("example.eth".to_owned(), "is a name"),
        ("ethereum:example.eth".to_owned(), "is a name"),
        ("₿alice@example.com".to_owned(), "is a name"),
        (format!("{ETHEREUM}.eth"), "is a name"),
        (format!("https://etherscan.io/address/{ETHEREUM}"), "web page"),
        (format!("{ETHEREUM}\n{ETHEREUM}"), "line break inside"),
        (ETHEREUM.replace("ca1", "ca\u{200b}1"), "invisible character U+200B"),
        (ETHEREUM.replace("ca1", "c\u{430}1"), "U+0430"),
        (format!("{ETHEREUM}\u{fffd}"), "U+FFFD"),
        ("0xfB69…d359".to_owned(), "shortened"),
        (format!("litecoin:{BITCOIN}"), "no known network"),
        (format!("ethereum:{ETHEREUM}@"), "no known network"),
        (format!("bitcoin:{ETHEREUM}"), "an address of another"),
        (format!("eth:{BITCOIN}"), "an address of another"),
        (format!("bitcoin:{BITCOIN}"), "not an address on ethereum:1"),
        ("bitcoin:?amount=1".to_owned(), "no address"),
        ("bitcoin:?lno=lno1".to_owned(), "Lightning"),
        ("bitcoin:?sp=sp1qsilentpayment".to_owned(), "silent payment"),
        (SILENT_PAYMENT.to_owned(), "silent payment"),
        (VERSION_2.to_owned(), "future SegWit version"),
        (VERSION_2.to_uppercase(), "future SegWit version"),
        (BITCOIN.replace("bc1q", "bc1z"), "Solana or Tron address"),
        (format!("bitcoin:?tb={BITCOIN}"), "an address of another"),
        (format!("bitcoin:?bc={BITCOIN}q&bc={BITCOIN}"), "copy it"),
        (format!("eth:{ETHEREUM}?value=1"), "outside a payment link"),
        (format!("{SOLANA}?memo=7"), "outside a payment link"),
        (format!("ethereum:{ETHEREUM}/approve?uint256=1"), "contract call"),
        (format!("ethereum:{ETHEREUM}?data=0x00"), "contract call"),
        (format!("ethereum:{ETHEREUM}?amount=1"), "\"amount\""),
        (format!("ethereum:{ETHEREUM}?chainId=10"), "\"chainid\""),
        (format!("ethereum:{ETHEREUM}?value=1.5"), "invalid or repeated amount"),
        (format!("ethereum:{ETHEREUM}?value=1e200"), "invalid or repeated amount"),
        (format!("ethereum:{ETHEREUM}?value=1&value=1"), "invalid or repeated amount"),
        (format!("bitcoin:{BITCOIN}?amount=0.000000001"), "invalid or repeated amount"),
        (format!("bitcoin:{BITCOIN}?label=a&amp;amount=1"), "\"amp;amount\""),
        (format!("bitcoin:{BITCOIN}?op_return=7"), "asks for a memo"),
        (format!("bitcoin:{BITCOIN}?amount_sat=5000"), "\"amount_sat\""),
        (format!("bitcoin:{BITCOIN}?r=https://example.com/1"), "server's transaction"),
        (format!("bitcoin:{BITCOIN}?label={}", "a".repeat(MAX_PASTED_BYTES)), "longer than"),
    ] {
        let error = read(&text, "ethereum:1", 1).unwrap_err().to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}
