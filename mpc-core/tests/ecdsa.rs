//! Threshold ECDSA from preprocessing to a verified signature.

mod accusations;
mod blame;
mod copies;
mod derivation;
mod edges;
mod keygen;
mod misbehaviour;
mod pair_reports;
mod pairing;
mod replay;
mod signing;
mod vectors;
mod verifier;
