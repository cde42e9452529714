//! Checks that code outside `src/chains/` does not name a chain family.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_policy::chain::families;

/// The files that may name a family, each with its reason.
const EXCEPTIONS: [(&str, &str); 9] = [
    ("chain.rs", "re-exports the types of addresses"),
    ("governance/records/restrictions.rs", "bounds the Solana addresses of block lists"),
    ("lib.rs", "re-exports the families' modules"),
    ("rules/document/restriction.rs", "counts the Solana addresses of a block list"),
    ("rules/reading/headlines.rs", "warns about approvals of unnamed ERC-20 tokens"),
    ("rules/statement/order.rs", "the signed blockhash statement uses Solana's notation"),
    ("tools/lint.rs", "warns of waits that a Solana blockhash does not survive"),
    ("tools/spending.rs", "refuses what only a policy could make safe, for the wallet server"),
    ("tools/trial/operation.rs", "builds the allowances, permits and calls that a case describes"),
];

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.file_stem().unwrap().to_str().unwrap() {
            "chains" | "tests" => {}
            _ if path.is_dir() => sources(&path, found),
            _ => found.push(path),
        }
    }
}

/// Returns a file's code in lower case, without its test module, comments and string literals.
fn code(source: &str) -> String {
    let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let source = source.replace("\\\\", "").replace("\\\"", "").replace("'\"'", "");
    let (mut code, mut rest) = (String::new(), source.as_str());
    while let Some(next) = rest.chars().next() {
        rest = if let Some(comment) = rest.strip_prefix("//") {
            comment.split_once('\n').unwrap().1
        } else if let Some(string) = rest.strip_prefix('"') {
            string.split_once('"').unwrap().1
        } else {
            code.push(next.to_ascii_lowercase());
            rest.strip_prefix(next).unwrap()
        };
    }
    code
}

#[test]
fn only_listed_files_name_a_family() {
    let mut names = vec!["evm", "asset::erc20", "asset::splmint"];
    // "opaque" also names the calldata that a decoder skips.
    names.extend(families().map(|family| family.info().prefix).filter(|it| *it != "opaque"));
    names.push("opaque::");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    sources(&root, &mut files);
    files.retain(|file| {
        let code = code(&fs::read_to_string(file).unwrap());
        names.iter().any(|name| code.contains(name))
    });
    let found = files.iter().map(|file| file.strip_prefix(&root).unwrap().to_str().unwrap());
    let mut found: Vec<_> = found.collect();
    found.sort_unstable();
    assert_eq!(found, EXCEPTIONS.map(|(file, _)| file), "use a method or hook of `ChainFamily`");
}
