//! The statement that authorises a reshare: the dealers, the new committee and its threshold.
//!
//! ```text
//! quorate/reshare/v1
//! cluster: c-01
//! request: <64 digits>
//! key: <64 digits> name hot scheme ecdsa epoch 0 attempt 0 sharing <64 digits> next 1 to 3
//! holder: 1 node 1 <64 digits>
//! holder: 2 node 2 <64 digits>
//! threshold: 2
//! dealer: node 1
//! dealer: node 2
//! member: 1 node 1 <64 digits>
//! member: 2 node 4 <64 digits>
//! new_threshold: 2
//! pair_setups: fresh
//! person: alice
//! ...
//! line: <description in words>
//! ```
//!
//! `holder` and `member` are the committees before and after: party index, index in the cluster
//! file, node id. The description at the end is derived from the fields; a statement with a
//! different description is rejected.
//!
//! A *committee* is the nodes that hold a key's shares, and the *dealers* are the current members
//! that distribute new ones. An *epoch* counts a key's reshares, each of which may take several
//! attempts.

use core::fmt::Display;
use std::collections::BTreeSet;

pub use super::committee::CommitteeMember;
use super::keys::{KeyRef, number};
use super::pair_setups::PairSetups;
use super::text::{TextReader, TextWriter, parse_hex};
use super::{StatementError, StatementHeader};

/// The maximum number of keys in one reshare.
pub const MAX_KEYS: usize = 64;
/// The maximum size of a committee.
pub const MAX_SEATS: usize = 32;
/// The maximum number of attempts that one statement authorises for a key.
pub const MAX_ATTEMPTS: u32 = 16;
/// The highest attempt number that can be authorised. It is far below `u32::MAX`, so that attempt
/// numbers cannot be exhausted.
pub const LAST_ATTEMPT: u32 = 1_000_000;
/// The maximum number of keys named in the description. The fields always list all of them.
const MAX_NAMED_KEYS: usize = 8;

/// One key whose shares are to be replaced.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReshareKey {
    /// The key and its active sharing.
    pub key: KeyRef,
    /// The first attempt of the next epoch that is allowed, from 1.
    pub first: u32,
    /// The last allowed attempt; at most [`MAX_ATTEMPTS`] in all. A stuck attempt is superseded by
    /// the next.
    pub last: u32,
}

/// A key operation that creates new shares for keys of one committee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The random 32-byte id of the operation and of the protocol request, the same in every
    /// signer's statement. With [`PairSetups::Renewed`], it ends in `/renewed`.
    pub request: [u8; 32],
    /// The keys, 1 to [`MAX_KEYS`], in processing order.
    pub keys: Vec<ReshareKey>,
    /// The current committee, by party index.
    pub holders: Vec<CommitteeMember>,
    /// The current threshold.
    pub threshold: u16,
    /// The dealers by cluster file index, ascending. They are current holders, at least `threshold`
    /// of them.
    pub dealers: Vec<u16>,
    /// The new committee, with party indices 1, 2, and so on.
    pub members: Vec<CommitteeMember>,
    /// The new threshold.
    pub new_threshold: u16,
    /// Whether the pairs of members make new pair setups, with the first key.
    pub pair_setups: PairSetups,
}

impl Plan {
    /// Returns whether nodes, indices and threshold stay as they are.
    #[must_use]
    pub fn is_refresh(&self) -> bool {
        self.holders == self.members && self.threshold == self.new_threshold
    }

    /// Describes the operation in words. The lines are signed, so their wording must not change.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let refresh = self.is_refresh();
        let named: Vec<String> = self.keys.iter().map(|key| key.key.display_name()).collect();
        let keys = if named.len() <= MAX_NAMED_KEYS {
            format!("key {}", named.join(", key "))
        } else {
            format!("{} keys, as listed above", named.len())
        };
        let mut lines = vec![format!(
            "{} {keys}",
            if refresh { "refresh the shares of" } else { "replace the shares of" }
        )];

        let holders = nodes(self.holders.iter().map(|member| member.node));
        let members = nodes(self.members.iter().map(|member| member.node));
        if refresh {
            lines.push(format!(
                "{holders} hold them before and after, any {} of them sign",
                self.threshold
            ));
        } else {
            lines.push(format!("before: {holders} hold them, any {} of them sign", self.threshold));
            lines.push(format!(
                "after: {members} hold them, any {} of them sign",
                self.new_threshold
            ));

            let old = ids(&self.holders);
            let new = ids(&self.members);
            let leaving = self.holders.iter().filter(|member| !new.contains(&member.id));
            let joining = self.members.iter().filter(|member| !old.contains(&member.id));
            let leaving: Vec<u16> = leaving.map(|member| member.node).collect();
            let joining: Vec<u16> = joining.map(|member| member.node).collect();
            if !leaving.is_empty() {
                lines.push(format!("{} can no longer take part", nodes(leaving)));
            }
            if !joining.is_empty() {
                lines.push(format!("{} can take part from then on", nodes(joining)));
            }
        }

        lines.push(format!(
            "{} deal the new shares; the old ones are worth nothing once they are erased",
            nodes(self.dealers.iter().copied())
        ));
        if self.pair_setups != PairSetups::Kept {
            lines.push("all pairs of nodes make new pair setups".to_owned());
        }
        if self.pair_setups == PairSetups::Renewed {
            lines.push(
                "no ban on a poisoned pair is lifted, unless a restored node has forgotten it"
                    .to_owned(),
            );
        }
        lines.push("public keys and addresses stay as they are".to_owned());
        lines
    }

    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        let mut writer = writer.line("request", &hex::encode(self.request));
        for ReshareKey { key, first, last } in &self.keys {
            writer = writer.line("key", &format!("{} next {first} to {last}", key.render()));
        }

        writer = write_committee("holder", writer, &self.holders)
            .line("threshold", &self.threshold.to_string());
        for node in &self.dealers {
            writer = writer.line("dealer", &format!("node {node}"));
        }

        write_committee("member", writer, &self.members)
            .line("new_threshold", &self.new_threshold.to_string())
            .line("pair_setups", self.pair_setups.as_str())
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, StatementError> {
        let request = parse_hex("request", reader.value("request")?)?;
        let keys =
            reader.run("key", MAX_KEYS)?.into_iter().map(read_key).collect::<Result<_, _>>()?;
        let holders = read_committee("holder", reader)?;
        let threshold = number("threshold", reader.value("threshold")?)?;
        let dealers = reader
            .run("dealer", MAX_SEATS)?
            .into_iter()
            .map(|text| number("dealer", text.strip_prefix("node ").unwrap_or_default()))
            .collect::<Result<_, _>>()?;
        let members = read_committee("member", reader)?;
        let new_threshold = number("new_threshold", reader.value("new_threshold")?)?;
        let pair_setups = PairSetups::parse(reader.value("pair_setups")?)
            .ok_or(StatementError::BadValue { key: "pair_setups" })?;

        let plan = Self {
            request,
            keys,
            holders,
            threshold,
            dealers,
            members,
            new_threshold,
            pair_setups,
        };
        plan.check()?;
        Ok(plan)
    }

    /// Checks the plan's internal consistency. The caller must check it against the keys and the
    /// cluster.
    ///
    /// # Errors
    /// [`StatementError::BadValue`] with the key of the first line that is wrong.
    pub fn check(&self) -> Result<(), StatementError> {
        let bad = |key| Err(StatementError::BadValue { key });
        let mut seen_keys = BTreeSet::new();
        let has_valid_attempts = |target: &ReshareKey| {
            target.first >= 1
                && target.first <= target.last
                && target.last <= LAST_ATTEMPT
                && target.last.abs_diff(target.first) < MAX_ATTEMPTS
                && target.key.epoch < u32::MAX
        };
        if self.keys.is_empty()
            || self.keys.len() > MAX_KEYS
            || !self
                .keys
                .iter()
                .all(|target| has_valid_attempts(target) && seen_keys.insert(target.key.key))
        {
            return bad("key");
        }

        if !is_committee(&self.holders) {
            return bad("holder");
        }
        let fits = |threshold: u16, members: &[CommitteeMember]| {
            threshold >= 2 && usize::from(threshold) <= members.len()
        };
        if !fits(self.threshold, &self.holders) {
            return bad("threshold");
        }

        let ascending = self.dealers.is_sorted_by(|a, b| a < b);
        let is_holder = |node: &u16| self.holders.iter().any(|member| member.node == *node);
        if !ascending
            || !self.dealers.iter().all(is_holder)
            || self.dealers.len() < usize::from(self.threshold)
        {
            return bad("dealer");
        }

        let in_order =
            self.members.iter().zip(1_u16..).all(|(member, expected)| member.index == expected);
        // An index identifies the same node in both committees: the cluster file does not change
        // during a reshare.
        let keeps_identity = |member: &CommitteeMember| {
            self.holders.iter().all(|old| (old.node == member.node) == (old.id == member.id))
        };
        if !is_committee(&self.members) || !in_order || !self.members.iter().all(keeps_identity) {
            return bad("member");
        }
        if !fits(self.new_threshold, &self.members) {
            return bad("new_threshold");
        }

        if !PairSetups::fits(self) {
            return bad("pair_setups");
        }
        Ok(())
    }
}

fn ids(members: &[CommitteeMember]) -> BTreeSet<[u8; 32]> {
    members.iter().map(|member| member.id).collect()
}

/// Returns whether there are 2 to [`MAX_SEATS`] distinct nodes with ascending indices of at
/// least 1.
fn is_committee(members: &[CommitteeMember]) -> bool {
    let nodes: BTreeSet<u16> = members.iter().map(|member| member.node).collect();
    (2..=MAX_SEATS).contains(&members.len())
        && members.first().is_some_and(|first| first.index >= 1)
        && members.is_sorted_by(|a, b| a.index < b.index)
        && nodes.len() == members.len()
        && !nodes.contains(&0)
        && ids(members).len() == members.len()
}

fn nodes(numbers: impl IntoIterator<Item = impl Display>) -> String {
    let numbers: Vec<String> = numbers.into_iter().map(|n| n.to_string()).collect();
    match numbers.len() {
        1 => format!("node {}", numbers.concat()),
        _ => format!("nodes {}", numbers.join(", ")),
    }
}

fn read_key(text: &str) -> Result<ReshareKey, StatementError> {
    let bad = StatementError::BadValue { key: "key" };
    let mut words = text.split(' ');
    let key = KeyRef::read(&mut words)?;
    let rest: Vec<&str> = words.collect();
    match rest.as_slice() {
        ["next", first, "to", last] => {
            Ok(ReshareKey { key, first: number("key", first)?, last: number("key", last)? })
        }
        _ => Err(bad),
    }
}

fn write_committee(key: &str, mut writer: TextWriter, members: &[CommitteeMember]) -> TextWriter {
    for CommitteeMember { index, node, id } in members {
        writer = writer.line(key, &format!("{index} node {node} {}", hex::encode(id)));
    }
    writer
}

fn read_committee(
    key: &'static str,
    reader: &mut TextReader<'_>,
) -> Result<Vec<CommitteeMember>, StatementError> {
    let read = |text: &str| {
        let words: Vec<&str> = text.split(' ').collect();
        match words.as_slice() {
            [index, "node", node, id] => Ok(CommitteeMember {
                index: number(key, index)?,
                node: number(key, node)?,
                id: parse_hex(key, id)?,
            }),
            _ => Err(StatementError::BadValue { key }),
        }
    };
    reader.run(key, MAX_SEATS)?.into_iter().map(read).collect()
}

/// One person's signature under a [`Plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reshare {
    /// The cluster, signer and validity period.
    pub common: StatementHeader,
    /// The operation.
    pub plan: Plan,
}

impl Reshare {
    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let plan = Plan::read(reader)?;
        let common = StatementHeader::read(cluster, reader)?;
        reader.expect_description(&plan.lines())?;
        Ok(Self { common, plan })
    }
}
