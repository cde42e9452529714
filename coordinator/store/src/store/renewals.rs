//! The public files that holders and the CA exchange to renew certificates.

use super::{
    Answer,
    sql::{params, to_sql},
    transfers::TransferStore,
};

/// The kind of a [`RenewalFile`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalKind {
    Request,
    Certificate,
    RevocationList,
}

impl RenewalKind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Certificate => "certificate",
            Self::RevocationList => "crl",
        }
    }
}

/// A file that is stored until it expires or another one takes its kind and name.
#[derive(Clone, Debug)]
pub struct RenewalFile {
    pub kind: RenewalKind,
    pub name: String,
    /// A file never replaces one with a higher version.
    pub version: u64,
    pub expires_ms: u64,
    pub content: String,
}

impl TransferStore {
    /// Stores files, and deletes all that have expired.
    pub fn put_renewal_files(&self, files: Vec<RenewalFile>, now_ms: u64) -> Answer<'_, ()> {
        self.runner().write(move |db| {
            let sql = "INSERT INTO renewal_file (kind, name, version, expires_ms, content) VALUES (?, ?, ?, ?, ?) \
                ON CONFLICT (kind, name) DO UPDATE SET version = excluded.version, expires_ms = excluded.expires_ms, \
                content = excluded.content WHERE excluded.version >= renewal_file.version";
            for file in &files {
                let version = to_sql(file.version)?;
                let expires_ms = to_sql(file.expires_ms)?;
                let kind = file.kind.as_str();
                db.change(sql, params![kind, file.name, version, expires_ms, file.content])?;
            }
            db.change("DELETE FROM renewal_file WHERE expires_ms <= ?", params![to_sql(now_ms)?])
        })
    }

    /// Returns the content of an unexpired file.
    pub fn renewal_file(
        &self,
        kind: RenewalKind,
        name: String,
        now_ms: u64,
    ) -> Answer<'_, Option<String>> {
        self.runner().read(move |db| {
            let sql =
                "SELECT content FROM renewal_file WHERE kind = ? AND name = ? AND expires_ms > ?";
            let row = db.row(sql, params![kind.as_str(), name, to_sql(now_ms)?])?;
            row.map(|mut row| row.take(0)).transpose()
        })
    }

    /// Returns the first unexpired requests, in the order of their names.
    pub fn renewal_requests(&self, limit: usize, now_ms: u64) -> Answer<'_, Vec<String>> {
        self.runner().read(move |db| {
            let sql = "SELECT content FROM renewal_file WHERE kind = ? AND expires_ms > ? ORDER BY name LIMIT ?";
            let kind = RenewalKind::Request.as_str();
            let rows = db.rows(sql, params![kind, to_sql(now_ms)?, to_sql(limit as u64)?])?;
            rows.into_iter().map(|mut row| row.take(0)).collect()
        })
    }
}
