//! Verification of WebAuthn assertions: the specification's vectors, and one wrong field at a time.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64URL, Engine as _};
use ed25519_dalek::Signer as _;
use proptest::prelude::*;
use quorate_policy::passkey::{
    Assertion, AssertionError as Refusal, MAX_AUTHENTICATOR_DATA, MAX_CLIENT_DATA, MAX_SIGNATURE,
    Passkey, PasskeyError, SoftwareAuthenticator,
};
use quorate_policy::statement::{Signature, SignedStatement, signed_hash};
use quorate_testkit::edit::EditText as _;
use sha2::{Digest as _, Sha256};

use crate::decisions::support::{NOW, freeze, key, public};

pub(crate) const RP_ID: &str = "example.org";
pub(crate) const ORIGIN: &str = "https://example.org";
/// Flags UP and UV.
pub(crate) const BOUND: u8 = 0x05;
/// Flags UP, UV, BE and BS.
pub(crate) const SYNCED: u8 = 0x1d;
const CHALLENGE: [u8; 32] = [0xfb; 32];

fn vector(name: &str) -> Vec<Vec<u8>> {
    let mut lines = include_str!("../data/webauthn.txt").lines();
    let line = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    line.split(' ').map(|word| BASE64URL.decode(word).unwrap()).collect()
}

/// The key of the vector of Ed25519, with another point.
fn spki(name: &str) -> Vec<u8> {
    [&vector("packed-eddsa")[0][..12], &public(name, "passkey")].concat()
}

pub(crate) fn passkey(name: &str) -> Passkey {
    Passkey::new(&spki(name), RP_ID, &[ORIGIN]).unwrap()
}

pub(crate) fn authenticator_data(rp_id: &str, flags: u8) -> Vec<u8> {
    [Sha256::digest(rp_id).as_slice(), &[flags, 0, 0, 1, 2]].concat()
}

pub(crate) fn client_data(challenge: &[u8]) -> String {
    let challenge = BASE64URL.encode(challenge);
    format!(
        r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{ORIGIN}","crossOrigin":false}}"#
    )
}

pub(crate) fn answer(name: &str, data: &[u8], json: &[u8]) -> Result<Assertion, Refusal> {
    let signature = key(name, "passkey").sign(&[data, &Sha256::digest(json)].concat());
    Assertion::new(data, json, &signature.to_bytes())
}

fn verdict(data: &[u8], json: impl AsRef<[u8]>) -> Result<(), Refusal> {
    passkey("alice").verify(&CHALLENGE, &answer("alice", data, json.as_ref())?)
}

#[expect(clippy::unwrap_in_result, reason = "a broken vector should fail the test")]
fn verify_vector(parts: &[Vec<u8>]) -> Result<(), Refusal> {
    let passkey = Passkey::new(&parts[0], RP_ID, &[ORIGIN]).unwrap();
    passkey.verify(
        parts[1].as_slice().try_into().unwrap(),
        &Assertion::new(&parts[2], &parts[3], &parts[4])?,
    )
}

/// All vectors have valid signatures, as any error other than `Signature` confirms. The
/// specification sets the UV flag at random.
#[test]
fn a95_the_vectors_of_the_specification() {
    for (name, expected) in [
        ("none-es256-long-credential-id", Ok(())),
        ("packed-es256", Ok(())),
        ("tpm-es256", Ok(())),
        ("none-es256-crossOrigin", Err(Refusal::CrossOrigin)),
        ("none-es256-topOrigin", Err(Refusal::CrossOrigin)),
        ("none-es256", Err(Refusal::NotVerified)),
        ("packed-self-es256", Err(Refusal::NotVerified)),
        ("packed-eddsa", Err(Refusal::NotVerified)),
        ("android-key-es256", Err(Refusal::NotVerified)),
        ("apple-es256", Err(Refusal::NotVerified)),
        ("fido-u2f-es256", Err(Refusal::NotVerified)),
    ] {
        let mut parts = vector(name);
        assert_eq!(verify_vector(&parts), expected, "{name}");
        parts[2][32] ^= 0x04;
        assert_eq!(verify_vector(&parts), Err(Refusal::Signature), "{name}");
    }
    for name in ["packed-es384", "packed-es512", "packed-rs256", "packed-ed448"] {
        assert_eq!(Passkey::new(&vector(name)[0], RP_ID, &[ORIGIN]), Err(PasskeyError::Key));
    }
}

#[test]
fn a95_one_wrong_client_data_member_is_refused() {
    let (data, good) = (authenticator_data(RP_ID, BOUND), client_data(&CHALLENGE));
    let deep = format!(r#","a":{}{}}}"#, "[".repeat(900), "]".repeat(900));
    for (from, to, expected) in [
        ("}", r#","later":{"origin":1}}"#, Ok(())),
        (r#","crossOrigin":false"#, "", Ok(())),
        ("//", r"\/\/", Ok(())),
        ("{", "\u{feff}{", Ok(())),
        (".get", ".create", Err(Refusal::Type)),
        ("type", "Type", Err(Refusal::Type)),
        ("-_v7", "-_v8", Err(Refusal::Challenge)),
        ("-_v7", "+/v7", Err(Refusal::Challenge)),
        (r#"","origin"#, r#"=","origin"#, Err(Refusal::Challenge)),
        ("https", "http", Err(Refusal::Origin)),
        ("//", "//pay.", Err(Refusal::Origin)),
        (".org", ".org.example.com", Err(Refusal::Origin)),
        (".org", ".org:8443", Err(Refusal::Origin)),
        (".org", ".org/", Err(Refusal::Origin)),
        ("false", "true", Err(Refusal::CrossOrigin)),
        ("false", "\"false\"", Err(Refusal::CrossOrigin)),
        ("}", r#","topOrigin":"https://example.org"}"#, Err(Refusal::CrossOrigin)),
        ("{", r#"{"origin":"https://example.com","#, Err(Refusal::ClientData)),
        ("{", r#"{"\u0074ype":"webauthn.create","#, Err(Refusal::ClientData)),
        ("}", "}{}", Err(Refusal::ClientData)),
        ("}", &deep, Err(Refusal::ClientData)),
        (&good, "[]", Err(Refusal::ClientData)),
    ] {
        assert!(good.contains(from), "{from}");
        assert_eq!(verdict(&data, good.edit_first(from, to)), expected, "{to}");
    }
    let latin = [b"{\"a\":\"\xe9\",", &good.as_bytes()[1..]].concat();
    assert_eq!(verdict(&data, latin), Err(Refusal::ClientData));
}

#[test]
fn a95_one_wrong_authenticator_data_field_is_refused() {
    let json = client_data(&CHALLENGE);
    let flagged = |flags| authenticator_data(RP_ID, flags);
    let extended = |flags| [flagged(flags), vec![0xa0]].concat();
    for (data, expected) in [
        (flagged(0x0d), Ok(())),
        (flagged(SYNCED), Ok(())),
        (extended(0x85), Ok(())),
        (authenticator_data("example.com", BOUND), Err(Refusal::RpId)),
        (flagged(0x04), Err(Refusal::NotPresent)),
        (flagged(0x01), Err(Refusal::NotVerified)),
        (flagged(0x15), Err(Refusal::BackupState)),
        (flagged(0x45), Err(Refusal::AuthenticatorData)),
        (flagged(0x85), Err(Refusal::AuthenticatorData)),
        (extended(BOUND), Err(Refusal::AuthenticatorData)),
        (flagged(BOUND)[..36].to_vec(), Err(Refusal::AuthenticatorData)),
    ] {
        assert_eq!(verdict(&data, &json), expected, "{data:?}");
    }
    let bobs = answer("bob", &flagged(BOUND), json.as_bytes()).unwrap();
    assert_eq!(bobs.sign_count(), 0x0102);
    assert_eq!(passkey("alice").verify(&CHALLENGE, &bobs), Err(Refusal::Signature));
}

#[test]
fn the_longest_assertion_fits_a_statement_and_a_longer_one_names_its_field() {
    let of = |[data, json, signature]: [usize; 3]| {
        Assertion::new(&vec![0x85; data], &vec![0; json], &vec![0; signature])
    };
    let most = [MAX_AUTHENTICATOR_DATA, MAX_CLIENT_DATA, MAX_SIGNATURE];
    let body = freeze("erin", "passkey", NOW).body().to_vec();
    let signed = SignedStatement::with_assertion(body, &of(most).unwrap()).unwrap();
    assert_eq!(SignedStatement::decode(&signed.encode()).unwrap().assertion(), of(most).ok());
    for (at, field) in
        ["authenticator_data", "client_data_json", "signature"].into_iter().enumerate()
    {
        let mut more = most;
        more[at] += 1;
        assert_eq!(of(more), Err(Refusal::TooLong { field, max: most[at] }));
    }
}

#[test]
fn a95_an_assertions_signature_is_not_malleable() {
    let device = SoftwareAuthenticator::new(&[1; 32], RP_ID, ORIGIN).unwrap();
    let body = freeze("erin", "passkey", NOW).body().to_vec();
    let low = device.assert(&signed_hash(&body), 0).unwrap();
    let (r, s) = p256::ecdsa::Signature::from_der(low.signature()).unwrap().split_scalars();
    let high = p256::ecdsa::Signature::from_scalars(r, -s).unwrap().to_der();
    assert_eq!(
        Assertion::new(low.authenticator_data(), low.client_data_json(), high.as_bytes()).unwrap(),
        low
    );

    let signed = SignedStatement::with_assertion(body.clone(), &low).unwrap();
    assert_eq!(signed.verify(&device.passkey().into()), Ok(()));
    let Signature::Passkey(line) = signed.signature() else {
        panic!("an assertion is encoded as text")
    };
    let mirrored = line.edit(&BASE64URL.encode(low.signature()), &BASE64URL.encode(high));
    for other in [
        mirrored,
        format!("{line}\n"),
        format!("{line} "),
        format!("{line}="),
        format!("{line}AAAA"),
    ] {
        let other = SignedStatement::new(body.clone(), Signature::Passkey(other)).unwrap();
        assert!(other.verify(&device.passkey().into()).is_err());
    }
}

#[test]
fn enrolment_refuses_passkeys_that_no_browser_could_use() {
    let new = |rp_id, origins: &[&str]| Passkey::new(&spki("alice"), rp_id, origins).map(drop);
    assert_eq!(new("localhost", &["http://localhost:8080"]), Ok(()));
    assert_eq!(new(RP_ID, &[ORIGIN, "https://pay.example.org:8443"]), Ok(()));
    for rp_id in
        ["", ORIGIN, "Example.org", "example.org.", "127.0.0.1", "ex\u{430}mple.org", "a\"b"]
    {
        assert_eq!(new(rp_id, &[ORIGIN]), Err(PasskeyError::RpId), "{rp_id}");
    }
    for origin in [
        RP_ID,
        "http://example.org",
        "https://example.org/",
        "https://example.org:443",
        "https://example.org:+1",
        "https://*.example.org",
        "https://a@example.org",
    ] {
        assert_eq!(new(RP_ID, &[origin]), Err(PasskeyError::Origin), "{origin}");
    }
    assert_eq!(new(RP_ID, &["https://notexample.org"]), Err(PasskeyError::ForeignOrigin));
    assert_eq!(new(RP_ID, &[]), Err(PasskeyError::OriginCount));
    assert_eq!(new(RP_ID, &[ORIGIN; 9]), Err(PasskeyError::OriginCount));
    assert_eq!(passkey("alice").with_credential_id(&[0; 1024]), Err(PasskeyError::CredentialId));
    let mut off_curve = vector("none-es256").remove(0);
    off_curve[90] ^= 1;
    let small_order = [&spki("alice")[..12], &[0; 32]].concat();
    for spki in [off_curve, small_order] {
        assert_eq!(Passkey::new(&spki, RP_ID, &[ORIGIN]), Err(PasskeyError::Point));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_bit_flip_in_an_assertion_or_challenge_is_refused(part in 1..5_usize, at: prop::sample::Index, bit in 0..8) {
        let mut parts = vector("packed-es256");
        *at.get_mut(&mut parts[part]) ^= 1_u8 << bit;
        prop_assert!(verify_vector(&parts).is_err());
    }

    #[test]
    fn order_and_unknown_members_change_nothing(
        order in Just(vec![0, 1, 2, 3, 4]).prop_shuffle(),
        name in "x.{0,20}",
        value in ".{0,40}",
    ) {
        let good = client_data(&CHALLENGE);
        let more = format!("{}:{}", serde_json::json!(name), serde_json::json!(value));
        let members: Vec<&str> = good.trim_matches(['{', '}']).split(',').chain([&*more]).collect();
        let members: Vec<&str> = order.into_iter().map(|at: usize| members[at]).collect();
        let json = format!("{{{}}}", members.join(","));
        prop_assert_eq!(verdict(&authenticator_data(RP_ID, BOUND), json), Ok(()));
    }

    #[test]
    fn signed_noise_is_refused(noise: Vec<u8>) {
        prop_assert!(verdict(&noise, client_data(&CHALLENGE)).is_err());
        prop_assert!(verdict(&authenticator_data(RP_ID, BOUND), noise).is_err());
    }
}
