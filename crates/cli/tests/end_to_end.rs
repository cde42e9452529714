//! End-to-end tests that run the real binary as separate processes, as an operator does.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::print_stderr,
    clippy::string_slice,
    reason = "a test should panic at the point of failure"
)]

#[path = "end_to_end/address_replication.rs"]
mod address_replication;
#[path = "end_to_end/addresses.rs"]
mod addresses;
#[path = "end_to_end/admission.rs"]
mod admission;
#[path = "end_to_end/approver_access.rs"]
mod approver_access;
#[path = "end_to_end/audit.rs"]
mod audit;
#[path = "end_to_end/backup.rs"]
mod backup;
#[path = "end_to_end/block_list_files.rs"]
mod block_list_files;
#[path = "end_to_end/certificates.rs"]
mod certificates;
#[path = "end_to_end/chains.rs"]
mod chains;
#[path = "end_to_end/cold.rs"]
mod cold;
#[path = "end_to_end/commits.rs"]
mod commits;
#[path = "end_to_end/compat.rs"]
mod compat;
#[path = "end_to_end/console.rs"]
mod console;
#[path = "end_to_end/coordinators.rs"]
mod coordinators;
#[path = "end_to_end/crashes.rs"]
mod crashes;
#[path = "end_to_end/defence.rs"]
mod defence;
#[path = "end_to_end/demo.rs"]
mod demo;
#[path = "end_to_end/deposits.rs"]
mod deposits;
#[path = "end_to_end/drafts.rs"]
mod drafts;
#[path = "end_to_end/durable.rs"]
mod durable;
#[path = "end_to_end/export.rs"]
mod export;
#[path = "end_to_end/file_limits.rs"]
mod file_limits;
#[path = "end_to_end/founding.rs"]
mod founding;
#[path = "end_to_end/health.rs"]
mod health;
#[path = "end_to_end/hostile.rs"]
mod hostile;
#[path = "end_to_end/import.rs"]
mod import;
#[path = "end_to_end/import_abi.rs"]
mod import_abi;
#[path = "end_to_end/incidents.rs"]
mod incidents;
#[path = "end_to_end/install.rs"]
mod install;
#[path = "end_to_end/key_fork.rs"]
mod key_fork;
#[path = "end_to_end/key_service.rs"]
mod key_service;
#[path = "end_to_end/late.rs"]
mod late;
#[path = "end_to_end/limits.rs"]
mod limits;
#[path = "end_to_end/links.rs"]
mod links;
#[path = "end_to_end/long_history.rs"]
mod long_history;
#[path = "end_to_end/messages.rs"]
mod messages;
#[path = "end_to_end/monitoring.rs"]
mod monitoring;
#[path = "end_to_end/names.rs"]
mod names;
#[path = "end_to_end/nonce_account.rs"]
mod nonce_account;
#[path = "end_to_end/offline.rs"]
mod offline;
#[path = "end_to_end/orders.rs"]
mod orders;
#[path = "end_to_end/paid_once.rs"]
mod paid_once;
#[path = "end_to_end/payments.rs"]
mod payments;
#[path = "end_to_end/people.rs"]
mod people;
#[path = "end_to_end/profiles.rs"]
mod profiles;
#[path = "end_to_end/proposals.rs"]
mod proposals;
#[path = "end_to_end/quickstart.rs"]
mod quickstart;
#[path = "end_to_end/readings.rs"]
mod readings;
#[path = "end_to_end/receipts.rs"]
mod receipts;
#[path = "end_to_end/record.rs"]
mod record;
#[path = "end_to_end/relayed_chains.rs"]
mod relayed_chains;
#[path = "end_to_end/relayer.rs"]
mod relayer;
#[path = "end_to_end/replacements.rs"]
mod replacements;
#[path = "end_to_end/requests.rs"]
mod requests;
#[path = "end_to_end/risk.rs"]
mod risk;
#[path = "end_to_end/rpc_endpoint.rs"]
mod rpc_endpoint;
#[path = "end_to_end/runbooks.rs"]
mod runbooks;
#[path = "end_to_end/seals.rs"]
mod seals;
#[path = "end_to_end/sinks.rs"]
mod sinks;
#[path = "end_to_end/stops.rs"]
mod stops;
#[path = "end_to_end/substituted_keys.rs"]
mod substituted_keys;
#[path = "end_to_end/tour.rs"]
mod tour;
#[path = "end_to_end/transfer_commands.rs"]
mod transfer_commands;
#[path = "end_to_end/verbs.rs"]
mod verbs;
#[path = "end_to_end/verdicts.rs"]
mod verdicts;
#[path = "end_to_end/watched.rs"]
mod watched;
#[path = "end_to_end/world.rs"]
mod world;
