//! A host imports only the key that its program names, and never passes it off as generated.

use std::str::FromStr as _;

use bitcoin::bip32::{ChainCode, DerivationPath, Xpriv, Xpub};
use bitcoin::secp256k1::Secp256k1;
use sha2::{Digest as _, Sha256};

use super::cluster::{Cluster, ECDSA, ED25519, has_kind, is_frame, settle};
use crate::import::{GENERATED_FRAME, IMPORTED_FRAME};
use crate::message::Body;
use crate::{ErrorKind, ExistingKey, ExistingPublicKey, Purpose, lock};

/// The chain m/0H/1/2H of BIP 32's test vector 1.
const XPRV: &str = "xprv9z4pot5VBttmtdRTWfWQmoH1taj2axGVzFqSb8C9xaxKymcFzXBDptWmT7FwuEzG3ryjH4ktypQSAewRiNMjANTtpgP4mLTj34bhnZX7UiM";
const XPUB: &str = "xpub6D4BDPcP2GT577Vvch3R8wDkScZWzQzMMUm3PWbmWvVJrZwQY4VUNgqFJPMM3No2dFDFGTsxxpG5uJh7n7epu4trkrX7x7DogT5Uv6fcLW5";
/// Test 1 of RFC 8032.
const SEED: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
const PUBLIC_KEY: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

fn ed25519_key() -> ExistingKey {
    let mut seed = hex::decode(SEED).unwrap().try_into().unwrap();
    ExistingKey::take(Purpose::Ed25519, &mut seed).unwrap()
}

async fn expecting(name: &str, key: ExistingPublicKey) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.imports.insert(name.to_owned(), key);
    cluster.start_all().await
}

#[tokio::test(start_paused = true)]
async fn an_extended_key_keeps_its_children() {
    let expected = Xpub::from_str(XPUB).unwrap();
    let child = expected.derive_pub(&Secp256k1::new(), &DerivationPath::from_str("0/7").unwrap());
    let child = child.unwrap().public_key.serialize();
    for purpose in [Purpose::Bip340, Purpose::Ecdsa] {
        let mut cluster =
            expecting(ECDSA, ExistingPublicKey::from_xpub(purpose, XPUB).unwrap()).await;
        let key = ExistingKey::from_xprv(purpose, &format!(" {XPRV}\r\n")).unwrap();
        let imported = cluster.host(2).import(ECDSA, &key).await.unwrap();
        assert_eq!(imported.derive(&"m/0/7".parse().unwrap()).unwrap().public_key, child);
        assert_eq!(cluster.host(3).import(ECDSA, &key).await.unwrap(), imported);

        if purpose == Purpose::Ecdsa {
            cluster.stop(2).await;
            cluster.sign(1, ECDSA).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_children_of_a_bare_key_follow_from_its_public_key_only_on_request() {
    let secret = Xpriv::from_str(XPRV).unwrap().private_key.secret_bytes();
    let bare = || ExistingKey::take(Purpose::Bip340, &mut { secret }).unwrap();
    let xpub = Xpub::from_str(XPUB).unwrap();
    let public = ExistingPublicKey::new(Purpose::Bip340, &xpub.public_key.serialize()).unwrap();
    let hashed = Sha256::new().chain_update("quorate/import/chain-code/v1\n").chain_update(secret);

    for (key, chain_code) in
        [(bare(), hashed.finalize().into()), (bare().with_zero_chain_code(), [0_u8; 32])]
    {
        let cluster = expecting("old", public.clone()).await;
        let imported = cluster.host(2).import("old", &key).await.unwrap();

        let root = Xpub { chain_code: ChainCode::from(chain_code), ..xpub };
        let child = root.derive_pub(&Secp256k1::new(), &DerivationPath::from_str("0/7").unwrap());
        let derived = imported.derive(&"m/0/7".parse().unwrap()).unwrap();
        assert_eq!(derived.public_key, child.unwrap().public_key.serialize());

        // A program may repeat the call at every start, also after an import by release 0.2.0.
        assert_eq!(cluster.host(3).import("old", &bare()).await.unwrap(), imported);
        let extended = ExistingKey::from_xprv(Purpose::Bip340, XPRV).unwrap();
        let error = cluster.host(3).import("old", &extended).await.unwrap_err();
        assert!(error.to_string().contains("is another key"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_names_a_chain_code_admits_no_other() {
    let mut secret = Xpriv::from_str(XPRV).unwrap().private_key.secret_bytes();
    let bare = ExistingKey::take(Purpose::Bip340, &mut secret).unwrap();
    let expected = ExistingPublicKey::from_xpub(Purpose::Bip340, XPUB).unwrap();
    let cluster = expecting("old", expected).await;

    let error = cluster.host(1).import("old", &bare).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Declined, "{error}");
}

#[tokio::test(start_paused = true)]
async fn no_member_returns_an_imported_key_as_generated() {
    let public_key = hex::decode(PUBLIC_KEY).unwrap();
    let expected = ExistingPublicKey::new(Purpose::Ed25519, &public_key).unwrap();
    let mut cluster = expecting(ED25519, expected).await;
    let assert_refused = async |cluster: &Cluster, index| {
        let error = cluster.host(index).generate(ED25519, Purpose::Ed25519).await.unwrap_err();
        assert!(error.to_string().contains("is imported"), "member {index}: {error}");
    };
    assert_refused(&cluster, 1).await;
    cluster.host(3).import(ED25519, &ed25519_key()).await.unwrap();

    // In the end, no member of the import is left, and no program names it.
    cluster.imports.clear();
    for new in 1..=3 {
        cluster = cluster.with_new_member(new).await;
        cluster.host(new % 3 + 1).replace_all().await.unwrap();
        for index in 1..=3 {
            assert_refused(&cluster, index).await;
        }
    }
    assert_eq!(cluster.host(1).key(ED25519).unwrap().public_key(), public_key);
    cluster.sign(1, ED25519).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_callback_that_approves_everything_admits_no_other_key() {
    let planted = ExistingKey::take(Purpose::Ed25519, &mut [9; 32]).unwrap();
    let mut cluster = expecting(ED25519, ed25519_key().public().clone()).await;
    for name in [ED25519, "other"] {
        cluster.imports.insert(name.to_owned(), planted.public().clone());
    }
    cluster.restart(3).await;

    for name in [ED25519, "other"] {
        let error = cluster.host(3).import(name, &planted).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Declined, "{error}");
    }
    assert_eq!([1, 2].map(|index| cluster.sent(index, is_frame)), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_import_takes_no_name_of_a_generated_key() {
    let mut cluster = Cluster::new().await;
    let key = ed25519_key();
    cluster.imports.insert(ED25519.to_owned(), key.public().clone());
    let cluster = cluster.start_all().await;

    let error = cluster.host(1).import(ED25519, &key).await.unwrap_err();
    assert!(error.to_string().contains("is another key"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_import_can_be_repeated_with_a_new_member() {
    let key = ed25519_key();
    let cluster = expecting(ED25519, key.public().clone()).await;
    cluster.filter(|from, _, body| {
        if from == 3 && has_kind(body, "DKG/R2") {
            *body = Body::cancel(None);
        }
        true
    });
    cluster.host(1).import(ED25519, &key).await.unwrap_err();

    let cluster = cluster.with_new_member(3).await;
    cluster.host(1).import(ED25519, &key).await.unwrap();
    cluster.sign(3, ED25519).await.unwrap();
}

#[test]
fn a_wrong_key_is_refused_without_being_shown() {
    let mistyped = XPRV.replace("pot5", "pot6");
    let errors = [
        ExistingKey::from_xprv(Purpose::Ecdsa, &mistyped).unwrap_err(),
        ExistingKey::from_xprv(Purpose::Ecdsa, &XPRV.repeat(1000)).unwrap_err(),
        ExistingKey::from_xprv(Purpose::Ecdsa, XPUB).unwrap_err(),
        ExistingKey::from_xprv(Purpose::Ed25519, XPRV).unwrap_err(),
        ExistingKey::from_xprv(Purpose::EcdsaRaw, XPRV).unwrap_err(),
        ExistingKey::take(Purpose::Ecdsa, &mut [0xff; 32]).unwrap_err(),
        ExistingKey::take(Purpose::Ed25519, &mut [0; 32]).unwrap_err(),
        ExistingPublicKey::from_xpub(Purpose::Ecdsa, XPRV).unwrap_err(),
        ExistingPublicKey::new(Purpose::Ecdsa, &[2; 32]).unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(!error.to_string().contains("xprv9"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_dealer_can_neither_hide_nor_invent_an_import() {
    let key = ed25519_key();
    let cluster = expecting("imported", key.public().clone()).await;
    cluster.host(1).import("imported", &key).await.unwrap();
    cluster.host(1).generate(ED25519, Purpose::Ed25519).await.unwrap();
    let cluster = cluster.with_new_member(2).await;

    // A proposer can also make the new member miss the honest dealer's first frame.
    for (name, claim, is_missed) in [
        ("imported", GENERATED_FRAME, false),
        ("imported", GENERATED_FRAME, true),
        (ED25519, IMPORTED_FRAME, false),
    ] {
        cluster.filter(move |from, to, body| match body {
            Body::Frame(frame)
                if to == 2 && [GENERATED_FRAME, IMPORTED_FRAME].contains(&&**frame) =>
            {
                if from == 3 {
                    *frame = claim.to_vec();
                }
                from == 3 || !is_missed
            }
            _ => true,
        });
        cluster.host(1).replace(name).await.unwrap_err();
        settle().await;
        assert!(cluster.node(2).key(name).is_none());
    }

    lock(&cluster.wire).filter = None;
    cluster.host(1).replace_all().await.unwrap();
    cluster.host(2).generate(ED25519, Purpose::Ed25519).await.unwrap();
    assert!(cluster.node(2).key("imported").unwrap().is_imported);
}
