//! End-to-end tests that run the real binary as separate processes, as an operator does.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::print_stderr,
    clippy::arithmetic_side_effects,
    clippy::string_slice,
    reason = "a test should panic at the point of failure"
)]

mod address_replication;
mod addresses;
mod admission;
mod approval_delays;
mod approver_access;
mod audit;
mod automatic_backup;
mod backup;
mod block_list_files;
mod books;
mod budgets;
mod certificates;
mod chain_services;
mod chains;
mod cold;
mod commits;
mod compat;
mod console;
mod coordinators;
mod crashes;
mod defence;
mod demo;
mod deposits;
mod drafts;
mod durable;
mod exchange_guide;
mod exit_kits;
mod export;
mod file_limits;
mod first_policy;
mod fitness;
mod founding;
mod health;
mod hostile;
mod import;
mod import_abi;
mod import_formats;
mod incidents;
mod install;
mod key_fork;
mod key_service;
mod late;
mod leave;
mod limits;
mod links;
mod long_history;
mod messages;
mod monitoring;
mod names;
mod networks;
mod nonce_account;
mod offline;
mod opaque;
mod operations;
mod orders;
mod paid_once;
mod payments;
mod people;
mod policy_trials;
mod profiles;
mod proposals;
mod providers;
mod quickstart;
mod quota_holders;
mod readings;
mod receipts;
mod recipient_warnings;
mod record;
mod relayed_chains;
mod relayer;
mod removed_names;
mod replacements;
mod requests;
mod restored_coordinator;
mod retention;
mod risk;
mod rpc_endpoint;
mod runbooks;
mod seals;
mod serving;
mod sinks;
mod spellings;
mod statements;
mod stops;
mod substituted_keys;
mod sweeps;
mod time_locks;
mod tour;
mod transfer_commands;
mod verbs;
mod verdicts;
mod voting;
mod watched;
mod watcher_policy;
mod world;
