//! The key, chain and paths of the wallet to recover: from the flags, or from the governance records.
//!
//! `--wallet` never drops an address silently. It takes the wallet from the newest policy version
//! that has it, and warns of every address that the run leaves out.
//!
//! A *change bound* is a wallet's `max_change_index`: the last child index that may receive change.

use std::{collections::BTreeSet, fmt, path::PathBuf};

use quorate_core::{hd::DerivationPath, id::NodeId, keys::PublicKeyPackage};
use quorate_node_cli::output::printable;
use quorate_policy::{
    chain::{Chain, implementation},
    child_range::ChildRange,
    document::{
        Document,
        change_bound::{CHANGE_BOUNDS, max_change_index_of},
        children::children_of,
    },
};

use crate::{Error, ErrorKind, Reporter, records, wallet::MAX_DEPOSITS};

/// The number of deposit addresses that `--wallet` takes from a range that is too large for one run.
const DEFAULT_DEPOSITS: u32 = 1_000;

/// The values that determine a wallet's addresses.
#[derive(Clone, Debug)]
pub struct WalletLocation {
    /// The key's name or id, unless the source has only one key.
    pub key: Option<String>,
    /// The wallet's chain.
    pub chain: Chain,
    /// The path of its main address.
    pub path: DerivationPath,
    /// The deposit addresses of this run.
    pub children: Option<ChildRange>,
    /// The highest `max_change_index` that these addresses ever had.
    pub(crate) max_change_index: Option<u32>,
    /// The nodes that attest the policy from which these values come; `None` for flags.
    attesters: Option<BTreeSet<NodeId>>,
}

/// Selects a wallet in the governance records.
#[derive(Debug)]
pub struct WalletQuery<'a> {
    /// The wallet's name in the policy.
    pub name: &'a str,
    /// The part of its deposit addresses to recover.
    pub children: Option<ChildRange>,
    /// A change bound that applies if the records have no higher one.
    pub max_change_index: Option<u32>,
    /// Whether the caller will check an address, which shows which of several keys is genuine.
    pub has_expected_address: bool,
}

impl WalletLocation {
    /// Takes the values as the user states them.
    #[must_use]
    pub const fn new(
        key: Option<String>,
        chain: Chain,
        path: DerivationPath,
        children: Option<ChildRange>,
        max_change_index: Option<u32>,
    ) -> Self {
        Self { key, chain, path, children, max_change_index, attesters: None }
    }

    /// Finds a wallet in the governance records beside backups.
    ///
    /// # Errors
    /// No attested policy has the wallet, or the policies contradict each other or the query.
    pub fn from_records(
        reporter: &dyn Reporter,
        backups: &[PathBuf],
        query: WalletQuery<'_>,
    ) -> Result<Self, Error> {
        let name = query.name;
        let policies = records::attested_policies(reporter, backups)?;
        let naming_policy =
            policies.iter().find(|policy| Self::in_policy(&policy.document, name).is_some());
        let attesters = naming_policy.map(|policy| policy.attesters.clone()).unwrap_or_default();
        let versions = Vec::from_iter(policies.into_iter().map(|policy| policy.document));

        let (mut wallet, warnings) = Self::newest(&versions, name)?;
        if !query.has_expected_address {
            wallet.check_only_key(&versions, name)?;
        }
        wallet.max_change_index = wallet.max_change_index.max(query.max_change_index);
        wallet.attesters = Some(attesters);

        reporter.note(&format!("wallet {name} is {wallet}"));
        for warning in &warnings {
            reporter.warn(warning);
        }
        if let Some(warning) = wallet.unbounded_change(&versions, name) {
            reporter.warn(&warning);
        }
        wallet.select_children(reporter, query.children)
    }

    /// Refuses a wallet that had another key. Anybody can add backups of their own key with a later
    /// policy version, and the files cannot show which of the two keys is the real one.
    fn check_only_key(&self, versions: &[Document], name: &str) -> Result<(), Error> {
        let mut locations = versions.iter().filter_map(|policy| Self::in_policy(policy, name));
        let Some(other) = locations.find(|location| location.key != self.key) else {
            return Ok(());
        };

        let message = format!("the records give wallet {name} two keys, and one may be forged");
        Err(Error::new(ErrorKind::Conflict, message).hint(format_args!(
            "pass --expect-address with its address, or replace --wallet by `{self}` or `{other}`"
        )))
    }

    /// Refuses values from a policy that no member of the recovered key attests.
    pub(crate) fn check_attesters(&self, package: &PublicKeyPackage) -> Result<(), Error> {
        let is_member = |node: &NodeId| package.index_of(node).is_some();
        if self.attesters.as_ref().is_none_or(|nodes| nodes.iter().any(is_member)) {
            return Ok(());
        }
        let message = "no node that holds this key attests the policy that names the wallet";
        Err(Error::new(ErrorKind::Forged, message)
            .hint("pass only the backups and records of the key's nodes, or use --key, --chain and --path"))
    }

    fn in_policy(policy: &Document, name: &str) -> Option<Self> {
        let wallet = policy.wallets().values().find(|wallet| wallet.id.as_str() == name)?;
        Some(Self {
            key: Some(hex::encode(wallet.key_id)),
            chain: wallet.chain,
            path: DerivationPath::new(wallet.path.as_slice()).ok()?,
            children: children_of(policy, &wallet.id).cloned(),
            max_change_index: None,
            attesters: None,
        })
    }

    /// Warns if nodes once allowed this wallet's change beyond the indices of this run.
    fn unbounded_change(&self, versions: &[Document], name: &str) -> Option<String> {
        let highest = *CHANGE_BOUNDS.end();
        let has_change = implementation(self.chain.family()).info().owns_child_keys;
        if !has_change || self.max_change_index == Some(highest) {
            return None;
        }

        let unbounded =
            versions.iter().find(|policy| self.change_bounds_in(policy).contains(&None))?;
        Some(format!(
            "WARNING: wallet {name} had no max_change_index in policy version {}; if coins are missing, run again with --max-change-index {highest}",
            unbounded.version()
        ))
    }

    /// Adds the highest change bound that these addresses ever had.
    fn with_change_bound(self, versions: &[Document]) -> Self {
        let bounds = versions.iter().flat_map(|policy| self.change_bounds_in(policy));
        let max_change_index = bounds.flatten().max();
        Self { max_change_index, ..self }
    }

    /// Returns the change bound of each wallet with this key, chain and path, whatever its name.
    fn change_bounds_in(&self, policy: &Document) -> Vec<Option<u32>> {
        let same = policy.wallets().values().filter(|wallet| {
            wallet.chain == self.chain
                && wallet.path == self.path.indices()
                && self.key == Some(hex::encode(wallet.key_id))
        });
        same.map(|wallet| max_change_index_of(policy, &wallet.id)).collect()
    }

    /// Finds a wallet in policy versions that are sorted from the newest to the oldest. Also
    /// returns a warning for its removal, and for each earlier set of addresses.
    fn newest(versions: &[Document], name: &str) -> Result<(Self, Vec<String>), Error> {
        let mut found = versions
            .iter()
            .filter_map(|policy| Some((policy.version(), Self::in_policy(policy, name)?)));
        let (version, newest) = found.next().ok_or_else(|| unknown_wallet(versions, name))?;
        let newest = newest.with_change_bound(versions);

        let mut warnings = Vec::new();
        if let Some(last) = versions.first().map(Document::version)
            && last > version
        {
            warnings.push(format!("WARNING: policy version {last} no longer has wallet {name}; using version {version}"));
        }

        let mut reported = vec![newest.clone()];
        for (other_version, other) in found {
            if reported.iter().any(|location| location.covers(&other)) {
                continue;
            }
            let other = other.with_change_bound(versions);
            if other_version == version {
                let message = format!(
                    "the nodes attest two policies of version {version}, in which wallet {name} differs"
                );
                return Err(Error::new(ErrorKind::Conflict, message)
                    .hint(format_args!("replace --wallet by `{newest}`, then by `{other}`")));
            }
            warnings.push(format!(
                "WARNING: wallet {name} had other addresses in policy version {other_version}; to recover those, replace --wallet by `{other}`"
            ));
            reported.push(other);
        }
        Ok((newest, warnings))
    }

    /// Returns whether every address of `other` is also one of these.
    fn covers(&self, other: &Self) -> bool {
        self.key == other.key
            && self.chain == other.chain
            && self.path == other.path
            && other.children.as_ref().is_none_or(|range| self.has_children(range))
    }

    fn has_children(&self, range: &ChildRange) -> bool {
        self.children.as_ref().is_some_and(|own| own.includes(range))
    }

    /// Narrows the wallet's deposit addresses to those of this run.
    fn select_children(
        self,
        reporter: &dyn Reporter,
        wanted: Option<ChildRange>,
    ) -> Result<Self, Error> {
        let children = match (wanted, &self.children) {
            (Some(wanted), _) if self.has_children(&wanted) => Some(wanted),
            (Some(wanted), _) => {
                let message = format!("{wanted} is not within the wallet's deposit addresses");
                return Err(Error::new(ErrorKind::Usage, message).hint(format_args!(
                    "the wallet is `{self}`; for other addresses, replace --wallet by these flags"
                )));
            }
            (None, Some(all)) if is_too_large(all) => {
                let start = all.take(DEFAULT_DEPOSITS);
                reporter.warn(&format!(
                    "WARNING: of the deposit addresses {all}, this run has only {start}; if you handed out others, pass them as --children"
                ));
                Some(start)
            }
            (None, all) => all.clone(),
        };
        Ok(Self { children, ..self })
    }

    /// Refuses deposit addresses that a descriptor cannot express, and more than one run derives.
    ///
    /// # Errors
    /// The range is of either kind.
    pub fn check_children(&self) -> Result<(), Error> {
        let Some(range) = &self.children else { return Ok(()) };
        if matches!(self.chain, Chain::Bitcoin(_)) && !range.suffix().is_empty() {
            let message =
                format!("{range} does not vary in its last step, as a Bitcoin range must");
            return Err(
                Error::new(ErrorKind::Usage, message).hint("pass the wallet's own `children`")
            );
        }
        if !is_too_large(range) {
            return Ok(());
        }

        let start = range.take(MAX_DEPOSITS);
        Err(Error::new(
            ErrorKind::Usage,
            format_args!("{range} has more than {MAX_DEPOSITS} addresses"),
        )
        .hint(format_args!("pass the addresses in use, such as {start}; run again for more")))
    }
}

fn is_too_large(range: &ChildRange) -> bool {
    let (first, last) = range.indices().into_inner();
    last.saturating_sub(first) >= MAX_DEPOSITS
}

fn unknown_wallet(versions: &[Document], name: &str) -> Error {
    let mut names = Vec::from_iter(versions.iter().flat_map(|policy| policy.wallets().keys()));
    names.sort_unstable();
    names.dedup();
    let names = Vec::from_iter(names.iter().map(|id| id.as_str())).join(", ");

    let message = format!("the records have no wallet {}, only: [{names}]", printable(name));
    Error::invalid(message)
        .hint("pass one of these, add a newer .records file, or use --key, --chain and --path")
}

/// Prints the flags that select these addresses.
impl fmt::Display for WalletLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(key) = &self.key {
            write!(f, "--key {key} ")?;
        }
        write!(f, "--chain {} --path {}", self.chain, self.path)?;
        if let Some(index) = self.max_change_index {
            write!(f, " --max-change-index {index}")?;
        }
        self.children.iter().try_for_each(|children| write!(f, " --children {children}"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::{
        id::{PartyIndex, Purpose},
        identity::IdentityKey,
        local::Committee,
    };

    use super::*;
    use crate::Silent;

    /// Returns a policy with one wallet, whose table ends with `lines`.
    fn policy(version: u64, wallet: &str, lines: &str) -> Document {
        policy_with_key(version, wallet, lines, [7; 32])
    }

    fn policy_with_key(version: u64, wallet: &str, lines: &str, key_id: [u8; 32]) -> Document {
        let text = policy_text(version, wallet, lines, key_id);
        Document::parse(text.as_bytes()).expect("a valid policy")
    }

    fn policy_text(version: u64, wallet: &str, lines: &str, key_id: [u8; 32]) -> String {
        let [alice, bob, backend] = [1, 2, 3].map(|seed| {
            hex::encode(ed25519_dalek::SigningKey::from_bytes(&[seed; 32]).verifying_key())
        });
        let prev_hash = "11".repeat(32);
        let key_id = hex::encode(key_id);
        format!(
            r#"
            schema = 3
            policy_id = "treasury"
            version = {version}
            prev_hash = "{prev_hash}"
            cluster_id = "c-1"
            not_before = "1970-01-01T00:00:00Z"
            ledger = {{ nodes = [1, 2, 3] }}
            machine = [{{ id = "backend", key = "{backend}" }}]
            person = [
              {{ id = "alice", groups = ["treasury"], credential = [{{ id = "key", kind = "ed25519", key = "{alice}" }}] }},
              {{ id = "bob", groups = ["treasury"], credential = [{{ id = "key", kind = "ed25519", key = "{bob}" }}] }},
            ]

            [governance]
            tighten = {{ quorum = [{{ group = "treasury", min = 1 }}] }}
            loosen = {{ quorum = [{{ group = "treasury", min = 2 }}], delay = "24h" }}
            freeze = {{ any_of = ["treasury"] }}
            unfreeze = {{ quorum = [{{ group = "treasury", min = 2 }}], delay = "0s" }}

            [[wallet]]
            id = "{wallet}"
            key_id = "{key_id}"
            chain = "solana:localnet"
            kinds = ["transfer"]
            max_fee = "1000000"
            {lines}
            "#
        )
    }

    #[test]
    fn the_newest_version_counts_and_earlier_addresses_are_reported_once() {
        let versions = [
            policy(7, "other", ""),
            policy(6, "hot", "children = \"m/0/*\""),
            policy(5, "hot", "children = \"m/0/0-9\""),
            policy(4, "hot", ""),
            policy(3, "hot", "path = \"m/5\""),
            policy(2, "hot", "path = \"m/5\""),
        ];
        let (found, warnings) = WalletLocation::newest(&versions, "hot").expect("the wallet");
        assert!(
            found.to_string().ends_with("07 --chain solana:localnet --path m --children m/0/*")
        );

        let [removed, moved] = warnings.as_slice() else { panic!("{warnings:?}") };
        assert!(removed.contains("version 7 no longer has"), "{removed}");
        assert!(moved.contains("version 3") && moved.ends_with("--path m/5`"), "{moved}");
    }

    #[test]
    fn the_highest_change_bound_counts_even_under_an_earlier_name() {
        let bitcoin = |version, name, lines: &str| {
            let text = format!(
                "{}\n[[wallet]]\nid = '{name}'\nkey_id = '{}'\nchain = 'bitcoin:mainnet'\n\
                 kinds = ['transfer']\nmax_fee = '9000'\n{lines}\n",
                policy_text(version, "hot", "", [7; 32]),
                "08".repeat(32)
            );
            Document::parse(text.as_bytes()).expect("a valid policy")
        };
        let versions = [
            bitcoin(6, "btc", ""),
            bitcoin(5, "btc", "max_change_index = 99"),
            bitcoin(4, "old", "max_change_index = 70000"),
            bitcoin(3, "btc", "max_change_index = 80000\npath = 'm/5'"),
        ];

        let (found, warnings) = WalletLocation::newest(&versions, "btc").expect("the wallet");
        assert_eq!(found.max_change_index, Some(70_000));
        assert!(
            found.unbounded_change(&versions, "btc").is_some_and(|it| it.contains("version 6"))
        );
        assert_eq!(found.unbounded_change(&versions[1..], "btc"), None);
        assert!(warnings[0].ends_with("--path m/5 --max-change-index 80000`"), "{warnings:?}");

        let renamed = [bitcoin(3, "btc", "max_change_index = 99"), bitcoin(2, "old", "")];
        let warning = found.unbounded_change(&renamed, "btc");
        assert!(warning.is_some_and(|it| it.contains("version 2")));
    }

    #[test]
    fn a_policy_counts_only_if_a_member_of_the_key_attests_it() {
        let rng = &mut rand_core::UnwrapErr(getrandom::SysRng);
        let committee = Committee::generate(Purpose::Ed25519, 2, 3, rng).expect("a key");
        let package = committee.share(1).expect("a share").public();
        let member = package.node(PartyIndex::new(1).expect("an index")).expect("a member");
        let outsider = IdentityKey::generate(rng).public().node_id();

        let mut wallet = WalletLocation::in_policy(&policy(2, "hot", ""), "hot").expect("it");
        wallet.attesters = Some([outsider].into());
        assert_eq!(wallet.check_attesters(package).expect_err("forged").kind, ErrorKind::Forged);
        wallet.attesters = Some([outsider, member].into());
        assert!(wallet.check_attesters(package).is_ok());
    }

    #[test]
    fn a_later_version_with_another_key_is_not_taken_on_trust() {
        let check = |key_id| {
            let versions = [policy_with_key(9, "hot", "", key_id), policy(2, "hot", "")];
            let (wallet, _) = WalletLocation::newest(&versions, "hot").expect("the wallet");
            wallet.check_only_key(&versions, "hot").map_err(|error| error.kind)
        };
        assert_eq!(check([8; 32]), Err(ErrorKind::Conflict));
        assert_eq!(check([7; 32]), Ok(()));
    }

    #[test]
    fn two_policies_of_one_version_must_agree_on_the_wallet() {
        let versions = [policy(2, "hot", ""), policy(2, "hot", "path = \"m/5\"")];
        let error = WalletLocation::newest(&versions, "hot").expect_err("they differ");
        assert_eq!(error.kind, ErrorKind::Conflict);
    }

    #[test]
    fn a_run_takes_the_start_of_a_large_range_or_the_part_that_is_asked_for() {
        let wallet = WalletLocation::in_policy(&policy(2, "hot", "children = \"m/0/*\""), "hot");
        let select = |wanted: Option<&str>| {
            let wanted = wanted.map(|it| ChildRange::parse(it).expect("a range"));
            let wallet = wallet.clone().expect("the wallet");
            let selected = wallet.select_children(&Silent, wanted);
            selected.ok()?.children.map(|it| it.to_string())
        };
        assert_eq!(select(None).as_deref(), Some("m/0/0-999"));
        assert_eq!(select(Some("m/0/5000-5999")).as_deref(), Some("m/0/5000-5999"));
        assert_eq!(select(Some("m/1/0-99")), None);
    }
}
