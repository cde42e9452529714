//! The identity of a log and of its owner.

use std::fmt;
use std::str::FromStr;

use crate::{Invalid, text};

/// The owner of a log. Several coordinators are distinguished by the [`Origin`]s of their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Party {
    /// The node of this index.
    Node(u16),
    /// A coordinator.
    Coordinator,
    /// A watcher. No node cosigns its log, so no [`Trust`](crate::Trust) admits it.
    Watcher,
}

impl Party {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "coordinator" => Some(Self::Coordinator),
            "watcher" => Some(Self::Watcher),
            _ => text::number(word.strip_prefix("node-")?)?.try_into().ok().map(Self::Node),
        }
    }
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(index) => write!(f, "node-{index}"),
            Self::Coordinator => f.write_str("coordinator"),
            Self::Watcher => f.write_str("watcher"),
        }
    }
}

/// `quorate/<cluster>/<party>`: the name under which a party cosigns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Name {
    pub(crate) cluster: String,
    pub(crate) party: Party,
}

impl Name {
    pub(crate) fn new(cluster: &str, party: Party) -> Option<Self> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
        if !(1..=64).contains(&cluster.len()) || !cluster.bytes().all(is_allowed) {
            return None;
        }
        Some(Self { cluster: cluster.to_owned(), party })
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (cluster, party) = text.strip_prefix("quorate/")?.split_once('/')?;
        Self::new(cluster, Party::parse(party)?)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "quorate/{}/{}", self.cluster, self.party)
    }
}

/// The name of one log: `quorate/<cluster>/<party>/<id>`. The id is random, so a recreated log has
/// a new origin.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    pub(crate) name: Name,
    pub(crate) id: [u8; 16],
}

impl Origin {
    /// The name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.name.cluster
    }

    /// The log's owner.
    #[must_use]
    pub const fn party(&self) -> Party {
        self.name.party
    }

    /// The id that distinguishes this log from the party's others.
    #[must_use]
    pub const fn id(&self) -> [u8; 16] {
        self.id
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.name, hex::encode(self.id))
    }
}

impl FromStr for Origin {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let read = text.rsplit_once('/').and_then(|(name, id)| {
            Some(Self { name: Name::parse(name)?, id: text::from_hex(id)? })
        });
        read.ok_or(Invalid::Malformed("the origin of a log"))
    }
}
