//! Policy documents, freezes and unfreezes.

use std::assert_matches;

use quorate_cluster_testkit::people::{
    machine_table, person_tables, sign_statement, signed_policy,
};
use quorate_core::id::Purpose;
use quorate_policy::document::PolicyHash;
use quorate_policy::records::RecordId;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::statement::{Freeze, Statement, StatementHeader, Unfreeze};
use quorate_proto::v1::coordinator_frame::Body as Call;
use quorate_proto::v1::node_frame::Body as Answer;
use quorate_proto::v1::{Ballot, BallotQuery, node_query, node_reply};
use quorate_proto::{frames, v1};
use quorate_testkit::edit::EditText as _;

use super::{Cluster, FINNEY, HOUR, place};

const GOVERNANCE: &str = r#"[governance]
tighten = { quorum = [{ group = "security", min = 1 }] }
loosen = { quorum = [{ group = "security", min = 2 }], delay = "48h" }
freeze = { any_of = ["security", "treasury"] }
unfreeze = { quorum = [{ group = "security", min = 2 }], delay = "0s" }
"#;

impl Cluster {
    /// Builds version 1 of a policy document from some parts.
    pub(crate) fn document(&self, parts: &[&str]) -> String {
        self.document_version(1, None, parts)
    }

    pub(crate) fn document_version(
        &self,
        version: u64,
        prev: Option<&str>,
        parts: &[&str],
    ) -> String {
        let people = person_tables(&[
            ("alice", "treasury"),
            ("bob", "treasury"),
            ("erin", "security"),
            ("frank", "security"),
        ]);
        self.document_with(version, prev, &people, parts)
    }

    /// Builds version 1, or the version after it, with these quota holders. A change of them is a
    /// loosening that takes effect at once.
    pub(crate) fn document_with_holders(
        &self,
        prev: Option<&str>,
        nodes: &str,
        rules: &str,
    ) -> String {
        let ledger = format!("[ledger]\nnodes = {nodes}\n");
        self.document_version(if prev.is_some() { 2 } else { 1 }, prev, &[&ledger, rules])
            .edit("schema = 1", "schema = 3")
            .edit(r#"delay = "48h""#, r#"delay = "0s""#)
    }

    pub(crate) fn document_with(
        &self,
        version: u64,
        prev: Option<&str>,
        people: &str,
        parts: &[&str],
    ) -> String {
        let prev = prev.map_or_else(String::new, |text| {
            format!("prev_hash = \"{}\"\n", PolicyHash::of(text.as_bytes()))
        });
        let wallets: String = self
            .keys
            .iter()
            .map(|(name, package)| {
                let key = hex::encode(package.key_id().as_bytes());
                let (chain, fee) = match package.purpose() {
                    Purpose::Ecdsa => ("ethereum:1", 10 * FINNEY),
                    _ => ("solana:devnet", 100_000),
                };
                format!("[[wallet]]\nid = \"{name}\"\nkey_id = \"{key}\"\nchain = \"{chain}\"\nkinds = [\"transfer\"]\nmax_fee = \"{fee}\"\n")
            })
            .collect();
        let machines = ["svc:payout", "svc:other"].map(machine_table).concat();
        let address = format!(
            "[[address]]\nlabel = \"friend\"\nchain = \"solana:devnet\"\nto = \"{}\"\nassets = [\"native\"]\nadded = \"2026-11-01T00:00:00Z\"\nusable_after = \"2026-11-02T00:00:00Z\"\n",
            place(9)
        );
        format!(
            "schema = 1\npolicy_id = \"treasury\"\nversion = {version}\n{prev}cluster_id = \"c-01\"\nnot_before = \"2026-11-01T00:00:00Z\"\n{GOVERNANCE}{people}{machines}{wallets}{address}{}",
            parts.concat()
        )
    }

    pub(crate) fn common(&self, name: &str, nonce: u8) -> StatementHeader {
        StatementHeader {
            cluster: "c-01".to_owned(),
            person: name.to_owned(),
            credential: "laptop".to_owned(),
            nonce: [nonce; 16],
            issued_ms: self.now(),
            expires_ms: self.now() + 12 * HOUR,
        }
    }

    pub(crate) fn signed_policy(&self, text: &str, names: &[&str]) -> v1::InstallPolicy {
        let version =
            text.lines().find_map(|line| line.strip_prefix("version = ")).unwrap().parse().unwrap();
        signed_policy(text, "treasury", version, names.iter().map(|name| self.common(name, 1)))
    }

    pub(crate) async fn install(&self, text: &str, names: &[&str]) -> v1::PolicyState {
        for node in self.running() {
            let answer =
                self.call(node, Call::InstallPolicy(self.signed_policy(text, names))).await;
            assert_matches!(answer, Ok(Answer::PolicyState(_)));
        }
        self.certify().await;
        self.engine(self.running().last().unwrap()).status().policy.unwrap()
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.clocks.len()).filter(|node| self.runs(*node))
    }

    /// Returns a node's ballot, with its vote if `vote_for` names a version.
    pub(crate) async fn ballot(&self, node: usize, vote_for: &[u8]) -> Option<Ballot> {
        let query = BallotQuery { vote_for: vote_for.to_vec().into() };
        let call = frames::Call::Query(node_query::Kind::Ballot(query));
        match crate::engine::cluster::answer_of(&self.engine(node), call).await? {
            frames::Answer::Reply(node_reply::Kind::Ballot(ballot)) => Some(ballot),
            _ => None,
        }
    }

    /// Collects the votes of the running nodes whose wait has ended, and gives them to each.
    pub(crate) async fn certify(&self) {
        let id = |bytes: &[u8]| RecordId::from_bytes(bytes.try_into().unwrap());
        let mut certificate = None;
        for node in self.running() {
            let Some(held) = self.ballot(node, &[]).await.filter(|it| it.is_due) else { continue };
            let Some(voted) = self.ballot(node, &held.version).await else { continue };
            let new = Certificate::new(id(&held.version), id(&held.base));
            let (index, vote) =
                (self.engine(node).index().get(), voted.vote[..].try_into().unwrap());
            certificate.get_or_insert(new).add_vote(index, vote);
        }

        let Some(certificate) = certificate else { return };
        let records =
            v1::Records { records: Vec::new(), testimonies: vec![certificate.encode().into()] };
        for node in self.running() {
            self.call(node, Call::Records(records.clone())).await.unwrap();
        }
    }

    /// Lets time pass, and has a version certified whose wait ends in it.
    pub(crate) async fn wait_and_certify(&self, ms: u64) {
        self.advance(ms);
        self.certify().await;
    }

    pub(crate) fn freeze(&self, name: &str, nonce: u8) -> v1::GovernanceAction {
        let statement = Statement::Freeze(Freeze { common: self.common(name, nonce) });
        v1::GovernanceAction { statements: vec![sign_statement(&statement).encode().into()] }
    }

    pub(crate) fn unfreeze(&self, names: &[&str], nonce: u8) -> v1::GovernanceAction {
        let sign = |name: &&str| {
            let statement = Statement::Unfreeze(Unfreeze { common: self.common(name, nonce) });
            sign_statement(&statement).encode().into()
        };
        v1::GovernanceAction { statements: names.iter().map(sign).collect() }
    }
}
