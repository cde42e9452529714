//! The static files of the pages, embedded in the binary.

use std::sync::LazyLock;

use axum::{
    http::{StatusCode, Uri, header},
    response::{IntoResponse as _, Response},
};
use sha2::{Digest as _, Sha256};

const SCRIPT: &str = "text/javascript; charset=utf-8";

const FILES: [(&str, &str, &str); 14] = [
    ("addresses.js", SCRIPT, include_str!("assets/addresses.js")),
    ("batch.js", SCRIPT, include_str!("assets/batch.js")),
    ("console.css", "text/css; charset=utf-8", include_str!("assets/console.css")),
    ("console.js", SCRIPT, include_str!("assets/console.js")),
    ("edits.js", SCRIPT, include_str!("assets/edits.js")),
    ("encoding.js", SCRIPT, include_str!("assets/encoding.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
    ("live.js", SCRIPT, include_str!("assets/live.js")),
    ("page.js", SCRIPT, include_str!("assets/page.js")),
    ("passkey.js", SCRIPT, include_str!("assets/passkey.js")),
    ("people.js", SCRIPT, include_str!("assets/people.js")),
    ("proposals.js", SCRIPT, include_str!("assets/proposals.js")),
    ("retry.js", SCRIPT, include_str!("assets/retry.js")),
    ("transfer.js", SCRIPT, include_str!("assets/transfer.js")),
];

/// The assets' URL prefix. It contains their hash, so browsers may cache them indefinitely.
pub(super) static FOLDER: LazyLock<String> = LazyLock::new(|| {
    let hash = FILES.iter().fold(Sha256::new(), |hash, (_, _, text)| hash.chain_update(text));
    format!("/console/assets/{:.12}", hex::encode(hash.finalize()))
});

pub(super) async fn serve(uri: Uri) -> Response {
    let wanted = uri.path().rsplit_once('/');
    let Some((_, kind, text)) =
        FILES.into_iter().find(|(name, ..)| wanted == Some((&FOLDER, name)))
    else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers =
        [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=31536000, immutable")];
    (headers, text).into_response()
}
