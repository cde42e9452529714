//! The table `[explorers]`: for each chain, the address of a transaction's page in a block explorer.

use std::collections::BTreeMap;

use quorate_host::settings::{Tables, value::Text};
use quorate_policy::chain::Chain;

use super::Config;

const TABLE: &str = "explorers";
/// The part of a template that the transaction hash replaces.
const PLACEHOLDER: &str = "{hash}";
/// The longest template, in bytes.
const MAX_TEMPLATE: usize = 512;

/// Reads the URL templates by chain name.
pub(super) fn read(tables: &mut Tables<'_>) -> BTreeMap<String, String> {
    let mut templates = BTreeMap::new();
    for key in tables.keys(TABLE) {
        let Some(Text(template)) = tables.read_key(TABLE, key) else {
            continue;
        };
        match Chain::parse(key) {
            Ok(chain) if is_template(&template) => {
                templates.insert(chain.to_string(), template);
            }
            Ok(_) => {
                let message = format!(
                    "the explorer of {key} must be an https:// or http:// URL of at most {MAX_TEMPLATE} bytes with {PLACEHOLDER} after its host, such as \"https://etherscan.io/tx/{PLACEHOLDER}\""
                );
                tables.complain(TABLE, key, message);
            }
            Err(_) => {
                let message = "each key of [explorers] must be a chain, such as \"ethereum:1\"";
                tables.complain(TABLE, key, message);
            }
        }
    }
    templates
}

fn is_template(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"'<>\\`|".contains(&byte);
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let has_parts = rest.and_then(|rest| rest.split_once('/')).is_some_and(|(host, path)| {
        !host.is_empty() && !host.contains(['{', '@']) && path.contains(PLACEHOLDER)
    });
    has_parts && text.len() <= MAX_TEMPLATE && text.bytes().all(is_plain)
}

impl Config {
    /// Returns the explorer page of a transaction, if its chain has an explorer.
    #[doc(hidden)]
    #[must_use]
    pub fn explorer_url(&self, chain: &str, hash: &str) -> Option<String> {
        if hash.is_empty() || !hash.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return None;
        }
        Some(self.explorers.get(chain)?.replacen(PLACEHOLDER, hash, 1))
    }
}
