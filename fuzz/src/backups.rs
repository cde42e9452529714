//! A backup file of member 3 under a recovery key, and a helper that re-signs any modified file as
//! that member.

use std::sync::{Arc, OnceLock};

use quorate_core::codec::Writer;
use quorate_core::id::Purpose;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::lineage::Lineage;
use quorate_core::testing::rng;
use quorate_node_cli::backup::file::BackupFile;
use quorate_policy::cluster::ClusterFile;
use quorate_signer_node::backup::{Held, Secrets};

use crate::committee::{ADVERSARY, Key, committee, node};

/// The recovery key that the file is for.
pub fn recovery() -> &'static ExchangeKey {
    static RECOVERY: OnceLock<ExchangeKey> = OnceLock::new();
    RECOVERY.get_or_init(|| ExchangeKey::generate(&mut rng(700)))
}

/// Member 3's exchange key in the cluster file. The committee shared with other targets has no
/// secret exchange keys.
fn exchange() -> ExchangeKey {
    ExchangeKey::generate(&mut rng(701))
}

/// The cluster that the backup belongs to.
pub fn cluster() -> &'static ClusterFile {
    static CLUSTER: OnceLock<ClusterFile> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let mut file = ClusterFile::parse(include_bytes!("../corpus/cluster_file/two-nodes"))
            .expect("a cluster file");
        let entry = file.nodes.first().cloned().expect("a node");
        file.nodes = (1..=ADVERSARY)
            .map(|index| {
                let mut entry = entry;
                entry.index = index;
                entry.identity = *committee().identity(index).public().as_bytes();
                if index == ADVERSARY {
                    entry.exchange = exchange().public();
                }
                entry
            })
            .collect();
        file
    })
}

/// Returns the stored history of a key that has had only one sharing.
#[must_use]
pub fn history(purpose: Purpose) -> Vec<u8> {
    let lineage = Lineage::new(Key::of(purpose).public().clone(), true);
    let mut out = Writer::default();
    out.u8(1)
        .var(b"hot")
        .bytes(&[2; 32])
        .var(b"part")
        .u32(2)
        .var(b"part")
        .var(b"other")
        .u64(1_700_000_000_000)
        .u8(0)
        .var(&lineage.encode());
    out.finish()
}

/// A genuine file of member 3.
#[must_use]
pub fn genuine(purpose: Purpose) -> BackupFile {
    of_member(purpose, ADVERSARY)
}

/// A genuine file. Its secrets are sealed with fresh randomness.
///
/// # Panics
/// If the recovery key is invalid.
#[must_use]
pub fn of_member(purpose: Purpose, number: u16) -> BackupFile {
    let identity: &Arc<IdentityKey> = committee().identity(number);
    let secrets = Secrets {
        identity: IdentityKey::from_seed(identity.dangerous_to_seed()),
        exchange: exchange(),
        keys: Vec::new(),
    };
    let share = crate::sharings::again(Key::of(purpose).share(number));
    let held = Held {
        name: "hot".to_owned(),
        history: history(purpose),
        share: Arc::into_inner(share).expect("the only one"),
    };
    let made = "2026-01-01T00:00:00Z".to_owned();
    let id = cluster().cluster_id.as_str();
    BackupFile::make(id, number, &secrets, &held, &[recovery().public()], made).expect("a backup")
}

/// The node that created the backup.
#[must_use]
pub fn maker() -> quorate_core::id::NodeId {
    node(ADVERSARY)
}

/// Re-signs the text as member 3. Returns `None` if it has no signature section.
#[must_use]
pub fn sign(text: &str) -> Option<String> {
    let (body, _) = text.rsplit_once("\n[signature]\n")?;
    let digest = signer_digest(body);
    let signature = committee().identity(ADVERSARY).sign(&digest);
    let hex: String = signature.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{body}\n[signature]\nby_node = \"{hex}\"\n"))
}

fn signer_digest(body: &str) -> [u8; 32] {
    use sha2::{Digest as _, Sha256};
    let mut hash = Sha256::new();
    hash.update(b"quorate/backup-file/v1\n");
    hash.update(body.as_bytes());
    hash.finalize().into()
}
