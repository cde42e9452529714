//! Passkey logins. An account has one passkey, and one wallet with the account's name.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, StatusCode, header::AUTHORIZATION};
use axum::{Json, extract::State};
use hashlink::LruCache;
use quorate_core::party::remote::is_valid_name;
use quorate_policy::passkey::{Assertion, Passkey};
use serde::Deserialize;

use crate::random;

/// The most accounts, open challenges and sessions.
const CAPACITY: usize = 10_000;
const CHALLENGE_LIFETIME: Duration = Duration::from_mins(5);
const SESSION_LIFETIME: Duration = Duration::from_hours(1);

type Reply<T> = Result<Json<T>, (StatusCode, &'static str)>;

pub(crate) struct Accounts {
    origin: String,
    tables: Mutex<AccountTables>,
}

struct AccountTables {
    passkeys: HashMap<String, Passkey>,
    challenges: LruCache<[u8; 32], Instant>,
    /// The account and the start of each session, by its `Authorization` header.
    sessions: LruCache<String, (String, Instant)>,
}

impl Accounts {
    pub(crate) fn new(origin: &str) -> Self {
        let (challenges, sessions) = (LruCache::new(CAPACITY), LruCache::new(CAPACITY));
        let tables = AccountTables { passkeys: HashMap::new(), challenges, sessions };
        Self { origin: origin.to_owned(), tables: Mutex::new(tables) }
    }

    fn tables(&self) -> MutexGuard<'_, AccountTables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_logged_in(&self, account: &str, headers: &HeaderMap) -> bool {
        let mut tables = self.tables();
        let session =
            headers.get(AUTHORIZATION).and_then(|it| tables.sessions.get(it.to_str().ok()?));
        session.is_some_and(|(owner, start)| owner == account && start.elapsed() < SESSION_LIFETIME)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Registration {
    account: String,
    #[serde(with = "hex")]
    public_key: Vec<u8>,
}

pub(crate) async fn register(
    State(accounts): State<Arc<Accounts>>,
    Json(new): Json<Registration>,
) -> Reply<()> {
    let passkey =
        Passkey::new(&new.public_key, "localhost", &[&accounts.origin]).map_err(|_| {
            (StatusCode::BAD_REQUEST, "This passkey is not supported. Use another one.")
        })?;
    let passkeys = &mut accounts.tables().passkeys;
    if passkeys.len() >= CAPACITY {
        return Err((StatusCode::SERVICE_UNAVAILABLE, "The server is full. Restart it."));
    }
    if !is_valid_name(&new.account) || passkeys.contains_key(&new.account) {
        return Err((StatusCode::CONFLICT, "This account name is not available. Try again."));
    }
    passkeys.insert(new.account, passkey);
    Ok(Json(()))
}

pub(crate) async fn challenge(State(accounts): State<Arc<Accounts>>) -> Json<String> {
    let challenge = random();
    accounts.tables().challenges.insert(challenge, Instant::now());
    Json(hex::encode(challenge))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Login {
    account: String,
    #[serde(with = "hex")]
    challenge: [u8; 32],
    #[serde(with = "hex")]
    authenticator_data: Vec<u8>,
    #[serde(with = "hex")]
    client_data: Vec<u8>,
    #[serde(with = "hex")]
    signature: Vec<u8>,
}

/// Returns the `Authorization` header of a new session. Each challenge is used once.
pub(crate) async fn login(
    State(accounts): State<Arc<Accounts>>,
    Json(login): Json<Login>,
) -> Reply<String> {
    let mut tables = accounts.tables();
    let issued = tables.challenges.remove(&login.challenge);
    let unknown = "The server does not know this passkey. Choose another, or create a wallet.";
    let passkey = tables.passkeys.get(&login.account).ok_or((StatusCode::UNAUTHORIZED, unknown))?;
    let verdict = Assertion::new(&login.authenticator_data, &login.client_data, &login.signature)
        .and_then(|assertion| passkey.verify(&login.challenge, &assertion));
    if verdict.is_err() || issued.is_none_or(|it| it.elapsed() > CHALLENGE_LIFETIME) {
        return Err((StatusCode::UNAUTHORIZED, "The sign-in failed. Try again."));
    }
    let header = format!("Bearer {}", hex::encode(random()));
    tables.sessions.insert(header.clone(), (login.account, Instant::now()));
    Ok(Json(header))
}
