//! `Party` with the file store, on a simulated network.

mod addresses;
mod channel;
mod cluster;
mod concurrent_checks;
mod crashes;
mod frames;
mod history;
mod inbox;
mod migration;
mod operations;
mod poison;
mod records;
mod search;
mod stores;
mod transport;
mod wallet;
