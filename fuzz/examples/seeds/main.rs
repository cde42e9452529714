//! Generates the fuzz seeds that do not come from other tools, and checks that each one reaches the
//! code it is meant for.
//!
//! From the root of the repository: `cargo run -p quorate-fuzz -F service --example seeds`
//!
//! With `-- --check` it writes no seed, and fails if a committed one is missing or out of date.

mod attempt;
mod backup_file;
mod batches;
mod dkg_session;
mod ecdsa_message;
mod ecdsa_reshare;
mod ecdsa_session;
mod ed25519_verify;
mod edited_files;
mod evidence;
mod export_gift;
mod external_input;
mod framing;
mod frost_session;
mod key_package;
mod misbehaviour;
mod pair_record;
mod pair_setup;
mod parties;
mod peer_message;
mod reserve_proof;
mod reshare_certificate;
mod reshare_session;
mod single_lies;
mod statements;
mod store_record;
mod tunnel;
mod voucher;
mod wire;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

// An instrumented build needs its coverage callbacks.
use libfuzzer_sys as _;
use quorate_fuzz::{backups, inputs};
use quorate_node_cli::backup::file::BackupFile;
use quorate_policy::document::Document;

type Seeds = BTreeMap<String, Vec<u8>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let check = arguments == ["--check"];
    if !check && !arguments.is_empty() {
        eprintln!("usage: seeds [--check]");
        return ExitCode::from(2);
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    // These are not generated, but they too must stay valid.
    for name in ["budgets", "full", "optional-tables"] {
        let text = fs::read(folder.join("corpus/policy_document").join(name)).expect("a seed");
        Document::parse(&text).expect("a valid policy");
    }
    let all = [
        ("api_input", external_input::api_input()),
        ("attempt", attempt::seeds()),
        ("backup_file", backup_file::seeds()),
        ("batch_certificate", batches::certificate()),
        ("batch_session", batches::session()),
        ("channel_frames", parties::channel_frames()),
        ("cli_files", external_input::cli_files()),
        ("dkg_session", dkg_session::seeds()),
        ("ecdsa_message", ecdsa_message::seeds()),
        ("ecdsa_reshare", ecdsa_reshare::seeds()),
        ("ecdsa_session", ecdsa_session::seeds()),
        ("ed25519_verify", ed25519_verify::seeds()),
        ("enrollment_files", edited_files::enrollment()),
        ("evidence", evidence::seeds()),
        ("export_gift", export_gift::seeds()),
        ("frost_session", frost_session::seeds()),
        ("input", inputs::forms()),
        ("key_package", key_package::seeds()),
        ("pair_record", pair_record::seeds()),
        ("pair_setup", pair_setup::seeds()),
        ("party_frames", parties::party_frames()),
        ("party_history", parties::party_history()),
        ("peer_message", peer_message::seeds()),
        ("postgres_certificates", edited_files::postgres_certificates()),
        ("qr_frames", edited_files::qr_frames()),
        ("receipt_file", edited_files::receipts()),
        ("recovery_files", edited_files::recovery()),
        ("reserve_proof", reserve_proof::seeds()),
        ("reshare_certificate", reshare_certificate::seeds()),
        ("reshare_session", reshare_session::seeds()),
        ("service_replies", external_input::service_replies()),
        ("share_migration", parties::share_migration()),
        ("statement", statements::texts()),
        ("store_record", store_record::seeds(folder)),
        ("tunnel", tunnel::seeds()),
        ("voucher", voucher::seeds()),
        ("wallet_http", parties::wallet_http()),
        ("wallet_recovery", parties::wallet_recovery()),
        ("wire", wire::seeds()),
    ];
    let mut status = ExitCode::SUCCESS;
    for (target, seeds) in all {
        let corpus = folder.join("corpus").join(target);
        for (name, bytes) in seeds {
            let path = corpus.join(&name);
            if fs::read(&path).is_ok_and(|old| is_current(&old, &bytes)) {
                continue;
            }
            if check {
                eprintln!(
                    "seed {target}/{name} is missing or out of date; run `cargo run -p quorate-fuzz -F service --example seeds`"
                );
                status = ExitCode::FAILURE;
            } else {
                fs::create_dir_all(&corpus).expect("a folder for the seeds");
                fs::write(path, bytes).expect("a seed");
            }
        }
    }
    status
}

/// Returns whether a committed seed is up to date. A backup file is encrypted with fresh
/// randomness, so it counts as current while it holds the same sharing.
fn is_current(committed: &[u8], generated: &[u8]) -> bool {
    let sharing = |bytes| {
        let file = BackupFile::parse(bytes).ok()?;
        Some(file.verify(backups::cluster()).ok()?.package().sharing())
    };
    committed == generated || sharing(generated).is_some_and(|new| sharing(committed) == Some(new))
}

fn named<const N: usize>(list: [(&str, Vec<u8>); N]) -> Seeds {
    list.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect()
}

/// One script for each name: the prefix, then the name's position.
fn choices(prefix: &[u8], names: &str) -> Seeds {
    (0..).zip(names.split(' ')).map(|(at, name)| (name.into(), [prefix, &[at]].concat())).collect()
}
