//! An approver's vote on one intent, bound to everything that determines its effect.

pub use crate::rules::statement::approval::{
    Approval, Decision, Mismatch, display_digest, summary_lines,
};
