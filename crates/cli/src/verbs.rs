//! The subcommands.

mod address;
mod allowance;
mod audit;
mod backup;
mod books;
mod budgets;
mod cert;
mod check;
mod cluster;
mod decide;
mod device;
mod dispatch;
mod evidence;
mod freeze;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod help;
mod incident;
mod install;
mod key;
mod login;
mod node;
mod nonce_account;
mod offline;
mod order;
mod pair;
mod person;
mod policy;
mod proposal;
mod qr;
mod receipt;
mod relayer;
mod report;
mod request;
mod reserves;
mod risk;
mod rpc;
mod services;
mod setup;
mod sink;
mod suspend;
mod transfer;
mod trial;
mod waiting;
mod wallet;

pub(crate) use self::dispatch::start;
