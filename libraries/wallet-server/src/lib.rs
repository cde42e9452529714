#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![doc = include_str!("../README.md")]

mod backend;
mod client;
mod config;
mod database;
mod error;
#[cfg(feature = "review")]
pub mod review;
mod server;
mod storage;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use hyper::http;
pub use rustls;

pub use self::backend::{Backend, Login, ServerEvent, SigningBatch};
pub use self::client::HttpClient;
pub use self::config::ServerConfig;
pub use self::database::{Database, checkpoint_sqlite, copy_sqlite};
pub use self::error::ServerError;
pub use self::server::WalletServer;
pub use self::storage::{
    MasterKey, RetiredKeys, ServerSecret, Storage, ThawReport, WalletCount, WalletStore,
};

/// No critical section of this crate can leave its data inconsistent, so poisoning is ignored.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
