//! The rules that every family in the registry must follow.
//!
//! Each family keeps sample payments in `src/chains/<folder>/samples.txt`; the format is in
//! `docs/internals/adding-a-chain.md`.

pub(crate) mod payment;
mod samples;

use std::assert_matches;
use std::collections::BTreeSet;

use proptest::prelude::*;
use quorate_policy::address::{self, AddressError};
use quorate_policy::amount::Amount;
use quorate_policy::chain::{
    Address, Asset, Chain, Kind, all_kinds, families, family_of_address, implementation,
    kind_class, token_accounts, token_address, token_at,
};
use quorate_policy::family::ChainFamily;
use quorate_policy::message;
use quorate_policy::transaction::{
    AssembleError, DecodeError, Scheme, WalletKeys, assemble, decode,
};
use quorate_policy::transaction_hash::transaction_hash;
use quorate_testkit::size::{self, quick_or_full};

use self::samples::{Sample, all_samples};
pub(crate) use self::samples::{Signer, samples};

const SCHEMES: [Scheme; 3] = [Scheme::Bip340, Scheme::Ecdsa, Scheme::Ed25519];

fn networks(family: &dyn ChainFamily) -> impl Iterator<Item = Chain> {
    family.info().address_networks.iter().map(|name| Chain::parse(name).unwrap())
}

/// Returns the addresses of one key on all networks and schemes, and the samples' recipients.
fn addresses(seed: u8) -> Vec<(Chain, Address)> {
    let mut all: Vec<_> = samples().iter().map(|sample| (sample.chain, sample.to)).collect();
    for family in families() {
        for scheme in family.info().schemes {
            let key = Signer::new(*scheme, seed).public_key_at(&[]).unwrap();
            // A family without a decoder has one network for each scheme.
            let fits =
                |it: &Chain| family.decodes_effects() || it.to_string().ends_with(scheme.as_str());
            let networks = networks(family).filter(fits);
            all.extend(networks.map(|it| (it, address::at(it, *scheme, &key).unwrap())));
        }
    }
    all
}

/// Checks the invariants of anything that decodes. Returns whether `raw` does.
fn check_decoded(sample: &Sample, raw: &[u8]) -> bool {
    let info = implementation(sample.chain.family()).info();
    let Ok(decoded) = decode(sample.chain, raw, &sample.signer, &sample.path) else {
        let assembled = assemble(sample.chain, raw, &sample.signer, &sample.path, &[vec![1; 64]]);
        assert_matches!(assembled, Err(AssembleError::Refused(_)));
        return false;
    };
    assert!(!decoded.transfers.is_empty() && !decoded.rendering.is_empty());
    for transfer in &decoded.transfers {
        assert!(info.kinds.contains(&transfer.kind) && transfer.kind.moves(&transfer.asset));
        assert!(transfer.from.is_on(sample.chain) && transfer.to.is_on(sample.chain));
    }
    assert!(decoded.rendering.concat().bytes().all(|byte| matches!(byte, b' '..=b'~')));
    assert!(!decoded.tasks.is_empty());
    for task in &decoded.tasks {
        assert_eq!(Some(task.scheme), sample.signer.scheme());
        assert!(task.path == sample.path || info.owns_child_keys);
        assert!(task.path.starts_with(&sample.path));
    }
    if message::is_message(info.family, raw) {
        assert_eq!((decoded.tasks.len(), decoded.fee_max), (1, Amount::ZERO));
        assert!(decoded.conflicts.is_empty());
    } else {
        assert!(!decoded.conflicts.is_empty() || !info.always_has_conflict_key);
    }
    true
}

#[test]
fn families_have_distinct_names_that_round_trip() {
    let prefixes: BTreeSet<_> = families().map(|family| family.info().prefix).collect();
    assert_eq!(prefixes.len(), families().count());
    for family in families() {
        let info = family.info();
        assert_eq!(implementation(info.family).info().prefix, info.prefix);
        assert!(!info.address_networks.is_empty() && !info.schemes.is_empty());
        let has_messages = info.kinds.iter().any(|kind| kind_class(*kind) == Kind::Message);
        assert_eq!(has_messages, family.messages().is_some());
        for (name, chain) in info.address_networks.iter().zip(networks(family)) {
            assert_eq!((chain.to_string().as_str(), chain.family()), (*name, info.family));
            for other in families().flat_map(networks) {
                let shares = chain.shares_transactions_with(other);
                assert!(shares || chain != other);
                assert_eq!(shares, other.shares_transactions_with(chain));
            }
        }
        assert_eq!(family.parse_network(""), None);
    }
}

#[test]
fn every_family_has_a_sample_for_each_scheme() {
    for info in families().filter(|family| family.decodes_effects()).map(|family| family.info()) {
        for scheme in info.schemes {
            let fits = |it: &Sample| {
                it.chain.family() == info.family && it.signer.scheme() == Some(*scheme)
            };
            assert!(samples().iter().any(fits), "{} lacks a sample for {scheme:?}", info.name);
        }
    }
}

#[test]
fn addresses_round_trip_and_belong_to_one_family() {
    for (chain, address) in addresses(9) {
        assert_eq!(Address::parse(&address.to_string()), Ok(address));
        assert_eq!(family_of_address(&address).info().family, chain.family());
        assert!(address.is_on(chain));
        let mut others = families().flat_map(networks).filter(|it| it.family() != chain.family());
        assert!(others.all(|other| !address.is_on(other)), "{address}");
    }
}

#[test]
fn tokens_and_kinds_round_trip_and_belong_to_their_family() {
    // Every ledger entry holds an asset.
    assert!(size_of::<Asset>() <= 35);
    for (chain, address) in addresses(9) {
        let Some(token) = token_at(address) else { continue };
        assert_eq!(token_address(token), Some(address));
        assert_eq!(Asset::parse(&token.to_string()), Ok(token));
        for info in families().map(|family| family.info()) {
            let moves = info.kinds.iter().any(|kind| kind.moves(&token));
            assert_eq!(moves, info.family == chain.family(), "{token} on {}", info.name);
        }
    }
    for kind in all_kinds() {
        assert_eq!(Kind::parse(kind.as_str()), Ok(kind));
        assert!(Kind::ALL.contains(&kind_class(kind)));
    }
}

#[test]
fn token_accounts_exist_only_within_a_family_that_has_them() {
    for (_, owner) in addresses(9) {
        for (chain, mint) in addresses(10) {
            let hook = family_of_address(&owner).token_accounts().filter(|_| owner.is_on(chain));
            let accounts: BTreeSet<_> = token_accounts(owner, mint).collect();
            assert_eq!(accounts.len(), hook.map_or(0, |hook| hook.programs()));
            assert!(accounts.iter().all(|account| hook.unwrap().may_be_derived(account)));
        }
    }
}

#[test]
fn keys_of_other_schemes_are_refused() {
    for sample in all_samples() {
        let family = implementation(sample.chain.family());
        for scheme in SCHEMES {
            let signer = Signer::new(scheme, 7);
            let is_own = family.decodes_effects() || sample.signer.scheme() == Some(scheme);
            if family.info().schemes.contains(&scheme) && is_own {
                assert_eq!(address::at(sample.chain, scheme, &[]), Err(AddressError::Key));
                continue;
            }
            let key = signer.public_key_at(&[]).unwrap();
            assert_eq!(address::at(sample.chain, scheme, &key), Err(AddressError::Scheme));
            assert_eq!(decode(sample.chain, &sample.raw, &signer, &[]), Err(DecodeError::Key));
        }
    }
}

#[test]
fn a100_no_family_decodes_the_payloads_of_another() {
    for wallet in all_samples() {
        for other in all_samples().filter(|it| it.chain.family() != wallet.chain.family()) {
            assert!(!check_decoded(wallet, &other.raw));
            assert!(!check_decoded(wallet, &message::from_text(other.chain.family(), "hello")));
        }
    }
}

#[test]
fn truncated_or_extended_transactions_are_refused() {
    for sample in samples() {
        assert!(check_decoded(sample, &sample.raw));
        assert!((0..sample.raw.len()).all(|len| !check_decoded(sample, &sample.raw[..len])));
        assert!(!check_decoded(sample, &[&sample.raw[..], &[0]].concat()));
    }
}

#[test]
fn a100_a_different_effect_needs_different_signatures() {
    for sample in all_samples() {
        let original = sample.decode(&sample.raw);
        for index in size::sample(0..sample.raw.len(), 3) {
            let mut raw = sample.raw.clone();
            raw[index] ^= 1;
            if check_decoded(sample, &raw) {
                let changed = sample.decode(&raw);
                // Unsigned hints, such as a PSBT's key paths, may only make the decoder count more.
                let covers = original.transfers.iter().all(|it| changed.transfers.contains(it))
                    && changed.fee_max == original.fee_max
                    && changed.conflicts == original.conflicts;
                assert!(covers || changed.tasks != original.tasks, "{} {index}", sample.chain);
            }
        }
    }
}

#[test]
fn assembly_checks_signatures_and_gives_a_transaction_hash() {
    for sample in samples() {
        let Sample { chain, signer, path, raw, .. } = sample;
        let signatures = signer.sign_all(&sample.decode(raw).tasks);
        let signed = assemble(*chain, raw, signer, path, &signatures).unwrap();
        assert!(!check_decoded(sample, &signed), "a signed transaction is not a payload");
        assert!(transaction_hash(*chain, &signed).is_some());
        assert_eq!(transaction_hash(*chain, &[]), None);
        let needed = signatures.len();
        for got in [needed - 1, needed + 1] {
            let wrong = assemble(*chain, raw, signer, path, &vec![signatures[0].clone(); got]);
            assert_eq!(wrong, Err(AssembleError::Count { needed, got }));
        }
        let short = assemble(*chain, raw, signer, path, &vec![vec![1; 63]; needed]);
        assert_matches!(short, Err(AssembleError::Signature { index: 0, .. }));
    }
}

#[test]
fn texts_are_signed_as_messages_or_refused() {
    for sample in all_samples() {
        let family = sample.chain.family();
        let raw = message::from_text(family, "hello");
        let has_messages = implementation(family).messages().is_some();
        let is_payment = implementation(family).decodes_effects();
        assert_eq!(message::is_message(family, &sample.raw), !is_payment);
        assert_eq!(message::is_text(family, &raw), has_messages);
        assert_eq!(check_decoded(sample, &raw), has_messages);
        if has_messages {
            let tasks = sample.decode(&raw).tasks;
            let signatures = sample.signer.sign_all(&tasks);
            assert!(tasks[0].is_signed_by(&sample.signer, &signatures[0]));
            assemble(sample.chain, &raw, &sample.signer, &sample.path, &signatures).unwrap();
        }
    }
}

#[test]
fn a_late_blockhash_changes_no_transfer() {
    for sample in samples() {
        let Some(hook) = implementation(sample.chain.family()).late_binding() else { continue };
        let open = hook.bind(&sample.raw, &[0; 32]).unwrap();
        let bound = hook.bind(&open, &[5; 32]).unwrap();
        assert!(hook.is_open(&open) && !hook.is_open(&bound));
        let decoded = sample.decode(&bound);
        assert_eq!(decoded.transfers, sample.decode(&open).transfers);
        let signatures = sample.signer.sign_all(&decoded.tasks);
        let signed = assemble(sample.chain, &bound, &sample.signer, &sample.path, &signatures);
        assert_eq!(hook.blockhash_of(&signed.unwrap()), Some([5; 32]));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(16, 64)))]

    /// Ledger rows and block lists parse addresses without a chain.
    #[test]
    fn no_text_parses_as_an_address_of_two_families(
        seed: u8,
        random in "(0x|bc1|tb1|[123mn])?[0-9a-zA-Z]{25,64}",
        cut in 0..64_usize,
    ) {
        let mut texts = vec![random];
        for (_, address) in addresses(seed) {
            let text = address.to_string();
            let (head, tail) = text.split_at(cut.min(text.len()));
            texts.extend([text.to_lowercase(), text.to_uppercase(), head.into(), tail.into()]);
            texts.push(text);
        }
        for text in texts {
            let is_canonical = |address: Address| address.to_string() == text;
            let parsers = families().filter(|it| it.parse_address(&text).is_some_and(is_canonical));
            let parsers: Vec<_> = parsers.map(|family| family.info().name).collect();
            prop_assert!(parsers.len() <= 1, "{} is an address of {:?}", text, parsers);
        }
    }

    #[test]
    fn decoders_accept_any_bytes_without_a_panic(noise: Vec<u8>, at: prop::sample::Index) {
        for sample in all_samples() {
            let (head, tail) = sample.raw.split_at(at.index(sample.raw.len()));
            check_decoded(sample, &noise);
            check_decoded(sample, &[head, &noise, tail.get(noise.len()..).unwrap_or(&[])].concat());
        }
    }
}
