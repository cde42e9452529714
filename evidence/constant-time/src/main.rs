//! Runs the core's protocols with secrets that are undefined for valgrind's memcheck.
//!
//! `run` starts this program and evaluates its output: lines of tab-separated fields.

mod committee;
mod ecdsa;
mod frost;
mod memcheck;
mod network;
mod pair;
mod planted;
mod recovery;
mod taint;

use std::hint::black_box;

use quorate_core::constant_time::HANDLER;
use quorate_core::frost::Tweak;
use quorate_core::group::{Ed25519, Group, Point, Scalar, Secp256k1};
use quorate_core::id::{Params, Purpose};

use crate::committee::Committee;
use crate::taint::SecretRng;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result {
    HANDLER.get_or_init(|| taint::handle_marker);
    let rng = &mut SecretRng::new();
    match std::env::args().nth(1).as_deref() {
        Some("protocols") => protocols(rng),
        Some("planted") => planted::run(rng),
        _ => Err("unknown argument; pass `protocols` or `planted`".into()),
    }
}

fn protocols(rng: &mut SecretRng) -> Result {
    // The libraries select their backends by these features of valgrind's virtual processor.
    println!("cpu\tAVX2\t{}", is_x86_feature_detected!("avx2"));
    println!("cpu\tAVX-512\t{}", is_x86_feature_detected!("avx512f"));
    println!("cpu\tSHA-NI\t{}", is_x86_feature_detected!("sha"));

    let key = refreshed_key("Ed25519", Purpose::Ed25519, rng)?;
    stage("Ed25519: FROST signing", || frost::sign(&key, Tweak::None, rng))?;
    stage("Ed25519: backup", || recovery::back_up(&key, rng))?;
    stage("Ed25519: export", || recovery::export(&key, rng))?;

    let key = refreshed_key("BIP 340", Purpose::Bip340, rng)?;
    stage("BIP 340: FROST signing", || {
        frost::sign(&key, Tweak::PlainBip340, rng)?;
        frost::sign(&key, Tweak::TaprootKeyPath { merkle_root: None }, rng)
    })?;

    let mut key = refreshed_key("ECDSA", Purpose::Ecdsa, rng)?;
    stage("OT extension and multiplication", || pair::multiply(&key, rng))?;
    stage("OT extension and multiplication: failed checks", || {
        pair::refuse_wrong_messages(&key, rng)
    })?;
    stage("ECDSA: two signers", || ecdsa::sign(&key, rng))?;
    stage("ECDSA: failed product check", || ecdsa::refuse_wrong_product(&key, rng))?;
    stage("ECDSA: blame, two signers", || ecdsa::explain(&key, rng))?;
    stage("ECDSA: backup", || recovery::back_up(&key, rng))?;
    stage("ECDSA: export", || recovery::export(&key, rng))?;
    stage("ECDSA: reshare to threshold 3", || key.reshare(3, true, rng))?;
    stage("ECDSA: three signers", || ecdsa::sign(&key, rng))?;
    stage("ECDSA: blame, three signers", || ecdsa::explain(&key, rng))?;

    stage("Points with secret coordinates", || {
        use_secret_coordinates::<Ed25519>(rng);
        use_secret_coordinates::<Secp256k1>(rng);
        Ok(())
    })
}

fn refreshed_key(name: &str, purpose: Purpose, rng: &mut SecretRng) -> Result<Committee> {
    let generate = || Committee::generate(purpose, Params::new(2, 3)?, rng);
    let pairs = if purpose.needs_pairs() { " with base OT" } else { "" };
    let mut key = stage(&format!("{name}: key generation{pairs}"), generate)?;
    stage(&format!("{name}: refresh"), || {
        key.reshare(2, false, rng)?;
        key.reshare(2, true, rng)
    })?;
    Ok(key)
}

/// A public key's projective coordinates say more about its secret than its encoding does, but are
/// declassified with it. That is sound only if no operation on public points depends on them.
fn use_secret_coordinates<G: Group>(rng: &mut SecretRng) {
    let point = Point::<G>::mul_base(&Scalar::random(rng));
    let public = Scalar::from_hash(&[0x5A; 64]);
    let sum = Point::double_mul_vartime(&public, &point, &public)
        + Point::multi_mul_vartime(&[(public, point), (-public, -point)])
        - point.mul_small_vartime(3);
    black_box((sum.encode(), Point::encode_pair(&[sum, point]), sum == point, sum.is_identity()));
}

/// Runs `work` and prints the number of errors that memcheck reported meanwhile.
fn stage<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let before = memcheck::error_count();
    let output = work().map_err(|error| format!("{name}: {error}"))?;
    println!("stage\t{name}\t{}", memcheck::error_count() - before);
    Ok(output)
}
