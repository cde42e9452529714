//! Public keys of the credentials of people and machines.
//!
//! A credential is a key that the policy enrols for a person or a service, and with which that
//! party signs requests, approvals or governance actions. It is never a wallet's key.

#[cfg_attr(not(feature = "ssh"), path = "credential/absent.rs")]
mod ssh;

use core::fmt;

use crate::base::passkey::{self, Passkey};
pub use crate::base::public_key::CredentialError;
use crate::base::public_key::{check_ed25519, ed25519_material};

/// A public key of one of the accepted kinds.
///
/// The text `kind = "ed25519"` goes with 64 hexadecimal digits; `kind = "ssh"` with one line of an
/// OpenSSH public key file (`ssh-ed25519`, `sk-ssh-ed25519@openssh.com`, `ecdsa-sha2-nistp256`,
/// `sk-ecdsa-sha2-nistp256@openssh.com`).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum CredentialKey {
    /// An Ed25519 key, 32 bytes.
    Ed25519([u8; 32]),
    /// A passkey, as the line that [`CredentialKey::passkey`] reads.
    Passkey(String),
    /// An OpenSSH key: its algorithm name and base64 data, without the comment.
    Ssh(String),
}

impl From<&Passkey> for CredentialKey {
    /// The encoding includes every enrolled field, so comparing credentials detects any change.
    fn from(passkey: &Passkey) -> Self {
        Self::Passkey(passkey.to_line())
    }
}

impl CredentialKey {
    /// Reads a key of the given kind. A passkey is read from the line that `Display` writes; a new
    /// one comes from [`Passkey::new`].
    ///
    /// # Errors
    /// An unknown kind, a malformed key, an algorithm that is not accepted, a weak Ed25519 point;
    /// any SSH key without the feature `ssh`.
    pub fn parse(kind: &str, text: &str) -> Result<Self, CredentialError> {
        match kind {
            "ed25519" => Self::parse_ed25519(text),
            passkey::KIND => {
                Passkey::from_line(text).as_ref().map(Self::from).ok_or(CredentialError::BadKind)
            }
            "ssh" => ssh::parse(text).map(Self::Ssh),
            _ => Err(CredentialError::BadKind),
        }
    }

    fn parse_ed25519(text: &str) -> Result<Self, CredentialError> {
        if text.chars().any(|c| c.is_ascii_uppercase()) {
            return Err(CredentialError::NotHex);
        }
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| CredentialError::NotHex)?;
        check_ed25519(&bytes)?;
        Ok(Self::Ed25519(bytes))
    }

    /// Like [`Self::parse`], for a signer of the first policy. Every client reads the cluster file
    /// but none needs these keys, so without the `ssh` feature an SSH key is stored unparsed. No
    /// signature verifies under it then.
    pub(crate) fn parse_governor(kind: &str, text: &str) -> Result<Self, CredentialError> {
        if cfg!(feature = "ssh") || kind != "ssh" {
            return Self::parse(kind, text);
        }
        let is_word =
            |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || "+/=-@.".contains(c));
        let mut words = text.split_ascii_whitespace().take_while(is_word);
        let (algorithm, key) = words.next().zip(words.next()).ok_or(CredentialError::NotSsh)?;
        Ok(Self::Ssh(format!("{algorithm} {key}")))
    }

    /// The kind as text: `ed25519`, `passkey` or `ssh`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Ed25519(_) => "ed25519",
            Self::Passkey(_) => passkey::KIND,
            Self::Ssh(_) => "ssh",
        }
    }

    /// The passkey, if this is one.
    #[must_use]
    pub fn passkey(&self) -> Option<Passkey> {
        match self {
            Self::Ed25519(_) | Self::Ssh(_) => None,
            Self::Passkey(line) => Passkey::from_line(line),
        }
    }

    /// Returns whether the key is neither a passkey nor a security key.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn is_plain(&self) -> bool {
        match self {
            Self::Ed25519(_) => true,
            Self::Passkey(_) => false,
            Self::Ssh(line) => !line.starts_with("sk-"),
        }
    }

    /// Returns the `name = value` pairs that enrol the key in a policy or cluster file, starting
    /// with `kind`.
    #[must_use]
    pub fn toml_pairs(&self) -> Vec<String> {
        match self.passkey() {
            Some(passkey) => passkey::table::pairs(&passkey),
            None => vec![format!("kind = \"{}\"", self.kind()), format!("key = \"{self}\"")],
        }
    }

    /// Returns the curve and point, independent of the key's text format. The same point gives the
    /// same value as an `ssh-ed25519` line, a security key of any application, a passkey of any
    /// domain, or hexadecimal. It must be unique within a document, so that one key cannot vote for
    /// two people (attack A92 in `docs/internals/attacks.md`).
    #[must_use]
    pub fn material(&self) -> String {
        match self {
            Self::Ed25519(bytes) => ed25519_material(bytes),
            Self::Passkey(line) => {
                Passkey::from_line(line).map_or_else(|| line.clone(), |passkey| passkey.material())
            }
            Self::Ssh(line) => ssh::material(line),
        }
    }

    /// Returns the first 80 bits of the SHA-256 of [`Self::material`]. The key's owner reads this
    /// code out to the governors who enrol the key.
    #[must_use]
    pub fn check_code(&self) -> String {
        let hash = crate::base::digest::sha256(self.material().as_bytes());
        Vec::from_iter(hash.chunks(2).take(5).map(hex::encode_upper)).join(" ")
    }
}

impl fmt::Display for CredentialKey {
    /// The text that [`CredentialKey::parse`] reads.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ed25519(bytes) => f.write_str(&hex::encode(bytes)),
            Self::Passkey(line) | Self::Ssh(line) => f.write_str(line),
        }
    }
}

impl fmt::Debug for CredentialKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CredentialKey({} {self})", self.kind())
    }
}

#[cfg(test)]
mod tests {
    use super::CredentialKey;
    use crate::base::public_key::CredentialError;

    const HEX: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

    fn ssh_line(comment: &str) -> String {
        let mut point = [0; 32];
        hex::decode_to_slice(HEX, &mut point).unwrap();
        let data = ssh_key::public::Ed25519PublicKey(point);
        ssh_key::PublicKey::new(ssh_key::public::KeyData::Ed25519(data), comment)
            .to_openssh()
            .unwrap()
    }

    #[test]
    fn a92_one_key_written_two_ways_is_one_key() {
        let hex = CredentialKey::parse("ed25519", HEX).unwrap();
        let ssh = CredentialKey::parse("ssh", &ssh_line("bob@laptop")).unwrap();
        let again = CredentialKey::parse("ssh", &ssh_line("")).unwrap();
        assert_eq!(hex.material(), ssh.material());
        assert_eq!(ssh, again);
        assert_eq!(CredentialKey::parse("ssh", &ssh.to_string()), Ok(ssh));
    }

    /// A line as OpenSSH writes it, from the fields of its binary part.
    fn line_of(algorithm: &str, fields: &[&[u8]]) -> String {
        let mut blob = Vec::new();
        for field in [algorithm.as_bytes()].iter().chain(fields) {
            blob.extend_from_slice(&u32::try_from(field.len()).unwrap().to_be_bytes());
            blob.extend_from_slice(field);
        }
        let key = ssh_key::PublicKey::from_bytes(&blob).unwrap();
        key.to_openssh().unwrap()
    }

    #[test]
    fn a92_a_point_is_one_key_under_every_algorithm_and_application() {
        let ed25519 = hex::decode(HEX).unwrap();
        let sk = "sk-ssh-ed25519@openssh.com";
        let mut all = vec![CredentialKey::parse("ed25519", HEX).unwrap()];
        for application in [b"ssh:".as_slice(), b"ssh:other"] {
            let line = line_of(sk, &[&ed25519, application]);
            all.push(CredentialKey::parse("ssh", &line).unwrap());
        }
        let materials: Vec<String> = all.iter().map(CredentialKey::material).collect();
        assert!(materials.iter().all(|material| *material == materials[0]), "{materials:?}");

        // The base point of P-256.
        let x = "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296";
        let y = "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";
        let plain = "ecdsa-sha2-nistp256";
        let sk = "sk-ecdsa-sha2-nistp256@openssh.com";
        let lines = |point: &[u8]| {
            [line_of(plain, &[b"nistp256", point]), line_of(sk, &[b"nistp256", point, b"ssh:"])]
        };
        let whole = hex::decode(format!("04{x}{y}")).unwrap();
        let [one, other] = lines(&whole).map(|line| CredentialKey::parse("ssh", &line).unwrap());
        assert_ne!(one, other);
        assert_eq!(one.material(), other.material());
        // The compressed encoding of the same point.
        for line in lines(&hex::decode(format!("03{x}")).unwrap()) {
            assert_eq!(CredentialKey::parse("ssh", &line), Err(CredentialError::NotSsh));
        }
    }

    #[test]
    fn weak_and_malformed_keys_are_refused() {
        let identity = "0100000000000000000000000000000000000000000000000000000000000000";
        let off_curve = "0200000000000000000000000000000000000000000000000000000000000000";
        assert_eq!(CredentialKey::parse("ed25519", identity), Err(CredentialError::WeakKey));
        assert_eq!(CredentialKey::parse("ed25519", off_curve), Err(CredentialError::WeakKey));
        // p + 3, a non-canonical encoding of 3: on the curve and not of small order.
        let second = format!("f0{}7f", "ff".repeat(30));
        assert_eq!(CredentialKey::parse("ed25519", &second), Err(CredentialError::WeakKey));
        assert!(CredentialKey::parse("ed25519", &format!("03{}", "00".repeat(31))).is_ok());
        assert_eq!(
            CredentialKey::parse("ed25519", &HEX.to_uppercase()),
            Err(CredentialError::NotHex)
        );
        assert_eq!(CredentialKey::parse("ed25519", ""), Err(CredentialError::NotHex));
        assert_eq!(CredentialKey::parse("ssh", "hello"), Err(CredentialError::NotSsh));
        assert_eq!(CredentialKey::parse("webauthn", HEX), Err(CredentialError::BadKind));
    }
}
