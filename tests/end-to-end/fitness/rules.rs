//! Each rule of the verdict, on signed reports that real nodes would take hours or a fault to make.

use prost::{Message as _, bytes::Bytes};
use quorate_core::identity::IdentityKey;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::{
    link::backups::backup_digest,
    v1::{BackupReport, FitnessEvidence, NodeStatement, ShareBackup},
    verdict::{
        Assessment,
        Verdict::{self, Fit, NotFit, Unknown},
    },
};

use crate::world::stopped_cluster;

const CHALLENGE: &[u8] = &[5; 32];
const RECOVERY_KEY: [u8; 32] = [6; 32];
const HOUR_MS: u64 = 3_600_000;

fn id(byte: u8) -> Bytes {
    vec![byte; 32].into()
}

fn identity(node: u8) -> IdentityKey {
    IdentityKey::from_seed([node; 32].into())
}

/// The cluster file of three nodes with a threshold of 2, whose identity keys the test has.
struct Verifier(ClusterFile);

impl Verifier {
    fn new() -> Self {
        let mut cluster = stopped_cluster().0.made().cluster.clone();
        for (number, node) in (1..).zip(&mut cluster.nodes) {
            node.identity = *identity(number).public().as_bytes();
        }
        Self(cluster)
    }

    /// Changes the reports of a fit cluster. Returns the verdict, and the reason of each finding
    /// with a `!` for an alarm.
    fn after(&self, change: impl FnOnce(&mut Vec<BackupReport>)) -> (Verdict, String) {
        let share = ShareBackup {
            key_id: id(1),
            key_name: "hot".to_owned(),
            sharing_id: id(2),
            members: 3,
            age_ms: HOUR_MS,
            is_saved: true,
        };
        let report = BackupReport {
            nodes: vec![1, 2, 3],
            policy_hash: id(3),
            policy_age_ms: HOUR_MS,
            wallet_keys: vec![id(1)],
            shares: vec![share],
            recovery_keys: vec![RECOVERY_KEY.to_vec().into()],
            is_policy_saved: true,
            check_age_ms: 2 * HOUR_MS,
            is_beside_store: false,
            policy_schema: 5,
        };
        let mut reports = vec![report; 3];
        change(&mut reports);

        let sign = |(node, report): (u8, BackupReport)| {
            let report = report.encode_to_vec();
            let digest = backup_digest(self.0.cluster_id.as_str(), CHALLENGE, &report);
            let signature = identity(node).sign(&digest).to_vec().into();
            NodeStatement { node: node.into(), report: report.into(), signature }
        };
        let statements = (1..).zip(reports).map(sign).collect();
        let evidence = FitnessEvidence { statements, failed_checks: Vec::new() };
        let assessment = Assessment::new(&self.0, Some(&RECOVERY_KEY), CHALLENGE, &evidence);

        let findings = assessment.findings.iter();
        let reasons =
            findings.map(|it| it.check.reason.clone() + if it.is_alarm { "!" } else { "" });
        (assessment.verdict(), Vec::from_iter(reasons).join(" "))
    }

    #[track_caller]
    fn expect(&self, verdict: Verdict, reasons: &str, change: impl FnOnce(&mut Vec<BackupReport>)) {
        assert_eq!(self.after(change), (verdict, reasons.to_owned()));
    }

    /// Like [`Self::expect`], with the same change of every report.
    #[track_caller]
    fn expect_of_all(&self, verdict: Verdict, reasons: &str, change: impl Fn(&mut BackupReport)) {
        self.expect(verdict, reasons, |reports| reports.iter_mut().for_each(change));
    }
}

#[test]
fn a_missing_backup_fails_at_once_and_is_an_alarm_after_an_hour() {
    let verifier = Verifier::new();
    verifier.expect(Fit, "", |_| ());
    for (age_ms, alarm) in [(HOUR_MS, ""), (HOUR_MS + 1, "!")] {
        let lose_share = |report: &mut BackupReport| {
            report.shares[0].is_saved = false;
            report.shares[0].age_ms = age_ms;
        };
        verifier.expect(NotFit, &format!("backup_missing{alarm}"), |it| lose_share(&mut it[2]));
        verifier.expect(NotFit, &format!("backup_missing{alarm}"), |it| {
            it[2].is_policy_saved = false;
            it[2].policy_age_ms = age_ms;
        });
        verifier.expect(NotFit, &format!("backup_off{alarm}"), |it| {
            lose_share(&mut it[2]);
            it[2].recovery_keys.clear();
        });
    }
    verifier.expect(Unknown, "backup_unchecked!", |it| it[0].check_age_ms += 1);
    verifier.expect(Unknown, "backup_manual", |it| it[0].recovery_keys.clear());
    verifier.expect(Fit, "backup_beside_store", |it| it[0].is_beside_store = true);
}

#[test]
fn all_nodes_back_up_to_the_same_recovery_keys_which_include_the_accepted_one() {
    let verifier = Verifier::new();
    verifier.expect_of_all(NotFit, "recovery_key!", |it| it.recovery_keys = vec![id(7)]);
    verifier.expect(NotFit, "recovery_key!", |it| it[1].recovery_keys.push(id(7)));
    verifier.expect_of_all(Fit, "", |it| it.recovery_keys.push(id(7)));
}

#[test]
fn every_wallet_has_a_confirmed_key_and_every_member_its_current_share() {
    let verifier = Verifier::new();
    verifier.expect_of_all(NotFit, "no_wallet", |it| it.wallet_keys.clear());
    verifier.expect_of_all(NotFit, "key_unconfirmed", |it| it.wallet_keys.push(id(8)));
    verifier.expect(NotFit, "policy_differs", |it| it[2].policy_hash = id(8));
    verifier.expect(NotFit, "share_missing", |it| it[2].shares.clear());

    // Statements from before and after a refresh do not add up.
    verifier.expect(NotFit, "share_missing", |it| it[2].shares[0].sharing_id = id(8));

    // A node that repeats its share is still one holder.
    verifier.expect(NotFit, "key_unconfirmed share_missing", |it| {
        it[0].shares = vec![it[0].shares[0].clone(); 3];
        it[1].shares.clear();
        it[2].shares.clear();
    });
}

#[test]
fn a_policy_with_an_earlier_schema_is_not_fit() {
    let verifier = Verifier::new();
    // Nodes of earlier releases report no schema.
    for schema in 0..5 {
        verifier.expect_of_all(NotFit, "old_schema", |report| report.policy_schema = schema);
    }
}

#[test]
fn only_a_threshold_of_nodes_can_excuse_another() {
    let verifier = Verifier::new();
    let retire = |report: &mut BackupReport, left: u32| {
        report.nodes.retain(|node| *node <= left);
        report.shares[0].members = left;
    };
    verifier.expect(Fit, "", |it| {
        it.truncate(2);
        retire(&mut it[0], 2);
        retire(&mut it[1], 2);
    });
    verifier.expect(Unknown, "no_statement", |it| {
        it.truncate(2);
        retire(&mut it[0], 2);
    });
    verifier.expect(Unknown, "no_statement", |it| {
        it.truncate(1);
        retire(&mut it[0], 1);
    });

    // The verifier's cluster file lacks a node that has joined.
    verifier.expect_of_all(Unknown, "no_statement", |it| it.nodes.push(4));
}
