//! What wallet backends, approvers and operators may call, how often and how much, whether over gRPC or HTTP.
//!
//! [`Calls`] is open to clients and operators, [`OperatorCalls`] to operators only, and nothing but admission makes either. A certificate
//! or a token admits; what counts is what is signed inside: intents by initiators, votes and orders by people. Any admitted caller may
//! look at any request by its id, since approvers have to; an id that is not here is `UNKNOWN` whatever it may be elsewhere.

use std::{future::Future, sync::Arc};

use quorate_policy::{cluster::ClusterFile, governance::Installed};
use quorate_proto::{
    channel::{
        acceptor::Monitor,
        identity::{Peer, Role, RoleKind, SpkiPin},
    },
    limits,
    v1::{Failure, FailureCode},
};
use quorate_service::record::Recorder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::Extensions;

pub(crate) use self::{
    calls::{Calls, OperatorCalls},
    signatures::SignatureAccess,
};
pub(crate) use crate::engine::is_over;
use crate::{
    config::{self, Config},
    engine::Engine,
    intake::limit::{Account, CallLimit},
};

mod audit;
mod calls;
mod console;
mod info;
pub(crate) mod lists;
mod operator;
mod quorate;
mod readings;
mod restrictions;
mod signatures;

/// Bytes of a list; the rest of an answer has room above it.
pub(crate) const LIST_BYTES: usize = limits::ANSWER - limits::REQUEST;

/// Somebody who has proved who they are.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    role: RoleKind,
    /// The name in the policy, or the common name of the certificate if that is readable.
    name: Option<String>,
    pub(crate) account: Account,
}

impl Caller {
    /// The holder of a certificate.
    pub(crate) const fn certified(role: Role, pin: SpkiPin, holder: Option<String>) -> Self {
        Self { role: role.kind(), name: holder, account: Account::Certificate(pin) }
    }

    /// A machine or a person of the policy, as a client.
    pub(crate) fn client(account: Account, name: &str) -> Self {
        Self { role: RoleKind::Client, name: Some(name.to_owned()), account }
    }

    pub(crate) fn into_operator(self) -> Self {
        Self { role: RoleKind::Operator, ..self }
    }
}

fn other_role() -> Failure {
    Failure::new(FailureCode::NotAuthorised, "this certificate's role may not call this")
        .hint("use a client's or an operator's certificate")
}

/// All services over one engine.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    engine: Arc<Engine>,
    connections: Monitor,
    calls: Arc<CallLimit>,
    watchers: Arc<Semaphore>,
    tasks: TaskTracker,
    stopping: CancellationToken,
}

impl Api {
    pub(crate) fn new(
        engine: Arc<Engine>,
        connections: Monitor,
        limits: &config::Limits,
        tasks: TaskTracker,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            engine,
            connections,
            calls: Arc::new(CallLimit::new(limits.requests_per_second, limits.burst)),
            watchers: Arc::new(Semaphore::new(limits.watchers)),
            tasks,
            stopping,
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.engine.config
    }

    pub(crate) fn cluster_file(&self) -> &Arc<ClusterFile> {
        &self.engine.cluster
    }

    /// Returns the writer of the audit log.
    pub(crate) fn recorder(&self) -> &Recorder {
        self.engine.audit.recorder()
    }

    /// Returns the policy in force, against which callers are authenticated.
    pub(crate) fn active_policy(&self) -> Result<Arc<Installed>, Failure> {
        self.engine.governance.policy()
    }

    /// Returns whether a payment from at least one wallet could be signed now.
    pub(crate) fn accepts_payments(&self) -> bool {
        self.engine.supervisor.accepts_payments()
    }

    /// Returns whether a freeze, an unfreeze or a policy could be stored now.
    pub(crate) fn accepts_administration(&self) -> bool {
        self.engine.supervisor.accepts_administration()
    }

    /// Lets a client or an operator in, and counts the call.
    pub(crate) fn admit(&self, caller: &Caller) -> Result<Calls, Failure> {
        if !matches!(caller.role, RoleKind::Client | RoleKind::Operator) {
            return Err(other_role());
        }
        self.calls.check(&caller.account)?;
        Ok(Calls {
            api: self.clone(),
            role: caller.role,
            signatures: self.signature_access(caller),
        })
    }

    fn signature_access(&self, caller: &Caller) -> SignatureAccess {
        let name = caller.name.clone();
        match (caller.role, caller.account) {
            (RoleKind::Operator, _) => SignatureAccess::All,
            (_, Account::Certificate(_)) => {
                let policy = self.engine.governance.policy().ok();
                SignatureAccess::of_certificate(name, policy.as_ref().map(|one| one.document()))
            }
            _ => name.map_or(SignatureAccess::Denied, SignatureAccess::Initiator),
        }
    }

    /// Identifies the caller of a gRPC call.
    fn caller(&self, extensions: &Extensions) -> Result<Caller, Failure> {
        let peer = extensions.get::<Peer>().ok_or_else(other_role)?;
        let holder = self.connections.holder(peer);
        Ok(Caller::certified(peer.role, peer.pin, holder))
    }

    /// Lets an operator in, and counts the call.
    pub(crate) fn admit_operator(&self, caller: &Caller) -> Result<OperatorCalls, Failure> {
        self.admit(caller)?.operator()
    }

    fn admit_caller(&self, extensions: &Extensions) -> Result<Calls, Failure> {
        self.admit(&self.caller(extensions)?)
    }

    /// Runs a call to its end even if the caller goes away half-way.
    async fn to_the_end<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        let ended = self.tasks.spawn(call).await;
        let recorder = self.recorder();
        ended
            .map_err(|_| Failure::new(FailureCode::Internal, "the call ended badly; see the log"))?
            .inspect_err(|failure| recorder.note_folded(recorder.refusal(failure)))
    }

    /// A place for somebody who waits for changes.
    fn watcher(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.watchers).try_acquire_owned().map_err(|_| {
            Failure::new(FailureCode::Limit, "too many requests and orders are watched")
                .hint("ask without waiting for changes")
        })
    }
}
