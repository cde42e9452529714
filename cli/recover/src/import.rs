//! Reads a key from the files of other wallets, and finds its addresses.

mod address;
mod address_type;
mod descriptor;
mod extended;
mod format;
mod keystore;
mod mnemonic;
mod secret;

use quorate_core::{
    group::{Group, Point, Scalar},
    secret::SecretBytes,
};

pub use self::{
    address::{CHECK_HINT, ImportedKey, KeyAddress, OldWallet},
    mnemonic::read_mnemonic,
    secret::{Form, ImportedSecret, KeyFile, public_key_as_seed},
};
use crate::Error;

fn public_key<G: Group>(secret: &SecretBytes<32>) -> Result<Vec<u8>, Error> {
    match Scalar::<G>::decode("secret", secret.expose_secret()) {
        Ok(scalar) if !scalar.is_zero() => Ok(Point::mul_base(&scalar).encode().as_slice().to_vec()),
        _ => Err(Error::invalid("the secret is not a scalar below the order of this curve").hint(
            "Ed25519 wallets store a seed: pass it, or the wallet's whole key file, with --seed-file",
        )),
    }
}
