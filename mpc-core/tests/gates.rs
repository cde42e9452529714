//! Static rules for the source code, and the traits that secret types must not implement.
//!
//! The core's clippy.toml bans I/O, clocks and system randomness. The rules here concern whole
//! libraries, name patterns or single files, which Clippy cannot express.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_core::dkg::{DkgOutput, Pending};
use quorate_core::group::{Ed25519, LazySum, Ristretto255, Secp256k1};
use quorate_core::id::Purpose;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::keys::KeyShare;
use quorate_core::pair::{ReceiverSeeds, SenderSeeds, extension, vole};
use quorate_core::secret::{SecretBytes, SecretScalar};
use quorate_core::session::{Durable, Held, Write};
use quorate_core::testing::Simulator;
use quorate_core::transcript::block::Pads;
use static_assertions::{assert_impl_all, assert_not_impl_any};
use zeroize::ZeroizeOnDrop;

/// The source files, as paths below `src` with `/`, and the code of each up to its unit tests.
fn sources() -> Vec<(String, String)> {
    fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, found);
            } else {
                found.push(path);
            }
        }
    }
    let root = Path::new(crate::CORE_FOLDER).join("src");
    let mut files = Vec::new();
    walk(&root, &mut files);
    assert!(files.len() > 20, "the walk found the sources");
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap().to_owned();
        (path.strip_prefix(&root).unwrap().to_string_lossy().replace('\\', "/"), code)
    };
    files.into_iter().map(read).collect()
}

/// Files whose code mentions `needle` outside comments.
fn mentioning(needle: &str) -> Vec<String> {
    let mentions = |code: &str| {
        code.lines().any(|line| !line.trim_start().starts_with("//") && line.contains(needle))
    };
    let mut files: Vec<_> =
        sources().into_iter().filter(|(_, code)| mentions(code)).map(|(name, _)| name).collect();
    files.sort();
    files
}

#[test]
fn hashing_happens_in_the_transcript_only() {
    assert_eq!(
        mentioning("sha2::"),
        ["transcript.rs", "transcript/block.rs", "transcript/ciphersuite.rs"]
    );
}

#[test]
fn curve_libraries_are_confined_to_their_modules() {
    assert_eq!(mentioning("curve25519_dalek::"), ["group/ed25519.rs", "group/ristretto255.rs"]);
    // The subgroup test takes only the big integers that k256 exports.
    let users = ["group/ed25519/subgroup.rs", "group/secp256k1.rs", "verify.rs"];
    assert_eq!(mentioning(" k256::"), users);
    assert_eq!(mentioning("ed25519_dalek::"), ["identity.rs"]);
}

#[test]
fn a5_protocols_use_zip_only_where_listed() {
    // A zip stops at the shorter side. Handlers of peer data may zip only where both lengths come
    // from our own types.
    let protocols = ["backup.rs", "ceremony", "dkg", "ecdsa", "frost/", "reshare", "sharing.rs"];
    let tests = ["rigged.rs", "vectors.rs"];
    let allowed = [
        // The coefficients of our own polynomial with their points, and a decoded message whose
        // vectors have length t.
        ("ceremony/round2.rs", 3),
        // Our roster with a vector that was read with the roster's length.
        ("ceremony/originals.rs", 1),
        // Our roster without one node, with values read once per other member: a certificate's pair
        // ids, and the offers.
        ("sharing.rs", 2),
        ("ceremony/machine/rounds.rs", 1),
        // Two `Option`s, not sequences.
        ("ceremony/round1.rs", 1),
        ("ceremony/round3.rs", 1),
        // The bits of a challenge with the rows, which are drawn or read once for each bit.
        ("backup.rs", 4),
        // A counter, and the signers with their messages, after these were counted.
        ("ecdsa/blame.rs", 3),
        // The members of our own key with their verifying shares, and an array.
        ("frost/package.rs", 2),
        // Arrays and counters.
        ("ecdsa/blame/message.rs", 1),
        ("ecdsa/products.rs", 2),
        ("ecdsa/sign/checks.rs", 1),
        ("frost/aggregate.rs", 1),
        ("frost/suite.rs", 2),
    ];
    for (name, code) in sources().into_iter().filter(|(name, _)| {
        protocols.iter().any(|place| name.starts_with(place))
            && !tests.iter().any(|test| name.ends_with(test))
    }) {
        let zips = code.matches(".zip(").count();
        let expected =
            allowed.iter().find(|(file, _)| *file == name).map_or(0, |(_, count)| *count);
        assert_eq!(zips, expected, "{name}: check the lengths, then count the new zip here");
    }
}

/// Tests run with debug assertions, so they would not notice a check that a release build lacks.
#[test]
fn a105_no_check_of_input_is_a_debug_assertion() {
    // Both assert a size that constants fix: the terms of a sum, and the rows of an extension.
    let allowed = ["group/secp256k1/residue.rs", "pair/extension/check.rs"];
    assert_eq!(mentioning("debug_assert"), allowed);
}

/// The `io` module needs files and sockets, and Clippy can only exempt it from all bans at once.
#[test]
fn a79_a81_the_io_module_has_no_wall_clock_or_randomness() {
    for forbidden in ["SystemTime", "os_rng()", "HashMap", "HashSet"] {
        assert!(!mentioning(forbidden).iter().any(|file| file.starts_with("io")), "{forbidden}");
    }
    assert_eq!(mentioning("Instant"), ["io/unix_transport.rs"]);
}

/// Clippy does not notice a unit struct that is used as a value without an import.
#[test]
fn only_the_os_module_names_the_system_generator() {
    assert_eq!(mentioning("SysRng"), ["os.rs"]);
}

#[test]
fn a25_a81_variable_time_stays_away_from_secrets() {
    // In these files every value is a secret or is multiplied by one.
    for name in [
        "secret.rs",
        "ceremony/round1.rs",
        "ecdsa/sign/arithmetic.rs",
        "pair/base_ot.rs",
        "pair/extension.rs",
        "pair/extension/bits.rs",
        "pair/extension/check.rs",
        "pair/vole.rs",
        "transcript/block.rs",
        "transcript/block/lanes.rs",
    ] {
        let (_, code) = sources().into_iter().find(|(file, _)| file == name).unwrap();
        assert!(!code.contains("_vartime"), "{name}");
    }
    // The projective coordinates of a public point depend on the secret that it was computed from.
    assert_eq!(mentioning("normalize_vartime"), Vec::<String>::new());
}

#[test]
fn a25_a82_secret_types_wipe_themselves_and_cannot_be_copied_or_compared() {
    macro_rules! secret {
        ($($type:ty),* $(,)?) => {$(
            assert_impl_all!($type: ZeroizeOnDrop);
            assert_not_impl_any!($type: Clone, Copy, PartialEq, core::hash::Hash, serde::Serialize, core::fmt::Display);
        )*};
    }
    secret!(
        SecretScalar<Ed25519>,
        SecretScalar<Secp256k1>,
        SecretScalar<Ristretto255>,
        SecretBytes<32>,
        IdentityKey,
        ExchangeKey,
        KeyShare,
        Pending,
        quorate_core::party::migration::OldShare,
        quorate_core::party::wallet::CopySecret,
        ReceiverSeeds,
        SenderSeeds,
        extension::Receiver,
        extension::Sender,
        LazySum,
        Pads,
    );
    assert_not_impl_any!(vole::SenderOutput: Clone, Copy, PartialEq);
    assert_not_impl_any!(vole::ReceiverOutput: Clone, Copy, PartialEq);
    assert_not_impl_any!(DkgOutput: Clone, Copy);
    assert_not_impl_any!(quorate_core::dkg::KeyGeneration: Clone, Copy);
    assert_not_impl_any!(Write: Clone, Copy);
    assert_not_impl_any!(Durable: Clone, Copy);
    assert_not_impl_any!(Held<()>: Clone, Copy);
}

/// Hex and decimal-list spellings of every 8-byte window of a secret, forwards and backwards.
fn spellings(secret: &[u8]) -> Vec<String> {
    let mut reversed = secret.to_vec();
    reversed.reverse();
    let spell = |bytes: &[u8]| {
        let windows: Vec<_> = bytes.windows(8).map(<[u8]>::to_vec).collect();
        windows.into_iter().flat_map(|window| {
            let list = format!("{window:?}");
            [
                hex::encode(&window),
                hex::encode_upper(&window),
                list.trim_matches(['[', ']']).to_owned(),
            ]
        })
    };
    spell(secret).chain(spell(&reversed)).collect()
}

#[test]
fn a80_printing_any_type_shows_no_secret() {
    let mut simulator = Simulator::start(Purpose::Ed25519, 2, 3, 1);
    let mut printed = format!("{simulator:?}");
    let mut rounds = 0;
    while let Some(flight) = simulator.network.pop_front() {
        simulator.deliver(flight).unwrap();
        for session in simulator.sessions.values() {
            printed.push_str(&format!("{session:?}"));
        }
        rounds += 1;
    }
    assert!(rounds > 10);
    let output = simulator.output(1);
    let stored = &simulator.stores[&simulator.committee.node(1)][1];
    let pending = Pending::dangerous_from_bytes(&stored.bytes).unwrap();
    printed.push_str(&format!("{output:?} {:?} {pending:?}", output.share));
    printed.push_str(&format!("{:?}", simulator.committee.identities));
    // The share's bytes start with version and index.
    let share = output.share.dangerous_to_bytes();
    let identity = simulator.committee.identity(1).dangerous_to_seed();
    for secret in [&share[3..35], &identity[..]] {
        for spelling in spellings(secret) {
            assert!(!printed.contains(&spelling), "a secret is printed as {spelling}");
        }
    }
    // The test can fail: a public value is found by the same search.
    let public = output.share.public().public_key();
    assert!(spellings(&public).iter().any(|spelling| printed.contains(spelling)));
}

/// Lowest layer first. Unlisted modules (algebra, encodings, ids, errors) are below all of them.
const LAYERS: [&[&str]; 8] = [
    &["sharing", "pair", "frost", "backup", "export"],
    &["ceremony", "ecdsa"],
    &["dkg", "reshare"],
    &["import"],
    &["lineage", "evidence"],
    &["local", "party", "testing"],
    &["formats", "io"],
    &["lib"],
];

#[test]
fn protocols_use_only_lower_layers() {
    let layer = |module: &str| LAYERS.iter().position(|layer| layer.contains(&module));
    let (mut seen, mut upward) = (0, Vec::new());
    for (name, code) in sources() {
        if ["rigged.rs", "tests.rs", "vectors.rs"].iter().any(|test| name.ends_with(test)) {
            continue;
        }
        let module = name.split(['/', '.']).next().unwrap();
        let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
        for path in lines.collect::<String>().split("crate::").skip(1) {
            // `crate::one::..`, or `crate::{one, other}`.
            let end = if path.starts_with('{') { &[';'][..] } else { &[':', ';', ' ', ')'] };
            let words = path.split(end).next().unwrap().split(['{', '}', ',', ':', ' ']);
            for used in words.filter(|used| *used != module && layer(used).is_some()) {
                seen += 1;
                if layer(used) >= layer(module) {
                    upward.push(format!("{name} uses {used}"));
                }
            }
        }
    }
    assert!(seen > 40, "the imports were read: {seen}");
    assert!(upward.is_empty(), "{upward:#?}");
}
