//! Statements, transaction summaries, signed documents, governance attestations, certificates and HTTP
//! tokens: no panic, canonical encodings, and no forged signature.
#![no_main]

use std::assert_matches;

use libfuzzer_sys::fuzz_target;
use quorate_policy::credential::CredentialKey;
use quorate_policy::governance::SignedDocument;
use quorate_policy::reading::NodeSummary;
use quorate_policy::records::GovernanceAttestation;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::statement::batch::{challenge_of, is_batched};
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::token::Token;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(statement) = Statement::parse(bytes) {
        assert_eq!(statement.render(), bytes);
    }
    if let Ok(reading) = NodeSummary::parse(bytes) {
        assert_eq!(reading.render(), bytes);
        // A node's summary is printed to terminals, so it must have no control characters.
        assert!(!reading.lines().all().concat().contains(char::is_control));
    }
    if let Ok(document) = SignedDocument::decode(bytes) {
        assert_eq!(document.encode(), bytes);
    }
    if let Ok(attestation) = GovernanceAttestation::decode(bytes) {
        assert_eq!(attestation.encode(), bytes);
    }
    if let Ok(certificate) = Certificate::decode(bytes) {
        assert_eq!(certificate.encode(), bytes);
    }
    if let Ok(token) = String::from_utf8_lossy(bytes).parse::<Token>() {
        assert!(token.name().bytes().all(|byte| byte.is_ascii_graphic()));
        let text = token.to_string();
        assert_eq!(text.parse::<Token>().map(|again| again.to_string()), Ok(text));
    }
    if let Ok(signed) = SignedStatement::decode(bytes) {
        assert_eq!(signed.encode(), bytes);
        assert_eq!(signed.statement().render(), signed.body());
        check_signature(&signed);
        if is_batched(&signed) && challenge_of(&signed).is_some() {
            assert_matches!(signed.statement(), Statement::Approval(_));
            assert!(signed.assertion().is_some());
        }
    }
});

/// The SSH keys have signed one statement each, and the Ed25519 key none.
fn check_signature(signed: &SignedStatement) {
    let signers: [(&str, &[u8]); 2] = [
        (include_str!("../seeds/ecdsa.pub"), include_bytes!("../corpus/statement/freeze-ecdsa")),
        (
            include_str!("../seeds/ed25519.pub"),
            include_bytes!("../corpus/statement/freeze-ed25519"),
        ),
    ];
    for (key, genuine) in signers {
        let genuine = SignedStatement::decode(genuine).expect("a signed statement");
        match signed.verify(&CredentialKey::Ssh(key.to_owned())) {
            Ok(()) => assert_eq!(signed.body(), genuine.body()),
            Err(error) => assert!(signed.encode() != genuine.encode(), "{error}"),
        }
    }
    let key = curve25519_dalek::constants::ED25519_BASEPOINT_COMPRESSED.to_bytes();
    assert!(signed.verify(&CredentialKey::Ed25519(key)).is_err());
}
