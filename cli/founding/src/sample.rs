//! Generated policy documents: the first policy of a new cluster, and the demo's.

use quorate_policy::{
    chain::{Chain, implementation},
    cluster::ClusterFile,
    credential::CredentialKey,
    document::CURRENT_SCHEMA,
    time,
};

/// The group that all sample approvers belong to.
pub const GROUP: &str = "treasury";
/// ID of each sample approver's credential.
pub const CREDENTIAL: &str = "key";
/// ID of the machine that initiates payments.
pub const INITIATOR: &str = "backend";
/// The delay before a loosening takes effect, in a first policy.
pub const LOOSEN_DELAY: &str = "24h";

/// Transaction kind for nonce, stake and token accounts that only the wallet controls.
const OWN_ACCOUNT: &str = "own_account";

/// An approver in a sample policy.
#[derive(Clone, Debug)]
pub struct SamplePerson {
    /// The person's id.
    pub id: String,
    /// The credentials, with their ids.
    pub credentials: Vec<(String, CredentialKey)>,
}

/// A wallet in a sample policy, with its rules.
#[derive(Clone, Debug)]
pub struct SampleWallet {
    /// Wallet ID.
    pub id: String,
    /// ID of the wallet's key.
    pub key_id: [u8; 32],
    /// Derivation path, such as `m/0/0`.
    pub path: String,
    /// Chain name.
    pub chain: String,
    /// Allowed transaction kinds. `own_account` gets its own rule, because the wallet's own
    /// accounts are not on the allow-list.
    pub kinds: Vec<&'static str>,
    /// Maximum fee per transaction.
    pub max_fee: u64,
    /// Allow-listed destinations, as label and address.
    pub addresses: Vec<(String, String)>,
    /// Assets and their limits.
    pub assets: Vec<SampleAsset>,
    /// Delay for large payments, for example `3s`.
    pub lock: String,
    /// Window of the rolling limits, for example `24h`.
    pub window: String,
}

/// An asset of a sample wallet, in base units.
#[derive(Clone, Debug)]
pub struct SampleAsset {
    /// Asset name in the policy.
    pub name: String,
    /// Limit per window, including fees.
    pub daily: u64,
    /// Payments above this amount need two approvals and the wallet's delay.
    pub large: u64,
}

impl SampleWallet {
    /// Returns a wallet on a local Solana cluster that may spend `daily` lamports in 24 hours, and
    /// up to `large` per payment without approval.
    #[must_use]
    pub fn solana(
        id: &str,
        key_id: [u8; 32],
        (label, address): (&str, [u8; 32]),
        (daily, large): (u64, u64),
        delay: &str,
    ) -> Self {
        Self {
            id: id.to_owned(),
            key_id,
            path: "m".to_owned(),
            chain: "solana:localnet".to_owned(),
            kinds: vec!["transfer"],
            max_fee: 1_000_000,
            addresses: vec![(label.to_owned(), bs58::encode(address).into_string())],
            assets: vec![SampleAsset { name: "native".to_owned(), daily, large }],
            lock: delay.to_owned(),
            window: "24h".to_owned(),
        }
    }
}

/// Parameters of a sample policy.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Cluster ID.
    pub cluster: String,
    /// Time from which the policy is valid, in Unix milliseconds.
    pub not_before_ms: u64,
    /// Delay for loosening the policy, for example `24h`.
    pub loosen_delay: String,
    /// Delay for lifting a freeze.
    pub unfreeze_delay: String,
    /// Number of governors needed to loosen the policy or lift a freeze.
    pub quorum: u16,
    /// Number of governors needed to export a key; 0 disables export.
    pub exports: u16,
    /// Quota holders: the nodes that enforce rolling limits.
    pub quota_holders: Vec<u16>,
    /// Approvers and governors.
    pub people: Vec<SamplePerson>,
    /// The initiator's public key.
    pub initiator: [u8; 32],
    /// Wallets; empty in a new cluster.
    pub wallets: Vec<SampleWallet>,
}

impl Sample {
    /// Returns the first policy of a cluster: its governors, and no wallet. The initiator's key
    /// matters only for [`Self::render`].
    pub(crate) fn of_cluster(cluster: &ClusterFile, not_before_ms: u64) -> Self {
        let mut people: Vec<SamplePerson> = Vec::new();
        for governor in &cluster.genesis.governors {
            let id = governor.person.to_string();
            let credential = (governor.credential.to_string(), governor.key.clone());
            match people.iter_mut().find(|person| person.id == id) {
                Some(person) => person.credentials.push(credential),
                None => people.push(SamplePerson { id, credentials: vec![credential] }),
            }
        }

        Self {
            cluster: cluster.cluster_id.to_string(),
            not_before_ms,
            loosen_delay: LOOSEN_DELAY.to_owned(),
            unfreeze_delay: "0s".to_owned(),
            quorum: u16::try_from(cluster.genesis.min).unwrap_or(u16::MAX),
            exports: 0,
            quota_holders: cluster.nodes.iter().map(|node| node.index).collect(),
            people,
            initiator: [0; 32],
            wallets: Vec::new(),
        }
    }

    /// Renders the policy of a trial cluster, whose secrets are all on one machine, as TOML.
    #[must_use]
    pub fn render(&self) -> String {
        let machines = [(INITIATOR.to_owned(), self.initiator)];
        let mut text = self.render_with_machines(&machines);
        if self.wallets.is_empty() {
            text.push_str(TEMPLATE);
        }
        text
    }

    /// Renders the policy with these machines by id and public key.
    pub(crate) fn render_with_machines(&self, machines: &[(String, [u8; 32])]) -> String {
        self.settings() + &self.entries(machines)
    }

    /// Renders the start of the policy.
    fn settings(&self) -> String {
        let Self { cluster, loosen_delay, unfreeze_delay, quota_holders, .. } = self;
        let not_before = time::format_utc(self.not_before_ms);
        let quorum_of = |min: u16| format!(r#"quorum = [{{ group = "{GROUP}", min = {min} }}]"#);
        let any_one = quorum_of(1);
        let quorum = quorum_of(self.quorum);
        let export_line = match self.exports {
            0 => String::new(),
            min => format!("export = {{ {} }}\n", quorum_of(min)),
        };

        format!(
            r#"# Signing policy. Requests that no rule allows are denied.
schema = {CURRENT_SCHEMA}
policy_id = "{GROUP}"
version = 1
cluster_id = "{cluster}"
not_before = "{not_before}"

[governance]
tighten = {{ {any_one} }}
loosen = {{ {quorum}, delay = "{loosen_delay}" }}
{export_line}freeze = {{ any_of = ["{GROUP}"] }}
unfreeze = {{ {quorum}, delay = "{unfreeze_delay}" }}

# Nodes that track rolling spending limits. Update this list when you replace a node.
[ledger]
nodes = {quota_holders:?}
"#
        )
    }

    /// Renders the people, these machines and the wallets.
    fn entries(&self, machines: &[(String, [u8; 32])]) -> String {
        let mut text = String::new();
        for SamplePerson { id, credentials } in &self.people {
            text += &format!("\n[[person]]\nid = \"{id}\"\ngroups = [\"{GROUP}\"]\n");
            for (id, key) in credentials {
                let key_lines = key.toml_pairs().join("\n");
                text += &format!("[[person.credential]]\nid = \"{id}\"\n{key_lines}\n");
            }
        }
        for (id, key) in machines {
            text += &format!("\n[[machine]]\nid = \"{id}\"\nkey = \"{}\"\n", hex::encode(key));
        }
        for wallet in &self.wallets {
            text += &wallet.tables(self.not_before_ms);
            text += &wallet.rules();
        }
        text
    }
}

/// Drafts the first policy of a founded cluster: its governors, these machines, and no wallet. The
/// text depends only on the arguments, so a repeated command drafts the same bytes.
#[must_use]
pub fn first_policy(cluster: &ClusterFile, machines: &[(String, [u8; 32])]) -> String {
    let mut sample = Sample::of_cluster(cluster, 0);
    sample.people.sort_by(|one, other| one.id.cmp(&other.id));
    sample.render_with_machines(machines)
}

fn quoted_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(names.map(|name| format!("\"{name}\""))).join(", ")
}

impl SampleWallet {
    fn payment_kinds(&self) -> String {
        quoted_list(self.kinds.iter().copied().filter(|kind| *kind != OWN_ACCOUNT))
    }

    /// Renders the wallet and its allow-listed addresses.
    fn tables(&self, added_ms: u64) -> String {
        let Self { id, path, chain, max_fee, .. } = self;
        let key_id = hex::encode(self.key_id);
        let kinds = self.payment_kinds();
        let mut text = format!(
            "\n[[wallet]]\nid = \"{id}\"\nkey_id = \"{key_id}\"\npath = \"{path}\"\n\
             chain = \"{chain}\"\nkinds = [{kinds}]\nmax_fee = \"{max_fee}\"\n"
        );
        if Chain::parse(chain)
            .is_ok_and(|chain| implementation(chain.family()).info().has_replacements)
        {
            text += &format!("max_replacement_fee = \"{max_fee}\"\n");
        }

        let assets = quoted_list(self.assets.iter().map(|asset| asset.name.as_str()));
        let added = time::format_utc(added_ms);
        for (label, address) in &self.addresses {
            text += &format!(
                "\n[[address]]\nlabel = \"{label}\"\nchain = \"{chain}\"\nto = \"{address}\"\n\
                 assets = [{assets}]\nadded = \"{added}\"\nusable_after = \"{added}\"\n"
            );
        }
        text
    }

    /// Renders the rules for all payouts, for the wallet's own accounts, and for large payouts.
    fn rules(&self) -> String {
        let Self { id, lock, window, .. } = self;
        let rule = |name: &str, matches: &str| {
            format!(
                "\n[[rule]]\nid = \"{id}-{name}\"\neffect = \"allow\"\n\
                 match = {{ wallet = \"{id}\", {matches} }}\n"
            )
        };
        let limit = |SampleAsset { name, daily, .. }: &SampleAsset| {
            format!(
                r#"{{ scope = "wallet", window = "{window}", asset = "{name}", max = "{daily}" }}"#
            )
        };
        let kinds = self.payment_kinds();
        let payouts = format!(r#"kind = [{kinds}], to = "allowlist", initiator = ["{INITIATOR}"]"#);

        let mut text = rule("payouts", &payouts);
        let limits: String =
            self.assets.iter().map(|asset| format!("  {},\n", limit(asset))).collect();
        text += &format!("limits = [\n{limits}]\n");

        if self.kinds.contains(&OWN_ACCOUNT) {
            text +=
                &rule("own", &format!(r#"kind = "{OWN_ACCOUNT}", initiator = ["{INITIATOR}"]"#));
            let native = self.assets.iter().filter(|asset| asset.name == "native");
            text += &format!("limits = [{}]\n", Vec::from_iter(native.map(limit)).join(", "));
        }

        for (number, SampleAsset { name, large, .. }) in (1_u32..).zip(&self.assets) {
            let matches = format!(r#"{payouts}, asset = "{name}", amount_over = "{large}""#);
            text += &rule(&format!("large-{number}"), &matches);
            text += &format!(
                "require = [{{ group = \"{GROUP}\", min = 2, exclude = \"initiator\" }}]\n\
                 delay = \"{lock}\"\nexpires = \"24h\"\n"
            );
        }
        text
    }
}

/// Commented-out wallet, address and rules for a new cluster's policy, to be filled in.
pub const TEMPLATE: &str = r#"
# After `quorate key create hot`, define a wallet for the key, its allowed recipients and its rules:
#
# [[wallet]]
# id = "hot"
# key_id = "..."                      # 64 hexadecimal digits, printed by `quorate key create`
# # path = "m/0/0"                    # optional child key, see `quorate key address`; default: the key itself
# chain = "solana:devnet"             # or "ethereum:1", "bitcoin:mainnet"
# kinds = ["transfer"]                # includes stake and own_account
# max_fee = "1000000"                 # lamports
#
# [[address]]
# label = "exchange"
# chain = "solana:devnet"
# to = "..."                          # base58
# assets = ["native"]
# added = "2026-11-20T00:00:00Z"
# usable_after = "2026-11-22T00:00:00Z"
#
# [[rule]]
# id = "payouts"
# effect = "allow"
# match = { wallet = "hot", kind = ["transfer"], to = "allowlist", initiator = ["backend"] }
# limits = [{ scope = "wallet", window = "24h", asset = "native", max = "50000000000" }]
#
# [[rule]]
# id = "large"
# effect = "allow"
# match = { wallet = "hot", kind = ["transfer"], to = "allowlist", initiator = ["backend"], asset = "native", amount_over = "5000000000" }
# require = [{ group = "treasury", min = 2, exclude = "initiator" }]
# delay = "30m"
# expires = "24h"
"#;

#[cfg(test)]
mod tests {
    use quorate_policy::{
        document::Document,
        lint::{Level, Nodes, lint},
    };

    use super::*;

    fn sample(wallets: Vec<SampleWallet>) -> Sample {
        let people = ["alice", "bob", "carol"]
            .into_iter()
            .map(|id| SamplePerson {
                id: id.to_owned(),
                credentials: vec![(CREDENTIAL.to_owned(), key())],
            })
            .collect();
        Sample {
            cluster: "c-01".to_owned(),
            not_before_ms: 1_700_000_000_000,
            loosen_delay: "24h".to_owned(),
            unfreeze_delay: "0s".to_owned(),
            exports: 0,
            quota_holders: vec![1, 2, 3],
            quorum: 2,
            people,
            initiator: quorate_node_cli::seed::generate_key()
                .expect("randomness")
                .verifying_key()
                .to_bytes(),
            wallets,
        }
    }

    fn key() -> CredentialKey {
        let key = quorate_node_cli::seed::generate_key().expect("randomness");
        CredentialKey::Ed25519(key.verifying_key().to_bytes())
    }

    #[test]
    fn generated_policies_parse() {
        Document::parse(sample(vec![]).render().as_bytes()).expect("the document of a new cluster");
        let mut wallet = SampleWallet::solana("hot", [7; 32], ("exchange", [9; 32]), (10, 5), "3s");
        let text = sample(vec![wallet.clone()]).render();
        Document::parse(text.as_bytes()).expect("a document with a wallet");
        let mut patient = wallet.clone();
        patient.kinds.push("own_account");
        let text = sample(vec![patient]).render();
        Document::parse(text.as_bytes()).expect("a document with a wallet that has nonce accounts");
        wallet.chain = "ethereum:31337".to_owned();
        wallet.path = "m/0/0".to_owned();
        wallet.kinds = vec!["transfer", "erc20_transfer"];
        wallet.addresses[0].1 = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed".to_owned();
        wallet.assets.push(SampleAsset {
            name: "erc20:0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed".to_owned(),
            daily: 10,
            large: 5,
        });
        let text = sample(vec![wallet]).render();
        Document::parse(text.as_bytes()).expect("a document with a wallet");
    }

    #[test]
    fn a_trial_has_strict_acknowledgements() {
        let document = Document::parse(sample(vec![]).render().as_bytes()).expect("a document");
        assert!(document.has_strict_transfers());
    }

    #[test]
    fn generated_policies_have_the_newest_schema() {
        let text = sample(vec![]).render();
        assert!(text.contains("\nschema = 5\n"), "{text}");

        let newer = text.replace("schema = 5", "schema = 6");
        assert!(Document::parse(newer.as_bytes()).is_err(), "write the newest schema");
    }

    #[test]
    fn the_filled_in_template_parses_without_warnings() {
        let commented: String = TEMPLATE
            .lines()
            .filter_map(|line| line.strip_prefix("# "))
            .filter(|line| !line.starts_with("After "))
            .map(|line| format!("{line}\n"))
            .collect();
        let address = bs58::encode([9; 32]).into_string();
        let filled = commented
            .replacen("\"...\"", &format!("\"{}\"", hex::encode([7; 32])), 1)
            .replacen("\"...\"", &format!("\"{address}\""), 1);
        let text = format!("{}\n{filled}", sample(vec![]).render());
        let document = Document::parse(text.as_bytes()).expect("the template, filled in");
        let nodes = Nodes { threshold: 2, parties: 3 };
        let found = lint(&document, Some(nodes));
        assert_eq!(
            found.len(),
            1,
            "expected one note about the effective limit and no warning: {found:?}"
        );
        assert_eq!(found[0].lint.level(), Level::Note);
    }
}
