//! The browser page that verifies a receipt. It is one file, whose content security policy forbids
//! network access and any other script.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("page/page.css");

/// One JavaScript module; each part depends only on earlier ones.
const SCRIPT: &str = concat!(
    include_str!("page/bytes.js"),
    include_str!("page/hashes.js"),
    include_str!("page/curves.js"),
    include_str!("page/toml.js"),
    include_str!("page/logs.js"),
    include_str!("page/statements.js"),
    include_str!("page/bitcoin.js"),
    include_str!("page/chains.js"),
    include_str!("page/receipt.js"),
    include_str!("page/view.js"),
);

pub(crate) fn html() -> String {
    let hash = |text: &str| STANDARD.encode(Sha256::digest(text));
    format!(
        include_str!("page/page.html"),
        style = STYLE,
        style_hash = hash(STYLE),
        script = SCRIPT,
        script_hash = hash(SCRIPT),
    )
}
