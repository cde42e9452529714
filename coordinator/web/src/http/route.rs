//! An API operation. Its handler and its description are built from the same value, so they cannot
//! drift apart.

use std::{borrow::Cow, io, sync::Arc};

use axum::{
    Router,
    extract::{FromRequestParts as _, RawPathParams, Request},
    http::header,
    response::{IntoResponse as _, Response},
    routing::{MethodFilter, on},
};
use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture};
use quorate_coordinator_engine::intake::{limit::Account, unread::Unread};
use quorate_proto::{
    limits,
    v1::{Failure, FailureCode},
};
use serde::{Serialize, de::DeserializeOwned};
use utoipa::{
    ToSchema,
    openapi::{RefOr, schema::Schema},
};

use super::{
    Problem, Site,
    auth::authenticate,
    call::{Arguments, Call},
    input::{self, JSON, Query},
    openapi, refuse, v1,
};
use crate::{
    export::{self, RunningExports},
    statement::CsvFile,
};

pub(super) const HEALTH: &str = "/v1/health";
pub(super) const ADMIN_HEALTH: &str = "/v1/health/admin";
pub(super) const DESCRIPTION: &str = "/v1/openapi.json";

/// The gRPC request limit, doubled for hexadecimal encoding.
const BODY_BYTES: usize = 2 * limits::REQUEST;

/// The largest number that JavaScript holds exactly.
pub(super) const MAX_NUMBER: u64 = (1 << 53) - 1;

pub(super) type Schemas = Vec<(String, RefOr<Schema>)>;

/// Adds the schemas of a type and its parts, and returns the type's name.
pub(super) type Shape = fn(&mut Schemas) -> Cow<'static, str>;

pub(super) fn shape<T: ToSchema>(all: &mut Schemas) -> Cow<'static, str> {
    all.push((T::name().into_owned(), T::schema()));
    T::schemas(all);
    T::name()
}

/// A query parameter, or a path parameter if the path names it.
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) form: Form,
}

#[derive(Clone, Copy)]
pub(super) enum Form {
    /// An inclusive range.
    Number(u64, u64),
    Pattern(&'static str),
    Shape(Shape),
}

type Answer = Result<Vec<u8>, Problem>;
type JsonHandler = dyn Fn(Call, Vec<u8>) -> BoxFuture<'static, Answer> + Send + Sync;
type CsvHandler = dyn Fn(Call) -> BoxFuture<'static, Result<CsvFile, Problem>> + Send + Sync;

/// The code that answers an admitted call.
pub(super) enum Handler {
    Json(Box<JsonHandler>),
    /// A file of any length, which is streamed. A caller gets one at a time.
    Csv(Box<CsvHandler>, RunningExports<Account>),
}

/// The access rule of an operation, with its handler.
pub(super) enum Access {
    Anybody(fn(&Site) -> Answer),
    Admitted { operators_only: bool, handler: Handler },
}

pub(super) struct Route {
    pub(super) method: MethodFilter,
    pub(super) path: &'static str,
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    /// The query parameters that must be given.
    required: &'static [Parameter],
    /// The path parameters and the optional query parameters.
    others: &'static [Parameter],
    pub(super) body: Option<Shape>,
    /// The response schema; `None` for any object.
    pub(super) answer: Option<Shape>,
    pub(super) access: Access,
}

impl Route {
    fn new(path: &'static str, access: Access) -> Self {
        Self {
            method: MethodFilter::GET,
            path,
            id: "",
            summary: "",
            required: &[],
            others: &[],
            body: None,
            answer: None,
            access,
        }
    }

    fn admitted(path: &'static str, answer: Shape, handler: Box<JsonHandler>) -> Self {
        let access = Access::Admitted { operators_only: false, handler: Handler::Json(handler) };
        Self { answer: Some(answer), ..Self::new(path, access) }
    }

    pub(super) fn get<A, F>(path: &'static str, handler: fn(Call) -> F) -> Self
    where
        A: Serialize + ToSchema,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let handler = move |call, _| async move { encode(&handler(call).await?) }.boxed();
        Self::admitted(path, shape::<A>, Box::new(handler))
    }

    pub(super) fn csv<F>(path: &'static str, handler: fn(Call) -> F) -> Self
    where
        F: Future<Output = Result<CsvFile, Problem>> + Send + 'static,
    {
        let handler = Box::new(move |call| handler(call).boxed());
        let handler = Handler::Csv(handler, RunningExports::default());
        Self::new(path, Access::Admitted { operators_only: false, handler })
    }

    pub(super) fn post<B, A, F>(path: &'static str, handler: fn(Call, B) -> F) -> Self
    where
        B: DeserializeOwned + ToSchema + Send + 'static,
        A: Serialize + ToSchema,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let handler = move |call, bytes: Vec<u8>| {
            let body = input::parse(&bytes);
            async move { encode(&handler(call, body?).await?) }.boxed()
        };
        Self {
            method: MethodFilter::POST,
            body: Some(shape::<B>),
            ..Self::admitted(path, shape::<A>, Box::new(handler))
        }
    }

    pub(super) fn named(self, id: &'static str, summary: &'static str) -> Self {
        Self { id, summary, ..self }
    }

    pub(super) fn with(self, parameters: &'static [Parameter]) -> Self {
        Self { others: parameters, ..self }
    }

    pub(super) fn requiring(self, parameters: &'static [Parameter]) -> Self {
        Self { required: parameters, ..self }
    }

    /// Marks the operation as operator-only in the description, and refuses other callers before
    /// their body is read. The handler still needs `Calls::operator`.
    pub(super) fn for_operators(mut self) -> Self {
        if let Access::Admitted { operators_only, .. } = &mut self.access {
            *operators_only = true;
        }
        self
    }

    /// Iterates over the parameters, each with whether it must be given.
    pub(super) fn parameters(&self) -> impl Iterator<Item = (&Parameter, bool)> {
        let others = self.others.iter().map(|other| (other, self.is_in_path(other)));
        self.required.iter().map(|required| (required, true)).chain(others)
    }

    pub(super) fn is_in_path(&self, parameter: &Parameter) -> bool {
        self.path.split(['{', '}']).nth(1) == Some(parameter.name)
    }

    /// Extracts the declared parameters and refuses any other.
    async fn arguments(&self, request: Request) -> Result<(Arguments, Request), Problem> {
        let (mut head, body) = request.into_parts();
        let path = RawPathParams::from_request_parts(&mut head, &()).await;
        let path = path.map_err(|_| Problem::malformed("target", "the path is not UTF-8"))?;
        let mut query = Query::parse(head.uri.query())?;

        let mut given = Arguments::new();
        for (parameter, _) in self.parameters() {
            if let Some((_, text)) = path.iter().find(|(name, _)| *name == parameter.name) {
                given.insert(parameter.name, text.to_owned());
            } else if let Some(text) = query.text(parameter.name) {
                given.insert(parameter.name, text);
            }
        }
        query.finish()?;

        for parameter in self.required {
            if given.get(parameter.name).is_none_or(String::is_empty) {
                return Err(Problem::malformed(parameter.name, "the parameter is required"));
            }
        }
        Ok((given, Request::from_parts(head, body)))
    }

    /// Admits a call and runs its handler. `unread` bounds the bytes of responses that an account
    /// has not read yet.
    async fn answer(
        &self,
        site: Arc<Site>,
        unread: &Arc<Unread>,
        request: Request,
    ) -> Result<Response, Problem> {
        let (operators_only, handler) = match &self.access {
            Access::Admitted { operators_only, handler } => (*operators_only, handler),
            Access::Anybody(handler) => {
                // These operations have no parameters, so this refuses any.
                self.arguments(request).await?;
                return Ok(([(header::CONTENT_TYPE, JSON)], handler(&site)?).into_response());
            }
        };

        let authenticated = authenticate(&site, &request)?;
        let account = authenticated.caller.account;
        let calls = site.api.admit(&authenticated.caller)?;
        if operators_only {
            calls.operator()?;
        }

        let (arguments, request) = self.arguments(request).await?;
        let body = match self.body {
            Some(_) => input::json_body(request, BODY_BYTES).await?,
            None => input::body(request, 0).await?,
        };
        authenticated.check_body(&body)?;

        let call = Call { calls: calls.clone(), site: Arc::clone(&site), arguments };
        match handler {
            Handler::Json(handler) => {
                let answer = handler(call, body).await?;
                // A call that only reads may have waited for a change.
                if self.body.is_none() {
                    calls.check_access()?;
                }
                let bytes = unread.hold(account, answer.into())?;
                Ok(([(header::CONTENT_TYPE, JSON)], bytes).into_response())
            }
            Handler::Csv(handler, running) => {
                let slot = running.take(account)?;
                let file = handler(call).await?;
                let unread = Arc::clone(unread);
                let parts = file.parts.map(move |part| {
                    if site.stopping.is_cancelled() {
                        return Err(io::Error::other("the coordinator is stopping"));
                    }
                    let held = part.and_then(|bytes| {
                        calls.check_access()?;
                        Ok(unread.hold(account, bytes.into())?)
                    });
                    held.map_err(|problem| io::Error::other(problem.detail()))
                });
                Ok(export::file(&file.name, export::CSV, slot.into_body(parts)))
            }
        }
    }
}

fn encode(answer: &impl Serialize) -> Answer {
    serde_json::to_vec(answer)
        .map_err(|error| Failure::new(FailureCode::Internal, error.to_string()).into())
}

/// Answers a health check. The reason for a failure is not for unauthenticated callers.
fn health(is_healthy: bool, otherwise: &str) -> Answer {
    if is_healthy {
        return Ok(b"{}".to_vec());
    }
    Err(refuse(FailureCode::Unavailable, otherwise, "see `quorate cluster status`"))
}

pub(super) fn all() -> Vec<Route> {
    let payment_health =
        |site: &Site| health(site.api.accepts_payments(), "payments are unavailable");
    let admin_health =
        |site: &Site| health(site.api.accepts_administration(), "this coordinator is unavailable");

    let mut routes = v1::routes();
    routes.extend([
        Route::new(HEALTH, Access::Anybody(payment_health))
            .named("getHealth", "Whether a payment could be signed now"),
        Route::new(ADMIN_HEALTH, Access::Anybody(admin_health))
            .named("getAdminHealth", "Whether this coordinator accepts administration"),
        Route::new(DESCRIPTION, Access::Anybody(|_| Ok(openapi::text().into())))
            .named("getOpenApi", "This document"),
    ]);
    routes
}

pub(super) fn router(site: Site, unread: &Arc<Unread>) -> Router {
    let site = Arc::new(site);
    let mut router = Router::new();
    for route in all().into_iter().map(Arc::new) {
        let site = Arc::clone(&site);
        let unread = Arc::clone(unread);
        let Route { path, method, .. } = *route;
        let handler =
            move |request: Request| async move { route.answer(site, &unread, request).await };
        router = router.route(path, on(method, handler));
    }
    router
}
