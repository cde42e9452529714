//! The browser page that verifies a receipt. It is one file, whose content security policy forbids
//! network access and any other script.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("page/page.css");

/// Generated from `clients/typescript/receipt-page` by `npm run bundle`. It is checked in so that
/// building this crate needs no Node.js.
const SCRIPT: &str = include_str!("page/bundle.js");

/// Returns the whole page.
#[must_use]
pub fn html() -> String {
    let hash = |text: &str| STANDARD.encode(Sha256::digest(text));
    format!(
        include_str!("page/page.html"),
        style = STYLE,
        style_hash = hash(STYLE),
        script = SCRIPT,
        script_hash = hash(SCRIPT),
    )
}
