//! Stores proposals, and the signed statements (*consents*) that await their quorum.

use super::{Database, Row, StoreError, params, to_sql};
use crate::store::proposals::{Consent, PER_AUTHOR, Proposal, Step};

pub(super) fn step(db: &dyn Database, step: &Step, now_ms: u64) -> Result<(), StoreError> {
    db.change("DELETE FROM proposal WHERE expires_ms <= ?", params![to_sql(now_ms)?])?;
    db.change("DELETE FROM consent WHERE expires_ms <= ?", params![to_sql(now_ms)?])?;

    match step {
        Step::Consent(consent) => {
            db.change(
                "INSERT INTO consent (subject, person, statement, expires_ms) VALUES (?, ?, ?, ?) \
                 ON CONFLICT (subject, person) DO UPDATE SET statement = excluded.statement, expires_ms = excluded.expires_ms",
                params![consent.subject, consent.person, consent.statement, to_sql(consent.expires_ms)?],
            )?;
        }
        Step::Discard(id, person) => {
            let others = db.rows(
                "SELECT person FROM consent WHERE subject = ? AND person <> ?",
                params![id, person],
            )?;
            if others.is_empty() {
                forget(db, id)?;
            }
        }
        Step::Drop(id) => forget(db, id)?,
        Step::Propose(proposal, text) => propose(db, proposal, text)?,
    }
    Ok(())
}

fn propose(db: &dyn Database, proposal: &Proposal, text: &str) -> Result<(), StoreError> {
    db.change("DELETE FROM proposal WHERE base <> ?", params![proposal.base])?;
    let others = db.rows(
        "SELECT id FROM proposal WHERE author = ? AND id <> ?",
        params![proposal.author, proposal.id],
    )?;
    if others.len() >= PER_AUTHOR {
        return Err(StoreError::Full {
            what: "the number of one person's open proposals",
            bound: PER_AUTHOR,
        });
    }

    let Proposal { id, base, author, invitee, loosens, expires_ms } = proposal;
    db.change(
        "INSERT INTO proposal (id, base, author, invitee, loosens, expires_ms, document) VALUES (?, ?, ?, ?, ?, ?, ?) \
         ON CONFLICT (id) DO NOTHING",
        params![id, base, author, invitee, loosens, to_sql(*expires_ms)?, text],
    )
}

fn forget(db: &dyn Database, id: &[u8; 32]) -> Result<(), StoreError> {
    db.change("DELETE FROM proposal WHERE id = ?", params![id])?;
    db.change("DELETE FROM consent WHERE subject = ?", params![id])
}

pub(super) fn open(
    db: &dyn Database,
    base: [u8; 32],
    now_ms: u64,
) -> Result<(Vec<Proposal>, Vec<Consent>), StoreError> {
    let proposal = |mut row: Row| {
        Ok(Proposal {
            id: row.take(0)?,
            base,
            author: row.take(1)?,
            invitee: row.take(2)?,
            loosens: row.take(3)?,
            expires_ms: row.take_u64(4)?,
        })
    };
    let consent = |mut row: Row| {
        Ok(Consent {
            subject: row.take(0)?,
            person: row.take(1)?,
            statement: row.take(2)?,
            expires_ms: row.take_u64(3)?,
        })
    };

    let proposals = db.rows(
        "SELECT id, author, invitee, loosens, expires_ms FROM proposal WHERE base = ? AND expires_ms > ? ORDER BY expires_ms, id",
        params![base, to_sql(now_ms)?],
    )?;
    let consents = db.rows(
        "SELECT subject, person, statement, expires_ms FROM consent WHERE expires_ms > ? ORDER BY person",
        params![to_sql(now_ms)?],
    )?;

    Ok((
        proposals.into_iter().map(proposal).collect::<Result<_, StoreError>>()?,
        consents.into_iter().map(consent).collect::<Result<_, StoreError>>()?,
    ))
}

pub(super) fn document(db: &dyn Database, id: [u8; 32]) -> Result<String, StoreError> {
    let row = db.row("SELECT document FROM proposal WHERE id = ?", params![id])?;
    row.ok_or(StoreError::NotFound)?.take(0)
}
