//! The data under an SSH signature.

use std::assert_matches;

use crate::sshsig::SshSignedData;

/// Returns whether the message is accepted.
///
/// # Panics
/// If an accepted message differs from the encoding of its fields in `PROTOCOL.sshsig`.
#[must_use]
pub fn check_ssh_signed_data(message: &[u8]) -> bool {
    let Some(data) = SshSignedData::of_message(message) else { return false };
    let algorithm = data.algorithm.to_string();
    assert_matches!((algorithm.as_str(), data.file_hash.len()), ("sha256", 32) | ("sha512", 64));
    assert!(!data.namespace.is_empty());

    let fields: [&[u8]; 4] =
        [data.namespace.as_bytes(), b"", algorithm.as_bytes(), &data.file_hash];
    let mut expected = b"SSHSIG".to_vec();
    for field in fields {
        expected.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_be_bytes());
        expected.extend(field);
    }
    assert_eq!(message, expected);
    true
}

#[cfg(test)]
mod tests {
    use super::check_ssh_signed_data;

    #[test]
    fn only_the_canonical_seeds_are_accepted() {
        for seed in ["sha256", "sha512", "reserved", "short-hash", "trailing-byte"] {
            let message =
                std::fs::read(format!("../../fuzz/corpus/ssh_signed_data/{seed}")).unwrap();
            assert_eq!(check_ssh_signed_data(&message), seed.starts_with("sha"), "{seed}");
        }
    }
}
