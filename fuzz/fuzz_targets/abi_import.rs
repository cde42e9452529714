//! ABIs and ERC-7730 descriptors for `quorate policy import-abi`. The output is printable TOML with
//! only the reported rules, each for the chosen wallet and contract.
//!
//! A zero byte separates the file from `base.json`, which it may include.
#![no_main]
#![expect(dead_code, unused_imports, reason = "the target uses a part of the included modules")]

#[path = "../../crates/cli/src"]
mod cli {
    pub mod bounded;
    pub mod fail;
}

// The inline modules and types replace those that need the rest of the CLI. None reads the file.
#[path = "../../crates/cli/src/args"]
mod args {
    pub mod import_abi;

    pub mod change {
        pub struct ChangeArgs {
            pub draft: Option<std::path::PathBuf>,
            pub previous: Option<std::path::PathBuf>,
            pub signer: (),
        }
    }
    mod defence {
        use quorate_policy::chain::{Address, Misspelt};

        pub fn address(text: &str) -> Result<Address, Misspelt<Address>> {
            Address::read(text)
        }
    }
    pub mod signer {
        pub type SignerArgs = ();
    }
}
mod context {
    pub type Context = ();
}
mod output {
    use serde_json::Value;

    pub struct Reply(pub Value);

    impl Reply {
        pub fn new(_: String, json: Value) -> Self {
            Self(json)
        }

        pub fn field(mut self, name: &str, value: Value) -> Self {
            self.0[name] = value;
            self
        }
    }
}
#[path = "../../crates/cli/src/verbs/policy/change"]
mod verbs {
    mod editor;
    mod grants;
    mod import_abi;

    use quorate_policy::document::{Document, Wallet};
    use quorate_policy::id::WalletId;

    use crate::args::{change::ChangeArgs, import_abi::ImportAbiArgs};
    use crate::{fail::Fail, output::Reply};

    const POLICY: &str = include_str!("../seeds/tables-policy.toml");

    struct Draft {
        document: Document,
    }

    impl Draft {
        async fn open(_: &(), _: &ChangeArgs) -> Result<Self, Fail> {
            Ok(Self { document: Document::parse(POLICY.as_bytes()).expect("a policy") })
        }

        fn wallet(&self, id: &WalletId) -> Result<&Wallet, Fail> {
            Ok(&self.document.wallets()[id])
        }

        fn edit(
            &self,
            edit: impl FnOnce(&mut editor::Editor<'_>) -> Result<(), Fail>,
        ) -> Result<Self, Fail> {
            let text = editor::apply(POLICY, Box::new(edit)).expect("an editable policy");
            Ok(Self { document: Document::parse(text.as_bytes()).map_err(Fail::invalid)? })
        }

        async fn finish(
            &self,
            _: &(),
            _: &ChangeArgs,
            edited: Self,
            _: Vec<String>,
        ) -> Result<Reply, Fail> {
            Ok(Reply(serde_json::json!({"rule_count": edited.document.rules().len()})))
        }
    }

    fn listed<T: std::fmt::Display>(names: impl IntoIterator<Item = T>) -> String {
        Vec::from_iter(names.into_iter().map(|it| it.to_string())).join(", ")
    }

    pub fn import(args: &ImportAbiArgs) -> Result<Reply, Fail> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(import_abi::run(&(), args))
    }
}

use libfuzzer_sys::fuzz_target;
use quorate_policy::chain::{Address, Chain};
use serde_json::Value;

use self::cli::{bounded, fail};
use self::{args::import_abi::ImportAbiArgs, output::Reply};

const CONTRACT: &str = "0x1111111111111111111111111111111111111111";

fuzz_target!(|bytes: &[u8]| {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (name, bytes) in ["abi.json", "base.json"].iter().zip(bytes.splitn(2, |byte| *byte == 0)) {
        if includes_other_folder(bytes) {
            return;
        }
        std::fs::write(folder.path().join(name), bytes).expect("a file");
    }
    let args = ImportAbiArgs {
        file: folder.path().join("abi.json"),
        wallet: "eth".parse().expect("an id"),
        contract: Some(Address::parse(CONTRACT).expect("an address")),
        functions: Vec::new(),
        token: None,
        list: None,
        initiators: Vec::new(),
        chain: Some(Chain::Ethereum(1)),
        draft: None,
        previous: None,
        widen_existing_rules: false,
    };
    let printed = match verbs::import(&args) {
        Ok(Reply(printed)) => printed,
        Err(fail) => return assert!(!fail.message.contains(char::is_control), "{fail:?}"),
    };
    check_rules(&printed);
    let functions = vec![printed["rules"][0]["selector"].as_str().expect("a rule").to_owned()];
    let args = ImportAbiArgs { functions, draft: Some(folder.path().join("draft.toml")), ..args };
    if let Ok(Reply(drafted)) = verbs::import(&args) {
        assert_eq!(drafted["rule_count"], 1);
    }
});

/// A run must not depend on files that the input does not supply.
fn includes_other_folder(bytes: &[u8]) -> bool {
    let text = quorate_client::input::text(bytes).unwrap_or_default();
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    json["includes"].as_str().is_some_and(|name| name.contains('/'))
}

fn check_rules(printed: &Value) {
    let text = printed["toml"].as_str().expect("a text");
    assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n')), "{text:?}");
    let document: toml_edit::DocumentMut = text.parse().expect("TOML");
    let rules = document["rule"].as_array_of_tables().expect("rules");
    let reported = printed["rules"].as_array().expect("rules");
    assert_eq!((document.len(), rules.len()), (1, reported.len()));
    for (rule, reported) in rules.iter().zip(reported) {
        assert!(rule.iter().all(|(key, _)| ["id", "effect", "match", "transfers"].contains(&key)));
        let scope = ["wallet", "contract", "function"].map(|key| rule["match"][key].as_str());
        assert_eq!(scope, [Some("eth"), Some(CONTRACT), reported["function"].as_str()]);
    }
}
