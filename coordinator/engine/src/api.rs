//! Authorisation, rate limits and size limits for all calls, whether over gRPC, HTTP or the
//! console.
//!
//! [`Calls`] is for clients and operators, [`ApproverCalls`] for approvers and operators, and
//! [`OperatorCalls`] for operators only; admission is the only way to obtain any of them. A
//! certificate or token only admits a caller. Authority comes from the signed content: intents by
//! initiators, votes and governance actions by approvers. Any admitted caller may read any request
//! by its id, since approvers have to; an id that this coordinator lacks is always `UNKNOWN`.

use std::{borrow::Borrow, fmt::Display, sync::Arc};

use futures_util::future::BoxFuture;
use quorate_policy::{cluster::ClusterFile, governance::Installed};
use quorate_proto::{
    limits,
    v1::{Failure, FailureCode},
};
use quorate_service::record::Recorder;
use quorate_tls::{
    acceptor::Monitor,
    identity::{Peer, Role, RoleKind, SpkiPin},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::Extensions;

use self::access::CertificateNames;
pub(crate) use self::signatures::SignatureAccess;
pub use self::{
    calls::{ApproverCalls, Calls, OperatorCalls},
    transfers::ShownTransfer,
};
use crate::{
    config::{self, Config},
    engine::{Engine, Submitter},
    intake::limit::{Account, CallLimit},
    tasks::Tasks,
};
pub use crate::{
    division::Usage,
    engine::{Spending, is_final},
};

mod access;
pub mod addresses;
pub mod allowances;
mod approvals;
mod audit;
pub mod books;
mod budgets;
mod calls;
mod console;
mod fitness;
mod info;
pub mod lists;
mod operator;
mod proposals;
mod quorate;
mod receipts;
mod recipients;
mod renewals;
mod restrictions;
mod signatures;
mod summaries;
mod transfers;

/// Maximum bytes of a list, leaving space for the rest of the response.
pub const LIST_BYTES: usize = limits::ANSWER - limits::REQUEST;

/// An authenticated caller.
#[derive(Clone, Debug)]
pub struct Caller {
    role: RoleKind,
    /// The name in the policy, or the common name of the certificate if that is readable.
    name: Option<String>,
    pub account: Account,
}

impl Caller {
    /// The holder of a certificate.
    #[must_use]
    pub const fn certified(role: Role, pin: SpkiPin, holder: Option<String>) -> Self {
        Self { role: role.kind(), name: holder, account: Account::Certificate(pin) }
    }

    /// A machine or a person of the policy, as a client.
    #[must_use]
    pub fn client(account: Account, name: &str) -> Self {
        Self { role: RoleKind::Client, name: Some(name.to_owned()), account }
    }

    #[must_use]
    pub fn into_operator(self) -> Self {
        Self { role: RoleKind::Operator, ..self }
    }
}

fn malformed(message: impl Display, hint: &str) -> Failure {
    Failure::new(FailureCode::Malformed, message.to_string()).hint(hint)
}

/// Reads an optional text of a message, which is empty if it is not given.
fn non_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

fn other_role() -> Failure {
    Failure::new(
        FailureCode::NotAuthorised,
        "this certificate's role is not allowed to make this call",
    )
    .hint("use a client's or an operator's certificate")
}

/// The entry point to the engine for gRPC, HTTP and the console.
#[derive(Clone, Debug)]
pub struct Api {
    engine: Arc<Engine>,
    connections: Monitor,
    calls: Arc<CallLimit>,
    watchers: Arc<Semaphore>,
    certificate_names: Arc<CertificateNames>,
    tasks: Tasks,
    stopping: CancellationToken,
}

impl Api {
    #[must_use]
    pub fn new(
        engine: Arc<Engine>,
        connections: Monitor,
        limits: &config::Limits,
        tasks: Tasks,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            engine,
            connections,
            calls: Arc::new(CallLimit::new(limits.requests_per_second, limits.burst)),
            watchers: Arc::new(Semaphore::new(limits.watchers)),
            certificate_names: Arc::default(),
            tasks,
            stopping,
        }
    }

    #[must_use]
    pub fn config(&self) -> &Config {
        &self.engine.config
    }

    #[must_use]
    pub fn cluster_file(&self) -> &Arc<ClusterFile> {
        &self.engine.cluster
    }

    /// Returns the writer of the audit log.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        self.engine.audit.recorder()
    }

    /// Returns the policy in force, against which callers are authenticated.
    pub fn active_policy(&self) -> Result<Arc<Installed>, Failure> {
        self.engine.governance.policy()
    }

    /// Returns whether a payment from at least one wallet could be signed now.
    #[must_use]
    pub fn accepts_payments(&self) -> bool {
        self.engine.supervisor.accepts_payments()
    }

    /// Returns whether a freeze, an unfreeze or a policy could be stored now.
    #[must_use]
    pub fn accepts_administration(&self) -> bool {
        self.engine.supervisor.accepts_administration()
    }

    /// Admits a client or an operator, and counts the call against its rate limit.
    pub fn admit(&self, caller: &Caller) -> Result<Calls, Failure> {
        if !matches!(caller.role, RoleKind::Client | RoleKind::Operator) {
            return Err(other_role());
        }
        self.calls.check(&caller.account)?;
        self.check_not_removed(caller)?;
        if caller.role == RoleKind::Client
            && matches!(caller.account, Account::Certificate(_))
            && let Some(name) = &caller.name
        {
            self.certificate_names.note_call(name);
        }
        Ok(Calls {
            api: self.clone(),
            caller: caller.clone(),
            signatures: SignatureAccess::of(caller),
        })
    }

    /// Identifies the caller of a gRPC call.
    fn caller(&self, extensions: &Extensions) -> Result<Caller, Failure> {
        let peer = extensions.get::<Peer>().ok_or_else(other_role)?;
        let holder = self.connections.holder(peer);
        Ok(Caller::certified(peer.role, peer.pin, holder))
    }

    /// Admits an operator, and counts the call against its rate limit.
    pub(crate) fn admit_operator(&self, caller: &Caller) -> Result<OperatorCalls, Failure> {
        self.admit(caller)?.operator()
    }

    /// Admits an approver or an operator, and counts the call against its rate limit.
    fn admit_approver(&self, caller: &Caller) -> Result<ApproverCalls, Failure> {
        if let Ok(calls) = self.admit(caller)?.operator() {
            return Ok(calls.into_approver());
        }
        if caller.name.as_deref().is_some_and(|name| self.is_approver(name)) {
            return Ok(ApproverCalls { api: self.clone(), submitter: Submitter::Approver });
        }
        let message = "only approvers and operators may call this";
        Err(Failure::new(FailureCode::NotAuthorised, message).hint(
            "use a certificate that is issued to a person in the policy, or an operator's certificate",
        ))
    }

    /// Returns whether a name is that of a person in the policy in force or, while there is none,
    /// of a first governor.
    fn is_approver(&self, name: &str) -> bool {
        let Ok(policy) = self.engine.governance.policy() else {
            let governors = &self.engine.cluster.genesis.governors;
            return governors.iter().any(|governor| governor.person.as_str() == name);
        };
        policy.document().voter(name).is_some_and(|voter| voter.is_person())
    }

    fn admit_caller(&self, extensions: &Extensions) -> Result<Calls, Failure> {
        self.admit(&self.caller(extensions)?)
    }

    /// Runs a call to completion, even if the caller disconnects.
    async fn run_to_completion<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        self.run_recorded(Box::pin(call)).await
    }

    /// Like [`Self::run_to_completion`], for an error that carries more than its failure.
    async fn run_recorded<
        T: Send + 'static,
        E: From<Failure> + Borrow<Failure> + Send + 'static,
    >(
        &self,
        call: BoxFuture<'static, Result<T, E>>,
    ) -> Result<T, E> {
        let Ok(result) = self.tasks.spawn_with_output(call).await else {
            let message = "the call failed unexpectedly; see the coordinator's log";
            return Err(Failure::new(FailureCode::Internal, message).into());
        };
        if let Err(error) = &result {
            let recorder = self.recorder();
            recorder.note_folded(recorder.refusal(error.borrow()));
        }
        result
    }

    /// Takes one of the slots for callers that watch for changes.
    fn watcher(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.watchers).try_acquire_owned().map_err(|_| {
            Failure::new(
                FailureCode::Limit,
                "too many requests and key operations are being watched",
            )
            .hint("query without waiting for changes")
        })
    }
}
