//! A simulated console user. Holds a passkey in memory and makes the same calls as a browser.

use http_body_util::BodyExt as _;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use quorate_node_cli::seed::generate_key;
use quorate_policy::{
    passkey::{Passkey, SoftwareAuthenticator},
    statement::{NamedUnfreeze, PolicyConsent, Statement, signed_hash},
};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{DemoError, Result, demo::WebListener, local::LocalCluster};

pub(super) struct SimulatedApprover {
    pub(super) name: &'static str,
    device: SoftwareAuthenticator,
    web: WebListener,
    http: Client<HttpConnector, String>,
    /// Empty until signed in.
    cookie: String,
    csrf_token: String,
}

/// A governance action that is waiting for this user's signature.
#[derive(Deserialize)]
struct Proposal {
    action: String,
    subject: String,
    invitee: Option<String>,
    signed: Vec<String>,
}

fn text(answer: &Value, name: &str) -> Result<String> {
    let text = answer.get(name).and_then(Value::as_str).map(str::to_owned);
    text.ok_or_else(|| {
        DemoError::failed(format_args!("the console's response has no field {name}"))
    })
}

impl SimulatedApprover {
    pub(super) fn new(name: &'static str, web: &WebListener) -> Result<Self> {
        let device = SoftwareAuthenticator::new(
            generate_key()?.as_bytes(),
            WebListener::HOST,
            &web.origin(),
        );
        Ok(Self {
            name,
            device: device.map_err(DemoError::failed)?,
            web: *web,
            // No pool: the coordinator may close an idle connection just as it is reused.
            http: Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build_http(),
            cookie: String::new(),
            csrf_token: String::new(),
        })
    }

    pub(super) const fn passkey(&self) -> &Passkey {
        self.device.passkey()
    }

    /// Returns an invitation link with which `person` can register a passkey.
    pub(super) async fn invite(&mut self, person: &str) -> Result<String> {
        self.sign_in().await?;
        text(&self.call("invitations", Some(json!({"person": person}))).await?, "link")
    }

    /// Signs, without review, every new passkey and everything that someone else has signed.
    /// Returns a description of each.
    pub(super) async fn co_sign(&mut self, cluster: &LocalCluster) -> Result<Vec<String>> {
        self.sign_in().await?;
        let open: Option<Vec<Proposal>> =
            serde_json::from_value(self.call("quorums.json", None).await?)
                .map_err(DemoError::failed)?;
        let mut signed = Vec::new();
        for proposal in open.into_iter().flatten() {
            signed.push(match &proposal.invitee {
                Some(person) => format!("the policy with {person}'s new passkey"),
                None if proposal.signed.is_empty() => continue,
                None if proposal.action == "lift" => "the unfreeze".to_owned(),
                None => "the proposed policy".to_owned(),
            });
            self.sign_with_key(cluster, &proposal).await?;
        }
        Ok(signed)
    }

    /// Signs as the CLI does, because passkeys alone complete no change that allows more.
    async fn sign_with_key(&mut self, cluster: &LocalCluster, proposal: &Proposal) -> Result<()> {
        let text = self.statement(&proposal.action, &proposal.subject).await?;
        let common = cluster.header(self.name)?;
        let statement = match Statement::parse(text.as_bytes()).map_err(DemoError::failed)? {
            Statement::Policy(consent) => Statement::Policy(PolicyConsent { common, ..consent }),
            Statement::Lift(lift) => Statement::Lift(NamedUnfreeze { common, ..lift }),
            _ => return Err(DemoError::failed("the console asked for an unexpected statement")),
        };

        let signed = cluster.sign(self.name, &statement)?;
        cluster.client("client").await?.sign_proposal(&signed).await?;
        Ok(())
    }

    /// Returns the text that the console asks this user to sign.
    async fn statement(&mut self, action: &str, subject: &str) -> Result<String> {
        self.sign_in().await?;
        let request = json!({"action": action, "subject": subject});
        text(&self.call("statements", Some(request)).await?, "text")
    }

    pub(super) async fn sign(&mut self, action: &str, subject: &str) -> Result<()> {
        let text = self.statement(action, subject).await?;
        let answer = self.answer(&signed_hash(text.as_bytes()))?;
        self.call("signatures", Some(json!({"text": text, "answer": answer}))).await.map(drop)
    }

    async fn sign_in(&mut self) -> Result<()> {
        if self.cookie.is_empty() {
            let ticket = text(&self.call("challenges", Some(json!({}))).await?, "ticket")?;
            let answer = self
                .answer(&Sha256::digest(format!("quorate/console/v1/sign-in\n{ticket}")).into())?;
            let session =
                self.call("sessions", Some(json!({"ticket": ticket, "answer": answer}))).await?;
            self.csrf_token = text(&session, "csrf_token")?;
        }
        Ok(())
    }

    /// Answers a WebAuthn challenge as an authenticator without a signature counter.
    fn answer(&self, challenge: &[u8; 32]) -> Result<Value> {
        let assertion = self.device.assert(challenge, 0).map_err(DemoError::failed)?;
        Ok(json!({
            "credential_id": "",
            "authenticator_data": hex::encode(assertion.authenticator_data()),
            "client_data_json": hex::encode(assertion.client_data_json()),
            "signature": hex::encode(assertion.signature()),
        }))
    }

    /// Calls the console. Returns null if it redirects to the sign-in page.
    async fn call(&mut self, path: &str, body: Option<Value>) -> Result<Value> {
        let exchange = async {
            let request = Request::builder()
                .method(if body.is_some() { Method::POST } else { Method::GET })
                .uri(format!("http://{}/console/{path}", self.web.0))
                .header(header::HOST, WebListener::HOST)
                .header(header::ORIGIN, self.web.origin())
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::COOKIE, &self.cookie)
                .header("x-csrf-token", &self.csrf_token)
                .body(body.map(|body| body.to_string()).unwrap_or_default())?;

            let (head, body) = self.http.request(request).await?.into_parts();

            if head.status == StatusCode::SEE_OTHER {
                self.cookie.clear();
                return Ok(Value::Null);
            }
            if let Some(cookie) = head.headers.get(header::SET_COOKIE) {
                self.cookie = cookie.to_str()?.split(';').take(1).collect();
            }

            let answer: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
            anyhow::ensure!(
                head.status.is_success(),
                "{}",
                answer.get("detail").unwrap_or(&answer)
            );
            Ok(answer)
        };

        exchange.await.map_err(|error: anyhow::Error| {
            DemoError::failed(format_args!(
                "console call as {} failed: {}",
                self.name,
                error.root_cause()
            ))
        })
    }
}
