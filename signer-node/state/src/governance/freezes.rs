//! Freezes, unfreezes and suspensions: their stored rows and their direct submission.
//!
//! Each is a *governance action*: a list of statements that people
//! have signed. The `book` is the set of records that this node has accepted. A *stop* is an action
//! that only forbids, such as a freeze.
//!
//! **A statement counts in only one action.** Repeating a whole action changes nothing, and mixing
//! used statements with new ones is refused as a replay.

use quorate_policy::records::book::stops::StopError;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordError, RecordSet};
use quorate_policy::statement::SignedStatement;
use quorate_proto::v1::FailureCode;

use super::decision::Decision;
use super::record_refused;
use crate::codec::{Malformed, Reader, Writer};
use crate::refusal::NodeRefusal;

/// Encodes a governance action: the moment from which it applies, its statements, and the encoded
/// [`Acceptance`](quorate_policy::records::Acceptance). Rows of earlier releases hold a freeze
/// state in place of the acceptance.
pub(crate) fn encode_action_row(
    statements: &[SignedStatement],
    at: Moment,
    acceptance: &[u8],
) -> Vec<u8> {
    let statements = statements.iter().map(SignedStatement::encode);
    let statements: Vec<Vec<u8>> = statements.collect();
    Writer::new().u64(at.wall_ms).u64(at.witnessed_ms).list(&statements).bytes(acceptance).finish()
}

/// Decodes the output of [`encode_action_row`].
pub(crate) fn decode_action_row(
    bytes: &[u8],
) -> Result<(Vec<SignedStatement>, Moment, &[u8]), Malformed> {
    const BAD: Malformed = Malformed("order");
    let mut reader = Reader::new("order", bytes);
    let at = Moment { wall_ms: reader.u64()?, witnessed_ms: reader.u64()? };
    let statements =
        reader.list()?.into_iter().map(|bytes| SignedStatement::decode(bytes).map_err(|_| BAD));
    let statements = statements.collect::<Result<_, _>>()?;
    let acceptance = reader.bytes()?;
    reader.finish()?;
    Ok((statements, at, acceptance))
}

/// Returns whether a statement is part of an accepted governance action.
fn is_used(book: &RecordSet, statement: &SignedStatement) -> bool {
    let actions = book.records().filter_map(|(id, record, _)| match record {
        GovernanceRecord::Action(statements) => book.follows(id).then_some(statements),
        GovernanceRecord::Policy(_) => None,
    });
    actions.flatten().any(|used| used.body() == statement.body())
}

/// Evaluates a freeze, an unfreeze or a suspension that was submitted to this node.
pub fn evaluate_action(
    book: &RecordSet,
    record: &GovernanceRecord,
    origin: Origin,
    now: Moment,
) -> Result<Decision, NodeRefusal> {
    let used = |statement| is_used(book, statement);
    let unchanged = || Decision { book: book.clone(), accepted: Vec::new() };

    if record.statements().iter().all(used) {
        return Ok(unchanged());
    }
    if record.statements().iter().any(used) {
        let message = "a statement of this order was used before";
        let hint = "have fresh statements signed";
        return Err(NodeRefusal::new(FailureCode::Replayed, message, hint));
    }

    match book.submit(record.clone(), origin, now) {
        Ok(after) => Ok(Decision::of(book, after, record.id())),
        // The signature is valid, and an earlier suspension already has the effect.
        Err(RecordError::Suspended { .. }) => Ok(unchanged()),
        Err(error) => Err(record_refused(&error)),
    }
}

/// Converts the reason why a stop is not in force into a refusal.
pub fn stop_refused(error: StopError) -> NodeRefusal {
    NodeRefusal::new(FailureCode::Conflict, error.to_string(), error.hint())
}
