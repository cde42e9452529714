//! The governors of the model and the records that they sign.

use std::sync::LazyLock;

use quorate_cluster_testkit::people::{person_tables, sign_statement, signed_document};
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::SignedDocument;
use quorate_policy::records::{GovernanceRecord, RecordId};
use quorate_policy::statement::{
    Freeze, KeyRef, NamedUnfreeze, Retire, Retirement, Statement, StatementHeader, Suspend,
    Unfreeze,
};

use super::{HOUR_MS, LIFE_MS};
use crate::simulator::treasury::CLUSTER;

/// Any one governor can freeze and tighten; any two can unfreeze and loosen.
pub(crate) const GOVERNORS: [&str; 3] = ["erin", "frank", "grace"];
/// The only credential holder who is not a governor.
pub(super) const APPROVER: &str = "alice";

const GOVERNANCE: &str = r#"[governance]
tighten = { quorum = [{ group = "security", min = 1 }] }
loosen = { quorum = [{ group = "security", min = 2 }], delay = "48h" }
freeze = { any_of = ["security"] }
unfreeze = { quorum = [{ group = "security", min = 2 }], delay = "4h" }
"#;
/// Delay before a loosened policy takes effect.
pub(super) const LOOSEN_MS: u64 = 48 * HOUR_MS;
/// Delay before an unfreeze takes effect.
pub(super) const RESUME_MS: u64 = 4 * HOUR_MS;

/// The policy's entries for the governors and the approver.
pub(crate) static APPROVERS: LazyLock<String> = LazyLock::new(|| {
    let governors = GOVERNORS.map(|name| (name, "security"));
    person_tables(&governors) + &person_tables(&[(APPROVER, "treasury")])
});

/// A policy draft. Only the per-payment limit and the reinstated credentials vary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Draft {
    /// Makes each draft unique.
    pub(super) number: u64,
    pub(super) version: u64,
    pub(super) before: Option<RecordId>,
    pub(super) most: u64,
    pub(super) reinstates: Vec<RecordId>,
}

impl Draft {
    fn text(&self) -> String {
        let before = self.before.map_or_else(String::new, |before| {
            format!("prev_hash = \"{}\"\n", PolicyHash::from_bytes(*before.as_bytes()))
        });
        let reinstates: Vec<String> =
            self.reinstates.iter().map(|id| format!("\"{id}\"")).collect();
        let mut text = format!(
            "# draft {}\nschema = 1\npolicy_id = \"treasury\"\nversion = {}\n{before}cluster_id = \"{CLUSTER}\"\nnot_before = \"2026-11-01T00:00:00Z\"\nreinstate = [{}]\n{GOVERNANCE}",
            self.number,
            self.version,
            reinstates.join(", ")
        );
        text.push_str(&APPROVERS);
        text.push_str(&format!(
            "[[wallet]]\nid = \"hot\"\nkey_id = \"{}\"\nchain = \"solana:devnet\"\nkinds = [\"transfer\"]\nmax_fee = \"5000\"\n\
             [[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = {{ wallet = \"hot\" }}\nlimits = [{{ scope = \"tx\", asset = \"native\", max = \"{}\" }}]\nrequire = [{{ group = \"treasury\", min = 1 }}]\n",
            "11".repeat(32),
            self.most
        ));
        text
    }

    /// Signs the draft with these governors' keys.
    pub(super) fn sign(&self, names: &[&str], now_ms: u64) -> GovernanceRecord {
        GovernanceRecord::Policy(sign_policy(&self.text(), self.version, names, now_ms))
    }
}

/// Signs a version of the policy `treasury` with these governors' keys.
pub(crate) fn sign_policy(text: &str, version: u64, names: &[&str], now_ms: u64) -> SignedDocument {
    let headers = names.iter().map(|name| common(name, version, now_ms));
    signed_document(text, "treasury", version, headers)
}

fn common(name: &str, nonce: u64, now_ms: u64) -> StatementHeader {
    let mut fresh = [7; 16];
    fresh[..8].copy_from_slice(&nonce.to_be_bytes());
    StatementHeader {
        cluster: CLUSTER.to_owned(),
        person: name.to_owned(),
        credential: "laptop".to_owned(),
        nonce: fresh,
        issued_ms: now_ms,
        expires_ms: now_ms + LIFE_MS,
    }
}

/// Signs a freeze.
pub(super) fn freeze(by: &str, nonce: u64, now_ms: u64) -> GovernanceRecord {
    let common = common(by, nonce, now_ms);
    GovernanceRecord::action(vec![sign_statement(&Statement::Freeze(Freeze { common }))]).unwrap()
}

/// Signs the suspension of a credential.
pub(super) fn suspend(holder: &str, by: &str, nonce: u64, now_ms: u64) -> GovernanceRecord {
    let suspend = Suspend {
        common: common(by, nonce, now_ms),
        holder: holder.to_owned(),
        suspended: "laptop".to_owned(),
    };
    GovernanceRecord::action(vec![sign_statement(&Statement::Suspend(suspend))]).unwrap()
}

/// Signs an unfreeze that names the freezes to lift or, as in earlier builds, names none.
pub(super) fn resume(
    by: &[&str],
    freezes: &[RecordId],
    nonce: u64,
    now_ms: u64,
) -> GovernanceRecord {
    let mut freezes = freezes.to_vec();
    freezes.sort_unstable();
    let statement = |name: &&str| {
        let common = common(name, nonce, now_ms);
        sign_statement(&if freezes.is_empty() {
            Statement::Unfreeze(Unfreeze { common })
        } else {
            Statement::Lift(NamedUnfreeze { common, freezes: freezes.clone() })
        })
    };
    GovernanceRecord::action(by.iter().map(statement).collect()).unwrap()
}

/// Signs the retirement of a key.
pub(super) fn retire(key: &KeyRef, by: &[&str], nonce: u64, now_ms: u64) -> GovernanceRecord {
    let mut request = [8; 32];
    request[..8].copy_from_slice(&nonce.to_be_bytes());
    let matter = Retirement { request, key: key.clone(), reason: "not needed any more".to_owned() };
    let statement = |name: &&str| {
        sign_statement(&Statement::Retire(Retire {
            common: common(name, nonce, now_ms),
            matter: matter.clone(),
        }))
    };
    GovernanceRecord::action(by.iter().map(statement).collect()).unwrap()
}
