//! `Party` with the file store, on a simulated network.

mod cluster;
mod crashes;
mod operations;
mod poison;
mod stores;
mod transport;
