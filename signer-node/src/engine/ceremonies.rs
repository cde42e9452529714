//! Key ceremonies: generation, import, reshare, and the confirmation of restored shares.

pub(crate) mod dkg;
pub(crate) mod reshare;
pub(crate) mod restore;
pub(crate) mod session;

fn is_valid_key_name(name: &str) -> bool {
    let allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._:-".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(allowed)
}
