//! `cluster.toml`: the nodes, the coordinator's address, and the signers of the first policy.
//!
//! The file is public and identical everywhere. It defines whom a machine trusts, so
//! operators compare it by hand when they set a cluster up.
//!
//! ```toml
//! schema = 1
//! cluster_id = "c-01"
//! threshold = 2              # more than half of the nodes, unless minority_threshold = true
//!
//! [coordinator]
//! addr = "127.0.0.1:7443"    # or several that share one database: ["10.0.0.1:7443", "10.0.0.2:7443"]
//! server_name = "coordinator.c-01"
//! pins = ["<64 hex digits: SHA-256 of the public key of its TLS certificate>"]    # one for each coordinator
//!
//! [[node]]
//! index = 1
//! identity = "<64 hex digits: Ed25519 key>"
//! exchange = "<64 hex digits: ristretto255 key>"
//!
//! [genesis]
//! min = 1
//!
//! [[genesis.governor]]
//! person = "alice"
//! credential = "laptop"
//! kind = "ed25519"
//! key = "<64 hex digits>"
//! ```

use core::fmt::{self, Write as _};
use std::collections::BTreeSet;

use toml::de::DeTable;

use crate::base::credential::CredentialKey;
use crate::base::id::{ClusterId, CredentialId, PersonId};
use crate::base::passkey;
use crate::base::problem::{Problem, Problems, decode};
use crate::base::text::shown;
use crate::base::toml_reader::{Table, Value};

/// The maximum file size, in bytes.
pub const MAX_FILE: usize = 256 * 1024;
/// The maximum number of nodes in a cluster.
pub const MAX_NODES: usize = 32;
/// The maximum number of coordinators in a cluster.
pub const MAX_COORDINATORS: usize = 8;
/// The minimum threshold. Below it, one node could sign alone.
pub const MIN_THRESHOLD: u16 = 2;

/// The public description of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFile {
    /// The cluster id. Every intent, approval and policy carries it.
    pub cluster_id: ClusterId,
    /// The number of nodes that must sign, from 2 to the number of nodes.
    pub threshold: u16,
    /// Explicit opt-in to a threshold of half the nodes or fewer. Two disjoint quorums can then
    /// sign at the same time, and a malicious minority controls the key.
    pub minority_threshold: bool,
    /// The coordinator that nodes and clients connect to.
    pub coordinator: CoordinatorEntry,
    /// The nodes in ascending order of their indices, which are 1, 2, and so on.
    pub nodes: Vec<NodeEntry>,
    /// The signers of the first policy.
    pub genesis: GenesisEntry,
}

/// The coordinator's address and TLS identity. Multiple coordinators share a server name, and each
/// has its own key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorEntry {
    /// The `host:port` to connect to; comma-separated for multiple coordinators.
    pub addr: String,
    /// The name its TLS certificate must carry.
    pub server_name: String,
    /// SHA-256 hashes of the public keys (SPKI) its certificate may have, at least one, 32 bytes
    /// each.
    pub pins: Vec<[u8; 32]>,
}

impl CoordinatorEntry {
    /// Returns each coordinator's `host:port`, in file order.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addr.split(',')
    }
}

/// One signer node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeEntry {
    /// Its party index, from 1.
    pub index: u16,
    /// Its Ed25519 identity key, with which it signs its messages; 32 bytes.
    pub identity: [u8; 32],
    /// Its ristretto255 exchange key, to which secrets for this node are encrypted; 32 bytes. The
    /// point is not validated here; users of the key decode it.
    pub exchange: [u8; 32],
}

/// The signatures required for the first policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GenesisEntry {
    /// The number of distinct people who must sign.
    pub min: u32,
    /// The governors and their keys. Keys are unique.
    pub governors: Vec<Governor>,
}

/// One credential of one person who may sign the first policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Governor {
    /// The person.
    pub person: PersonId,
    /// The name of the credential.
    pub credential: CredentialId,
    /// Its public key.
    pub key: CredentialKey,
}

/// Error for an invalid cluster file. Lists every problem found, in line order.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ClusterError {
    /// The problems; never empty.
    pub problems: Vec<Problem>,
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster file refused")?;
        for problem in &self.problems {
            write!(f, "\n  {problem}")?;
        }
        Ok(())
    }
}

impl ClusterFile {
    /// Parses a cluster file. Never panics.
    ///
    /// # Errors
    /// [`ClusterError`] with all problems at once: invalid TOML, unknown or missing keys, values
    /// out of range, gaps in the indices, duplicate keys.
    pub fn parse(bytes: &[u8]) -> Result<Self, ClusterError> {
        if bytes.len() > MAX_FILE {
            return Err(file_error(format!(
                "file has {} bytes; at most {MAX_FILE} are allowed",
                bytes.len()
            )));
        }

        let text = decode(bytes).map_err(|cause| file_error(format!("file {cause}")))?;
        let mut problems = Problems::new(text);
        problems.add_deceptive();
        let (root, errors) = DeTable::parse_recoverable(text);
        let broken = !errors.is_empty();
        for error in errors {
            problems.add_syntax(&error);
        }

        // A partial parse of invalid TOML would only produce spurious problems.
        let file = if broken { None } else { read(Table::root(root.get_ref()), &mut problems) };
        match file {
            Some(file) if problems.is_empty() => Ok(file),
            _ => Err(refused(problems)),
        }
    }

    /// Renders the file so that [`ClusterFile::parse`] returns the same value.
    #[must_use]
    pub fn render(&self) -> String {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = self.write(&mut out);
        out
    }

    /// No escaping is needed: no value can contain a quote, backslash or control character.
    fn write(&self, out: &mut String) -> fmt::Result {
        writeln!(
            out,
            "schema = 1\ncluster_id = \"{}\"\nthreshold = {}",
            self.cluster_id, self.threshold
        )?;
        if self.minority_threshold {
            writeln!(out, "minority_threshold = true")?;
        }

        let CoordinatorEntry { server_name, pins, .. } = &self.coordinator;
        let addresses = self.coordinator.addresses();
        let addresses: Vec<String> = addresses.map(|addr| format!("\"{addr}\"")).collect();
        let addr = match addresses.as_slice() {
            [only] => only.clone(),
            several => format!("[{}]", several.join(", ")),
        };
        let pins: Vec<String> =
            pins.iter().map(|pin| format!("\"{}\"", hex::encode(pin))).collect();
        writeln!(
            out,
            "\n[coordinator]\naddr = {addr}\nserver_name = \"{server_name}\"\npins = [{}]",
            pins.join(", ")
        )?;

        for node in &self.nodes {
            let identity = hex::encode(node.identity);
            let exchange = hex::encode(node.exchange);
            writeln!(
                out,
                "\n[[node]]\nindex = {}\nidentity = \"{identity}\"\nexchange = \"{exchange}\"",
                node.index
            )?;
        }

        writeln!(out, "\n[genesis]\nmin = {}", self.genesis.min)?;
        for Governor { person, credential, key } in &self.genesis.governors {
            writeln!(
                out,
                "\n[[genesis.governor]]\nperson = \"{person}\"\ncredential = \"{credential}\""
            )?;
            writeln!(out, "{}", key.toml_pairs().join("\n"))?;
        }
        Ok(())
    }

    /// The node with this index.
    #[must_use]
    pub fn node(&self, index: u16) -> Option<&NodeEntry> {
        self.nodes.iter().find(|node| node.index == index)
    }
}

fn file_error(message: String) -> ClusterError {
    ClusterError { problems: vec![Problem { line: 1, column: 1, path: String::new(), message }] }
}

fn refused(problems: Problems<'_>) -> ClusterError {
    if problems.is_empty() {
        return file_error("file could not be read".to_owned());
    }
    ClusterError { problems: problems.into_error().problems }
}

/// Reads the root table. Like every reader below, it records faults in `problems` and applies `?`
/// only after reading all keys, so that one run reports them all.
fn read(mut table: Table<'_, '_>, problems: &mut Problems<'_>) -> Option<ClusterFile> {
    let schema =
        table.required("schema", problems, |value, problems| match value.number(problems)? {
            1 => Some(()),
            _ => value.fault("schema must be 1", problems),
        });
    let cluster_id = table.required("cluster_id", problems, |value, problems| {
        value.parsed(problems, ClusterId::parse)
    });
    let threshold = table.required("threshold", problems, |value, problems| {
        Some((value.number(problems)?, value.clone()))
    });
    let minority_threshold = table
        .optional("minority_threshold", problems, |value, problems| value.boolean(problems))
        .map(|stated| stated.unwrap_or(false));
    let coordinator = table.required("coordinator", problems, read_coordinator);
    let nodes = table.required("node", problems, read_nodes);
    let genesis = table.required("genesis", problems, read_genesis);
    table.finish(problems);

    let threshold = match (threshold, &nodes) {
        (Some((number, value)), Some(nodes)) => match u16::try_from(number) {
            Ok(number) if number >= MIN_THRESHOLD && usize::from(number) <= nodes.len() => {
                if minority_threshold == Some(true) || is_majority(number, nodes.len()) {
                    Some(number)
                } else {
                    value.fault(
                        format!(
                            "threshold must be more than half of the {} nodes; set minority_threshold = true to allow a lower one",
                            nodes.len()
                        ),
                        problems,
                    )
                }
            }
            _ => value.fault(
                format!(
                    "threshold must be between {MIN_THRESHOLD} and the number of nodes, {}",
                    nodes.len()
                ),
                problems,
            ),
        },
        _ => None,
    };

    schema?;
    Some(ClusterFile {
        cluster_id: cluster_id?,
        threshold: threshold?,
        minority_threshold: minority_threshold?,
        coordinator: coordinator?,
        nodes: nodes?,
        genesis: genesis?,
    })
}

/// Returns whether any two quorums have a node in common.
#[must_use]
pub fn is_majority(threshold: u16, nodes: usize) -> bool {
    usize::from(threshold) > nodes / 2
}

fn read_coordinator(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<CoordinatorEntry> {
    let mut table = value.table(problems)?;
    let addr = table.required("addr", problems, read_addresses);
    let server_name = table.required("server_name", problems, |value, problems| {
        value.parsed(problems, parse_server_name)
    });
    let pins = table.required("pins", problems, |value, problems| {
        let mut seen = BTreeSet::new();
        let pins = value.list(problems, |item, problems| {
            let pin = item.parsed(problems, parse_hex32)?;
            if seen.insert(pin) {
                Some(pin)
            } else {
                item.fault("this pin is listed twice", problems)
            }
        })?;
        if pins.is_empty() {
            value.fault("at least one pin is needed", problems)
        } else {
            Some(pins)
        }
    });

    table.finish(problems);
    Some(CoordinatorEntry { addr: addr?, server_name: server_name?, pins: pins? })
}

fn read_addresses(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<String> {
    if !value.is_list() {
        return value.parsed(problems, parse_addr);
    }

    let mut seen = BTreeSet::new();
    let addresses = value.list(problems, |item, problems| {
        let addr = item.parsed(problems, parse_addr)?;
        if seen.insert(addr.to_ascii_lowercase()) {
            Some(addr)
        } else {
            item.fault(format!("{addr} is listed twice"), problems)
        }
    })?;

    if !(1..=MAX_COORDINATORS).contains(&addresses.len()) {
        let message =
            format!("there are {} addresses; list 1 to {MAX_COORDINATORS}", addresses.len());
        return value.fault(message, problems);
    }
    Some(addresses.join(","))
}

fn read_nodes(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Vec<NodeEntry>> {
    let mut indices = BTreeSet::new();
    let mut keys = BTreeSet::new();

    let nodes = value.list(problems, |item, problems| {
        let mut table = item.table(problems)?;
        let index = table.required("index", problems, |value, problems| {
            let index = u16::try_from(value.number(problems)?)
                .ok()
                .filter(|index| (1..=MAX_NODES).contains(&usize::from(*index)));
            match index {
                Some(index) if indices.insert(index) => Some(index),
                Some(index) => value.fault(format!("index {index} is given twice"), problems),
                None => value.fault(format!("index must be 1 to {MAX_NODES}"), problems),
            }
        });
        let identity = table.required("identity", problems, |value, problems| {
            let key = value.parsed(problems, |text| CredentialKey::parse("ed25519", text))?;
            let bytes = value.parsed(problems, parse_hex32)?;
            // A key's material is its curve and point, whatever its text format.
            if keys.insert(key.material()) {
                Some(bytes)
            } else {
                value.fault("this key is already used by another node", problems)
            }
        });
        let exchange = table.required("exchange", problems, |value, problems| {
            let bytes = value.parsed(problems, parse_hex32)?;
            let fresh = keys.insert(format!("exchange {}", hex::encode(bytes)));
            if fresh {
                Some(bytes)
            } else {
                value.fault("this key is already used by another node", problems)
            }
        });
        table.finish(problems);
        Some(NodeEntry { index: index?, identity: identity?, exchange: exchange? })
    });

    let mut nodes = nodes?;
    nodes.sort_by_key(|node| node.index);
    let without_gap = nodes.iter().zip(1_u16..).all(|(node, expected)| node.index == expected);
    if nodes.is_empty() || !without_gap {
        return value.fault("nodes must have the indices 1, 2, and so on without a gap", problems);
    }
    Some(nodes)
}

fn read_genesis(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<GenesisEntry> {
    let mut table = value.table(problems)?;
    let min = table.required("min", problems, |value, problems| {
        Some((value.number(problems)?, value.clone()))
    });

    let mut names = BTreeSet::new();
    let mut keys = BTreeSet::new();
    let governors = table.required("governor", problems, |value, problems| {
        value.list(problems, |item, problems| {
            let governor = read_governor(item, problems)?;
            if !names.insert((governor.person.clone(), governor.credential.clone())) {
                return item.fault("this credential of this person is listed twice", problems);
            }
            if !keys.insert(governor.key.material()) {
                return item.fault("this key is already used by another credential", problems);
            }
            Some(governor)
        })
    });
    table.finish(problems);

    let (number, place) = min?;
    let governors = governors?;
    let people: BTreeSet<&PersonId> = governors.iter().map(|governor| &governor.person).collect();
    if number == 0 || usize::try_from(number).is_ok_and(|number| number > people.len()) {
        return place.fault(
            format!("min must be between 1 and the number of distinct people, {}", people.len()),
            problems,
        );
    }
    Some(GenesisEntry { min: number, governors })
}

fn read_governor(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Governor> {
    let mut table = value.table(problems)?;
    let person = table
        .required("person", problems, |value, problems| value.parsed(problems, PersonId::parse));
    let credential = table.required("credential", problems, |value, problems| {
        value.parsed(problems, CredentialId::parse)
    });
    let kind = table.required("kind", problems, |value, problems| value.text(problems));

    let key = match kind {
        Some(passkey::KIND) => {
            passkey::table::read(&mut table, problems).as_ref().map(CredentialKey::from)
        }
        _ => table.required("key", problems, |value, problems| {
            let kind = kind?;
            value.parsed(problems, |text| CredentialKey::parse_governor(kind, text))
        }),
    };
    table.finish(problems);
    Some(Governor { person: person?, credential: credential?, key: key? })
}

fn parse_hex32(text: &str) -> Result<[u8; 32], &'static str> {
    let mut bytes = [0; 32];
    match hex::decode_to_slice(text, &mut bytes) {
        Ok(()) if hex::encode(bytes) == text => Ok(bytes),
        _ => Err("must be 64 lower-case hexadecimal digits"),
    }
}

/// Parses `host:port`. The host is a name, an IPv4 address or a bracketed IPv6 address; the port is
/// not zero.
fn parse_addr(text: &str) -> Result<String, String> {
    let wrong = || {
        format!(
            "\"{}\" must be host:port, such as \"127.0.0.1:7443\" or \"[::1]:7443\"",
            shown(text)
        )
    };

    let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
    let port_is_good =
        port.parse::<u16>().is_ok_and(|number| number != 0 && number.to_string() == port);
    let is_ipv6 = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .is_some_and(|inner| inner.parse::<core::net::Ipv6Addr>().is_ok());
    if port_is_good && (is_ipv6 || is_host_name(host)) { Ok(text.to_owned()) } else { Err(wrong()) }
}

fn parse_server_name(text: &str) -> Result<String, &'static str> {
    if is_host_name(text) {
        Ok(text.to_owned())
    } else {
        Err("must be a host name, such as \"coordinator.example\"")
    }
}

fn is_host_name(text: &str) -> bool {
    text.len() <= 253
        && text.split('.').all(|label| {
            let plain = label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
            (1..=63).contains(&label.len()) && plain
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::problem::MAX_PROBLEMS;

    const KEY: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
    const OTHER: &str = "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c";
    const THIRD: &str = "fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025";

    const FOURTH: &str = "278117fc144c72340f67d0f2316e8386ceffbf2b2428c9c51fef7c597f1d426e";

    fn good() -> String {
        format!(
            r#"schema = 1
cluster_id = "c-01"
threshold = 2

[coordinator]
addr = "127.0.0.1:7443"
server_name = "coordinator.c-01"
pins = ["{KEY}"]

[[node]]
index = 1
identity = "{KEY}"
exchange = "{OTHER}"

[[node]]
index = 2
identity = "{OTHER}"
exchange = "{KEY}"

[genesis]
min = 1

[[genesis.governor]]
person = "alice"
credential = "laptop"
kind = "ed25519"
key = "{THIRD}"
"#
        )
    }

    fn problems(text: &str) -> Vec<(usize, String)> {
        let error = ClusterFile::parse(text.as_bytes()).unwrap_err();
        error.problems.into_iter().map(|problem| (problem.line, problem.path)).collect()
    }

    #[test]
    fn render_reproduces_the_parsed_file() {
        let file = ClusterFile::parse(good().as_bytes()).unwrap();
        assert_eq!(file.render(), good());
        assert_eq!(file.node(2).map(|node| hex::encode(node.identity)), Some(OTHER.to_owned()));
        assert_eq!(file.node(3), None);
    }

    #[test]
    fn coordinator_addresses_keep_their_order() {
        let listed = |items: &str| {
            let list = format!("addr = [{items}]");
            good().replace("addr = \"127.0.0.1:7443\"", &list)
        };
        let two = listed("\"10.0.0.2:7443\", \"coordinator.example:7444\"");
        let file = ClusterFile::parse(two.as_bytes()).unwrap();
        assert_eq!(
            file.coordinator.addresses().collect::<Vec<_>>(),
            ["10.0.0.2:7443", "coordinator.example:7444"]
        );
        assert_eq!(file.render(), two);
        // A one-item list is equivalent to a plain address.
        let single = ClusterFile::parse(listed("\"127.0.0.1:7443\"").as_bytes()).unwrap();
        assert_eq!(single.render(), good());
        assert_eq!(single.coordinator.addr, "127.0.0.1:7443");

        let many = |count: u16| -> Vec<String> {
            let ports = 1..=count;
            ports.map(|port| format!("\"h:{port}\"")).collect()
        };
        assert!(ClusterFile::parse(listed(&many(8).join(", ")).as_bytes()).is_ok());
        for (items, path, said) in [
            ("", "coordinator.addr", "0 addresses"),
            (many(9).join(", ").as_str(), "coordinator.addr", "9 addresses"),
            ("\"a:1\", \"b\"", "coordinator.addr[1]", "\"b\" must be"),
            ("\"a:1,b:2\"", "coordinator.addr[0]", "\"a:1,b:2\" must be"),
            ("\"a:1\", \"b:1\", \"A:1\"", "coordinator.addr[2]", "A:1 is listed"),
            ("\"a:1\", 7", "coordinator.addr[1]", "expected a string"),
        ] {
            let error = ClusterFile::parse(listed(items).as_bytes()).unwrap_err();
            let [problem] = error.problems.as_slice() else { panic!("{items}: {error}") };
            assert_eq!((problem.line, problem.path.as_str()), (6, path));
            assert!(problem.message.contains(said), "{}", problem.message);
        }
        let joined = good().replace("127.0.0.1:7443", "a:1,b:2");
        assert_eq!(problems(&joined), [(6, "coordinator.addr".to_owned())]);
    }

    #[test]
    fn all_problems_are_reported_at_once_with_their_lines() {
        let text = good()
            .replace("schema = 1", "schema = 2")
            .replace("127.0.0.1:7443", "127.0.0.1")
            .replace("min = 1", "min = 2\ncolour = \"red\"")
            .replace("index = 2", "index = 3");
        let expected: Vec<(usize, String)> = [
            (1, "schema"),
            (6, "coordinator.addr"),
            (10, "node"),
            (21, "genesis.min"),
            (22, "genesis.colour"),
        ]
        .into_iter()
        .map(|(line, path)| (line, path.to_owned()))
        .collect();
        assert_eq!(problems(&text), expected);
    }

    #[test]
    fn a16_a_minority_threshold_needs_an_explicit_opt_in() {
        let third = format!(
            "[[node]]\nindex = 3\nidentity = \"{THIRD}\"\nexchange = \"{FOURTH}\"\n\n[[node]]\nindex = 4\nidentity = \"{FOURTH}\"\nexchange = \"{THIRD}\"\n\n[genesis]"
        );
        let four = good().replace("[genesis]", &third);
        assert_eq!(problems(&four), [(3, "threshold".to_owned())]);
        let meant = four.replace("threshold = 2", "threshold = 2\nminority_threshold = true");
        let file = ClusterFile::parse(meant.as_bytes()).unwrap();
        assert!(file.minority_threshold);
        assert_eq!(file.render(), meant);
        let three = four.replace("threshold = 2", "threshold = 3");
        assert!(!ClusterFile::parse(three.as_bytes()).unwrap().minority_threshold);
    }

    /// Without a cap on reported problems, 40 kilobytes of this input take minutes.
    #[test]
    fn a75_malicious_input_reports_a_bounded_number_of_problems() {
        let error = ClusterFile::parse("=\n".repeat(20_000).as_bytes()).unwrap_err();
        assert_eq!(error.problems.len(), MAX_PROBLEMS);
    }

    #[test]
    fn each_invalid_value_reports_one_problem() {
        let doubled =
            good().replace(&format!("identity = \"{OTHER}\""), &format!("identity = \"{KEY}\""));
        let pins = format!("pins = [\"{KEY}\"]");
        let weak = "0100000000000000000000000000000000000000000000000000000000000000";
        for (text, line, path) in [
            (good().replace("threshold = 2", "threshold = 1"), 3, "threshold"),
            (good().replace("threshold = 2", "threshold = 3"), 3, "threshold"),
            (good().replace("threshold = 2", "threshold = 65538"), 3, "threshold"),
            (good().replace("threshold = 2", "threshold = \"2\""), 3, "threshold"),
            (good().replace("\"c-01\"", "\"C 01\""), 2, "cluster_id"),
            (good().replace("index = 2", "index = 1"), 16, "node[1].index"),
            (good().replace("index = 2", "index = 33"), 16, "node[1].index"),
            (good().replace("index = 1", "index = 0"), 11, "node[0].index"),
            (doubled, 17, "node[1].identity"),
            (good().replace(THIRD, weak), 27, "genesis.governor[0].key"),
            (good().replace("kind = \"ed25519\"", "kind = \"rsa\""), 27, "genesis.governor[0].key"),
            (good().replace("kind = \"ed25519\"\n", ""), 23, "genesis.governor[0].kind"),
            (good().replace("min = 1", "min = 0"), 21, "genesis.min"),
            (good().replace("coordinator.c-01", "coordinator c-01"), 7, "coordinator.server_name"),
            (good().replace(&pins, "pins = []"), 8, "coordinator.pins"),
            (good().replace(&pins, "pins = [\"00\"]"), 8, "coordinator.pins[0]"),
            (good().replace(":7443", ":0"), 6, "coordinator.addr"),
            (good().replace(":7443", ":07443"), 6, "coordinator.addr"),
            (good().replace("min = 1", "min = 1\nmin = 1"), 22, ""),
        ] {
            assert_eq!(problems(&text), [(line, path.to_owned())], "{text}");
        }
        assert!(ClusterFile::parse(&[0xff]).is_err());
        // Hidden characters would defeat a manual comparison of the file.
        let hidden = format!("# \u{9b}8m\n{}", good());
        assert_eq!(problems(&hidden), [(1, String::new())]);
    }
}
