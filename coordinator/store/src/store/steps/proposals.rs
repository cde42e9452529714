//! Stores proposals, and the signed statements (*consents*) that await their quorum.

use super::{Database, Row, StoreError, params, to_sql};
use crate::store::proposals::{Consent, Ending, KEPT_MS, PER_AUTHOR, Proposal, Step};

pub(super) fn step(db: &dyn Database, step: &Step, now_ms: u64) -> Result<(), StoreError> {
    let too_old_ms = to_sql(now_ms.saturating_sub(KEPT_MS))?;
    db.change("DELETE FROM proposal WHERE expires_ms <= ?", params![too_old_ms])?;
    db.change("DELETE FROM ended_proposal WHERE ended_ms <= ?", params![too_old_ms])?;
    db.change("DELETE FROM consent WHERE expires_ms <= ?", params![to_sql(now_ms)?])?;

    match step {
        Step::Consent(consent) => {
            db.change(
                "INSERT INTO consent (subject, person, statement, expires_ms) VALUES (?, ?, ?, ?) \
                 ON CONFLICT (subject, person) DO UPDATE SET statement = excluded.statement, expires_ms = excluded.expires_ms",
                params![consent.subject, consent.person, consent.statement, to_sql(consent.expires_ms)?],
            )?;
        }
        Step::Discard(ending, known_signers) => {
            let id = ending.proposal.id;
            for mut row in db.rows("SELECT person FROM consent WHERE subject = ?", params![id])? {
                if !known_signers.contains(&row.take(0)?) {
                    return Ok(());
                }
            }
            end(db, ending)?;
        }
        Step::Drop(id) => forget(db, id)?,
        Step::End(ending) => end(db, ending)?,
        Step::Propose(proposal, text) => propose(db, proposal, text)?,
    }
    Ok(())
}

fn propose(db: &dyn Database, proposal: &Proposal, text: &str) -> Result<(), StoreError> {
    db.change("DELETE FROM ended_proposal WHERE id = ?", params![proposal.id])?;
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

fn end(db: &dyn Database, ending: &Ending) -> Result<(), StoreError> {
    let Proposal { id, author, expires_ms, .. } = &ending.proposal;
    // With another expiry, the document was proposed again after the caller read it.
    let sql = "SELECT document FROM proposal WHERE id = ? AND expires_ms = ?";
    let Some(mut row) = db.row(sql, params![id, to_sql(*expires_ms)?])? else {
        return Ok(());
    };
    let text: String = row.take(0)?;

    db.change(
        "INSERT INTO ended_proposal (id, author, ended_ms, summary, document) VALUES (?, ?, ?, ?, ?) \
         ON CONFLICT (id) DO NOTHING",
        params![id, author, to_sql(ending.ended_ms)?, ending.summary, text],
    )?;
    db.change(
        "DELETE FROM ended_proposal WHERE author = ? AND id NOT IN \
         (SELECT id FROM ended_proposal WHERE author = ? ORDER BY ended_ms DESC, id LIMIT ?)",
        params![author, author, to_sql(PER_AUTHOR as u64)?],
    )?;
    forget(db, id)
}

fn forget(db: &dyn Database, id: &[u8; 32]) -> Result<(), StoreError> {
    db.change("DELETE FROM proposal WHERE id = ?", params![id])?;
    db.change("DELETE FROM consent WHERE subject = ?", params![id])
}

pub(super) fn open(
    db: &dyn Database,
    now_ms: u64,
) -> Result<(Vec<Proposal>, Vec<Consent>), StoreError> {
    let proposal = |mut row: Row| {
        Ok(Proposal {
            id: row.take(0)?,
            base: row.take(5)?,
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
        "SELECT id, author, invitee, loosens, expires_ms, base FROM proposal ORDER BY expires_ms, id",
        &[],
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

pub(super) fn ended(db: &dyn Database, since_ms: u64) -> Result<Vec<String>, StoreError> {
    let sql = "SELECT summary FROM ended_proposal WHERE ended_ms > ? ORDER BY ended_ms, id";
    db.rows(sql, params![to_sql(since_ms)?])?.into_iter().map(|mut row| row.take(0)).collect()
}

pub(super) fn ended_document(db: &dyn Database, id: [u8; 32]) -> Result<String, StoreError> {
    let row = db.row("SELECT document FROM ended_proposal WHERE id = ?", params![id])?;
    row.ok_or(StoreError::NotFound)?.take(0)
}
