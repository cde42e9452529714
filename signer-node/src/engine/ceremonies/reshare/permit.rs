//! Authorization of a reshare: by a signed order, by a policy that requires refreshes, or by an
//! import, which is followed by a refresh. In each case this node builds the request from its own
//! key record and cluster file, and compares it with the one received.
//!
//! An *order* is a key operation that approvers have signed, and `ordered` builds its request. A
//! *standing* refresh needs no order, because it changes neither the members nor the threshold.

use quorate_core::reshare::Request;
use quorate_node_state::keyring::known_key::KnownKey;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::{NowExt as _, TimeSpan, WallTime};
use quorate_policy::governance::KeyOperation;
use quorate_policy::governance::{self};
use quorate_policy::statement::SignedStatement;
use quorate_proto::convert::reshare::{ordered, standing};
use quorate_proto::v1::{Failure, FailureCode};

use super::Resharer;
use super::setups::ReshareAuthority;
use crate::clock::Now;
use crate::engine::shared::LockedState;

/// An attempt number must not exceed the hours since 1970 on this node's clock, a bound that real
/// retries never reach. Getting a high attempt signed therefore cannot exhaust the numbers: every
/// hour adds one. A bound based on what the node has signed before would exclude new members, which
/// have signed nothing.
const HOUR_MS: u64 = 3_600_000;

fn issued_at(signed: &SignedStatement) -> WallTime {
    WallTime::from_ms(signed.statement().common().issued_ms)
}

impl Resharer {
    /// Returns the request as this node builds it, if it matches the received one and is
    /// authorised.
    ///
    /// # Errors
    /// `NotAuthorised` with what is missing; the difference that [`ordered`] finds; `Denied` for a
    /// different request.
    pub(super) fn permit(
        &self,
        state: &LockedState,
        now: Now,
        known_key: &KnownKey,
        received: &Request,
        statements: &[SignedStatement],
    ) -> Result<Request, NodeRefusal> {
        let local = &self.local;
        let active = known_key.lineage.active();
        let document = state.governance.authority(&now)?;
        let refuse = |message: String| {
            let hint = "have exactly this reshare ordered by the approvers that the policy names";
            NodeRefusal::new(FailureCode::NotAuthorised, message, hint)
        };

        let attempt = u64::from(received.attempt().0);
        let max_attempt = now.wall_ms / HOUR_MS;
        if attempt > max_attempt {
            return Err(refuse(format!(
                "attempt {attempt} is above {max_attempt}, the highest that is currently accepted"
            )));
        }

        if let Some(origin) = state.keyring.origin() {
            // A restored node refuses whatever was authorised before the restore. It has lost its
            // log of sessions, so it may already have started that reshare.
            let fresh = if statements.is_empty() {
                known_key.active_since > origin.restored_at
            } else {
                statements.iter().all(|signed| issued_at(signed) > origin.restored_at)
            };
            if !fresh {
                return Err(refuse(
                    "this node was restored from a backup after this was authorised".to_owned(),
                ));
            }
            if document.is_none() && state.keyring.is_unsettled() {
                return Err(refuse(
                    "this node was restored from a backup and has no policy yet".to_owned(),
                ));
            }
        }

        // Allowing an import also allows the refresh that makes the dealer's shares obsolete.
        let import = active.epoch().0 == 0 && state.ceremonies.is_imported(&known_key.request);
        let (rebuilt, authority) = if statements.is_empty() && import {
            if received.attempt().0 > governance::SCHEDULED_ATTEMPTS {
                return Err(refuse("nobody has ordered one more attempt".to_owned()));
            }
            (standing(received, active, &local.roster), ReshareAuthority::Import)
        } else if statements.is_empty() {
            let document = document.ok_or_else(|| refuse("nobody has ordered this".to_owned()))?;
            governance::scheduled_refresh(
                document,
                active.key_id().as_bytes(),
                received.attempt().0,
                known_key.active_since.as_ms(),
                now.wall_ms,
            )
            .map_err(|error| refuse(format!("nobody has ordered this: {error}")))?;

            // A refresh may start slightly early, when the setups of the previous one are still
            // younger than the interval.
            let interval = governance::refresh_every(document, active.key_id().as_bytes());
            let interval = TimeSpan::from_ms(interval.map_or(0, |interval| interval.as_ms()));
            let cutoff = (now.wall_time() - interval).max(known_key.active_since);
            (standing(received, active, &local.roster), ReshareAuthority::Scheduled { cutoff })
        } else {
            let operation =
                governance::authorise(document, &local.cluster, statements, now.wall_ms)
                    .map_err(|error| refuse(error.to_string()))?;
            let KeyOperation::Reshare(plan) = operation else {
                return Err(refuse("the order is not about new shares".to_owned()));
            };
            let request =
                ordered(&plan, &known_key.name, active, received.attempt().0, &local.roster);

            let signed_at = statements.iter().map(issued_at).min().unwrap_or(WallTime::ZERO);
            (request, ReshareAuthority::Approved { plan, signed_at })
        };

        let rebuilt = rebuilt.map_err(Failure::from)?.with_possession_proofs();
        if rebuilt.digest() != received.digest() {
            return Err(NodeRefusal::denied(
                "this node's own record of the key and its own cluster file make another request",
            ));
        }

        self.check_committee(&rebuilt)?;
        state.check_not_retired(now, rebuilt.participants())?;
        self.check_setups(state, &rebuilt, &authority)?;
        Ok(rebuilt)
    }

    /// Checks that enough approvers signed some key operation, regardless of which.
    ///
    /// # Errors
    /// `NotAuthorised`.
    pub(super) fn check_order(&self, statements: &[SignedStatement]) -> Result<(), NodeRefusal> {
        let mut state = self.state.lock();
        let now = state.now()?;
        let document = state.governance.authority(&now)?;
        let cluster = &self.local.cluster;
        let ordered = governance::authorise(document, cluster, statements, now.wall_ms);
        ordered.map(|_| ()).map_err(|error| {
            NodeRefusal::new(
                FailureCode::NotAuthorised,
                error.to_string(),
                "have the reshare ordered by the approvers that the policy names",
            )
        })
    }

    /// Enforces the bounds of the cluster file, which no order can override.
    fn check_committee(&self, request: &Request) -> Result<(), NodeRefusal> {
        let cluster = &self.local.cluster;
        let params = request.params();
        let threshold = params.threshold();
        if threshold < cluster.threshold {
            let message =
                format!("threshold {threshold} is below the cluster's {}", cluster.threshold);
            return Err(NodeRefusal::new(
                FailureCode::NotAuthorised,
                message,
                "the cluster file sets the lowest threshold",
            ));
        }

        if !cluster.minority_threshold && threshold.saturating_mul(2) <= params.parties() {
            return Err(NodeRefusal::new(
                FailureCode::NotAuthorised,
                format!("{threshold} of {} is no majority", params.parties()),
                "the cluster file does not allow a minority to sign",
            ));
        }
        Ok(())
    }
}
