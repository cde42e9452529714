//! One approver for each kind of credential.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_founding::sample::{CREDENTIAL, SamplePerson};
use quorate_policy::{
    credential::CredentialKey,
    passkey::{Assertion, Passkey, SoftwareAuthenticator},
    statement::{Signature, SignedStatement, signed_hash},
};
use quorate_testkit::skip;
use serde_json::json;
use sha2::{Digest as _, Sha256, Sha512};

const DOMAIN: &str = "custody.example";
const ORIGIN: &str = "https://custody.example";
const SECURITY_KEY: &str = "sk-ssh-ed25519@openssh.com";

/// Signs the text of a statement.
type Sign = Box<dyn Fn(Vec<u8>) -> SignedStatement + Send + Sync>;

pub(crate) struct Approver {
    pub(crate) person: SamplePerson,
    pub(super) sign: Sign,
}

fn approver(name: &str, key: CredentialKey, sign: Sign) -> Approver {
    let person =
        SamplePerson { id: name.to_owned(), credentials: vec![(CREDENTIAL.to_owned(), key)] };
    Approver { person, sign }
}

pub(super) fn all(dir: &Path) -> Vec<Approver> {
    let by_ssh = [("dora", "ed25519"), ("erin", "ecdsa")];
    let by_ssh = by_ssh.map(|(name, kind)| ssh(name, kind, &dir.join(name)));
    let others = [es256_passkey(), eddsa_passkey(), security_key()];
    by_ssh.into_iter().flatten().chain(others).collect()
}

/// Signs a file with `ssh-keygen` and returns the path of the signature.
pub(crate) fn ssh_sign(key: &Path, file: &Path) -> PathBuf {
    let mut command = Command::new("ssh-keygen");
    command.args(["-q", "-Y", "sign", "-n", "quorate", "-f"]).args([key, file]);
    assert!(command.stdin(Stdio::null()).status().expect("it runs").success());
    file.with_added_extension("sig")
}

pub(crate) fn ssh(name: &str, kind: &str, key: &Path) -> Option<Approver> {
    let mut command = Command::new("ssh-keygen");
    command.args(["-q", "-t", kind, "-N", "", "-C", name, "-f"]).arg(key);
    let Ok(made) = command.stdin(Stdio::null()).status() else {
        skip::report("ssh-keygen", "install the package openssh-client");
        return None;
    };
    assert!(made.success());
    let line = std::fs::read_to_string(key.with_extension("pub")).expect("the public key");
    let (public, key) = (CredentialKey::parse("ssh", line.trim()).expect("a key"), key.to_owned());
    let sign = move |body: Vec<u8>| {
        let file = key.with_extension("body");
        std::fs::write(&file, &body).expect("written");
        let pem = std::fs::read_to_string(ssh_sign(&key, &file)).expect("a signature");
        SignedStatement::new(body, Signature::Ssh(pem)).expect("a statement")
    };
    Some(approver(name, public, Box::new(sign)))
}

fn es256_passkey() -> Approver {
    let device = SoftwareAuthenticator::new(&[7; 32], DOMAIN, ORIGIN).expect("a passkey");
    let public = device.passkey().into();
    let sign = move |body: Vec<u8>| {
        let assertion = device.assert(&signed_hash(&body), 1).expect("an answer");
        SignedStatement::with_assertion(body, &assertion).expect("a statement")
    };
    approver("frank", public, Box::new(sign))
}

fn eddsa_passkey() -> Approver {
    let key = SigningKey::from_bytes(&[8; 32]);
    let prefix = hex::decode("302a300506032b6570032100").expect("the prefix of RFC 8410");
    let spki = [&prefix[..], key.verifying_key().as_bytes()].concat();
    let passkey = Passkey::new(&spki, DOMAIN, &[ORIGIN]).expect("a passkey");
    let sign = move |body: Vec<u8>| {
        let challenge = URL_SAFE_NO_PAD.encode(signed_hash(&body));
        let client =
            json!({"type": "webauthn.get", "challenge": challenge, "origin": ORIGIN}).to_string();
        // The flags for user presence and user verification, then the signature counter.
        let data = [&Sha256::digest(DOMAIN)[..], &[5, 0, 0, 0, 1]].concat();
        let signature = key.sign(&[&data[..], &Sha256::digest(&client)].concat());
        let assertion = Assertion::new(&data, client.as_bytes(), &signature.to_bytes());
        SignedStatement::with_assertion(body, &assertion.expect("an answer")).expect("a statement")
    };
    approver("grace", (&passkey).into(), Box::new(sign))
}

/// Encodes length-prefixed SSH strings.
fn strings(all: &[&[u8]]) -> Vec<u8> {
    let sized =
        |one: &&[u8]| [&u32::try_from(one.len()).expect("short").to_be_bytes(), *one].concat();
    all.iter().flat_map(sized).collect()
}

/// Emulates a security key as specified in OpenSSH's PROTOCOL.u2f.
fn security_key() -> Approver {
    let key = SigningKey::from_bytes(&[9; 32]);
    let public = strings(&[SECURITY_KEY.as_bytes(), key.verifying_key().as_bytes(), b"ssh:"]);
    let line = format!("{SECURITY_KEY} {}", STANDARD.encode(&public));
    let sign = move |body: Vec<u8>| {
        let (about, touched) = (strings(&[b"quorate", b"", b"sha512"]), [1, 0, 0, 0, 9]);
        let data = [&b"SSHSIG"[..], &about, &strings(&[&Sha512::digest(&body)])].concat();
        let signature =
            key.sign(&[&Sha256::digest("ssh:")[..], &touched, &Sha256::digest(data)].concat());
        let inner =
            [&strings(&[SECURITY_KEY.as_bytes(), &signature.to_bytes()])[..], &touched].concat();
        let blob =
            [&b"SSHSIG\0\0\0\x01"[..], &strings(&[&public]), &about, &strings(&[&inner])].concat();
        let text = STANDARD.encode(blob);
        let rows =
            Vec::from_iter(text.as_bytes().chunks(70).map(String::from_utf8_lossy)).join("\n");
        let pem = format!("-----BEGIN SSH SIGNATURE-----\n{rows}\n-----END SSH SIGNATURE-----\n");
        SignedStatement::new(body, Signature::Ssh(pem)).expect("a statement")
    };
    approver("heidi", CredentialKey::parse("ssh", &line).expect("a key"), Box::new(sign))
}
