//! `Party` with the file store, on a simulated network.

mod addresses;
mod channel;
mod cluster;
mod concurrent_checks;
mod counter;
mod crashes;
mod encrypted_store;
mod frames;
mod history;
mod inbox;
mod items;
mod migration;
mod operations;
mod pair;
mod poison;
mod records;
mod search;
mod stores;
mod transport;
mod wallet;
