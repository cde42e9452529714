//! The certificates of a database server, in a real handshake. The input edits one chain. A server
//! is accepted only with a chain that is valid for the host, and with the key of its leaf.
#![no_main]

use std::sync::{Arc, LazyLock};

use ed25519_dalek::{Signer as _, SigningKey};
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::{files, script::Script};
use quorate_net::postgres::{PemReader, Verification, client_config};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_supported_type};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use x509_parser::parse_x509_certificate;

const HOST: &str = "db.example.org";
/// The seeds of the Ed25519 keys.
const ROOT: u8 = 1;
const INTERMEDIATE: u8 = 2;
const SERVER: u8 = 3;

type Chain = Vec<Vec<u8>>;

struct Fixture {
    client: Arc<ClientConfig>,
    /// Each chain, and whether it is valid for the host.
    chains: Vec<(Chain, bool)>,
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let issuer = |params, seed| Issuer::new(params, key(seed));
    let issue = |params: CertificateParams, seed, issuer: &Issuer<'_, KeyPair>| {
        params.signed_by(&key(seed), issuer).expect("a certificate").der().to_vec()
    };
    let (root, middle) = (issuer(ca("root"), ROOT), issuer(ca("middle"), INTERMEDIATE));
    let leaf = |name, alternatives, issuer| issue(params(name, alternatives), SERVER, issuer);
    let (other, server) = ("other.example.org", issuer(params("other", &[]), SERVER));
    let pinned = params(HOST, &[]).self_signed(&key(SERVER)).expect("a certificate");
    let trusted = ca("root").self_signed(&key(ROOT)).expect("a certificate").pem() + &pinned.pem();
    let file = files::temporary(trusted.as_bytes());
    let chains = vec![
        (vec![leaf("db", &[HOST], &root)], true),
        (vec![leaf("*.example.org", &[], &root)], true),
        (vec![leaf("db", &[HOST], &middle), issue(ca("middle"), INTERMEDIATE, &root)], true),
        (vec![version_1(&leaf(HOST, &[], &root))], true),
        (vec![pinned.der().to_vec()], true),
        (vec![leaf(HOST, &[other], &root)], false),
        (vec![version_1(&leaf(other, &[], &root))], false),
        (vec![leaf("db", &[HOST], &server), leaf("other", &[], &root)], false),
    ];
    let verification = Verification::File { path: file.path(), checks_host: true };
    let client = client_config(verification, None, PemReader::default()).expect("valid");
    Fixture { client: Arc::new(client), chains }
});

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    let choice = usize::from(script.byte());
    let (genuine, is_valid) = &FIXTURE.chains[choice % FIXTURE.chains.len()];
    let mut chain = genuine.clone();
    let edited = &mut chain[(choice >> 3) % genuine.len()];
    *edited = script.edit(edited);
    let has_key = choice & 32 == 0;
    let is_accepted = handshake(&chain, if has_key { SERVER } else { INTERMEDIATE }, choice >> 4);
    if !has_key {
        assert!(!is_accepted, "a server without the leaf's key was accepted");
    } else if chain == *genuine {
        assert_eq!(is_accepted, *is_valid);
    } else if is_accepted {
        // The signature does not cover the certificate's outer structure.
        let is_issued = |(issued, is_valid): &(Chain, bool)| {
            *is_valid && issued.iter().zip(&chain).all(|(one, other)| signed(one) == signed(other))
        };
        assert!(FIXTURE.chains.iter().any(is_issued), "a forged certificate was accepted");
    }
});

/// Returns whether the client completes a handshake.
fn handshake(chain: &Chain, seed: u8, version: usize) -> bool {
    let key = any_supported_type(&pkcs8(seed).into()).expect("a key");
    let chain = chain.iter().cloned().map(CertificateDer::from).collect();
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[rustls::ALL_VERSIONS[version % rustls::ALL_VERSIONS.len()]])
        .expect("a version")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key))));
    let mut server = ServerConnection::new(Arc::new(config)).expect("a server").into();
    let host = HOST.try_into().expect("a name");
    let mut client =
        ClientConnection::new(Arc::clone(&FIXTURE.client), host).expect("a client").into();
    let mut flights = 0..2;
    flights.all(|_| deliver(&mut client, &mut server) && deliver(&mut server, &mut client))
        && !client.is_handshaking()
}

/// Returns whether the receiver accepts all that the sender has to send.
fn deliver(from: &mut Connection, to: &mut Connection) -> bool {
    let mut flight = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut flight).expect("a buffer");
    }
    let mut unread = &flight[..];
    while !unread.is_empty() {
        if to.read_tls(&mut unread).is_err() || to.process_new_packets().is_err() {
            return false;
        }
    }
    true
}

/// Encodes an Ed25519 key in PKCS #8.
fn pkcs8(seed: u8) -> PrivatePkcs8KeyDer<'static> {
    let private = der(0x04, &der(0x04, &[seed; 32]));
    der(0x30, &[der(0x02, &[0]), ed25519(), private].concat()).into()
}

/// Returns the algorithm identifier with the OID 1.3.101.112.
fn ed25519() -> Vec<u8> {
    der(0x30, &der(0x06, &[43, 101, 112]))
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = match u16::try_from(content.len()).expect("a short value").to_be_bytes() {
        [0, short @ ..0x80] => vec![short],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [&[tag], &length[..], content].concat()
}

fn key(seed: u8) -> KeyPair {
    KeyPair::try_from(&pkcs8(seed)).expect("a key")
}

fn params(common_name: &str, alternatives: &[&str]) -> CertificateParams {
    let names = Vec::from_iter(alternatives.iter().map(|it| (*it).to_owned()));
    let mut params = CertificateParams::new(names).expect("host names");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn ca(name: &str) -> CertificateParams {
    let mut params = params(name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// Returns the signed part of a certificate.
fn signed(certificate: &[u8]) -> Vec<u8> {
    let (_, parsed) = parse_x509_certificate(certificate).expect("a certificate");
    parsed.tbs_certificate.as_ref().to_vec()
}

/// Has the root issue a certificate without extensions again, in version 1, which rcgen cannot write.
fn version_1(certificate: &[u8]) -> Vec<u8> {
    let (version, signed) = (der(0xa0, &der(0x02, &[2])), signed(certificate));
    let start = signed.windows(version.len()).position(|it| it == version).expect("a version");
    let signed = der(0x30, &signed[start + version.len()..]);
    let signature = SigningKey::from_bytes(&[ROOT; 32]).sign(&signed).to_bytes();
    der(0x30, &[signed, ed25519(), der(0x03, &[&[0], &signature[..]].concat())].concat())
}
