//! Applies the hours of the matching allow rules: a request is signed only while all are open.
//!
//! Hours follow the party's wall clock. Its witnessed time leaves out every period in which it was
//! switched off, and so says nothing about the time of day.

use super::Needs;
use super::reason::{Code, Reason};
use super::rules::Matched;
use crate::base::time::format_utc;
use crate::rules::document::hours::{Hours, common_opening};

/// Returns the first instant from `start_ms` on, and before `expires_ms`, that the hours allow.
pub(super) fn opening(matched: &Matched<'_>, start_ms: u64, expires_ms: u64) -> Option<u64> {
    let all: Vec<&Hours> = matched.hours().map(|(_, hours)| hours).collect();
    common_opening(&all, start_ms, expires_ms.saturating_sub(1))
}

/// Makes a request wait if the hours are closed when its delays end. Denies it if they stay closed
/// from `submission_end_ms`, the end of its delay from submission, until it expires.
pub(super) fn check(
    matched: &Matched<'_>,
    now_ms: u64,
    submission_end_ms: u64,
    needs: &mut Needs,
    denials: &mut Vec<Reason>,
) {
    let earliest_ms = submission_end_ms.max(now_ms);
    let opens_in_time = opening(matched, earliest_ms, needs.expires_ms).is_some();
    // A delay from approval must not hide the denial by ending in hours that come after the expiry.
    let start_ms = if opens_in_time { needs.not_before_ms.max(now_ms) } else { earliest_ms };
    let is_closed = |hours: &Hours| !hours.is_open(start_ms);
    let Some((id, hours)) = matched.hours().find(|(_, hours)| is_closed(hours)) else {
        return;
    };

    let message = format!("it is signed only in these hours: {hours}");
    let reason = Reason::new(Code::Delay, message).rule(id);
    if let Some(opening_ms) = opening(matched, start_ms, needs.expires_ms) {
        needs.reasons.push(reason.remedy(format!("unlocks at {}", format_utc(opening_ms))));
        needs.not_before_ms = opening_ms;
        return;
    }

    let expiry = format_utc(needs.expires_ms);
    let problem = format!("the request expires at {expiry}, before all its hours are open");
    if opens_in_time {
        // Other parties may have held the approvals for longer, so this is no denial.
        needs.reasons.push(reason.remedy(problem));
        return;
    }

    let message = format!("{}; {problem}", reason.message);
    let remedy = "check whether the payment was signed; if not, submit it in those hours, or with a lifetime that reaches them";
    denials.push(Reason::new(Code::Expired, message).rule(id).remedy(remedy));
}
