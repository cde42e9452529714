//! The interface for Kotlin, Swift and Python. Every call blocks, and every signature has its own
//! channel: a phone can stop a process between any two calls.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{cell::RefCell, io, rc::Rc, thread};

use quorate_core::Zeroizing;
use quorate_core::id::Epoch;
use quorate_core::party::remote::{HttpPost, MAX_HTTP_BODY};

use crate::copy::{CopySecretBytes, copy_secret};
use crate::error::{DeviceError, ErrorCode, Result};
use crate::values::{
    Guardians, Item, KeyType, PendingRecovery, RecoveryRequest, Signature, WalletInfo,
};
use crate::{device::Device, host::Host};

#[derive(uniffi::Record)]
pub struct HttpResponse {
    pub status: u16,
    pub body: Vec<u8>,
}

/// An HTTP client for one wallet server.
#[uniffi::export(with_foreign)]
pub trait Transport: Send + Sync {
    /// Posts to the server's URL followed by `path`, with the account's login. It must verify the
    /// TLS certificate, follow no redirect, and fail beyond either limit.
    fn post(
        &self,
        path: String,
        body: Vec<u8>,
        timeout_ms: u64,
        max_bytes: u64,
    ) -> Result<HttpResponse, DeviceError>;
}

/// The secret state of a wallet.
#[derive(uniffi::Record)]
pub struct Snapshot {
    /// A value that no other snapshot of the storage has.
    pub version: Vec<u8>,
    pub content: Vec<u8>,
}

/// Encrypted storage for one snapshot.
#[uniffi::export(with_foreign)]
pub trait Storage: Send + Sync {
    /// Reads the newest durable snapshot, if there is one.
    fn load(&self) -> Result<Option<Snapshot>, DeviceError>;

    /// Replaces the snapshot atomically and durably, and returns the new version. If the stored
    /// version is not the `expected` one, changes nothing and returns null.
    fn save(
        &self,
        expected: Option<Vec<u8>>,
        content: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, DeviceError>;
}

/// Without this, any other exception of the application's code would cause a panic.
impl From<uniffi::UnexpectedUniFFICallbackError> for DeviceError {
    fn from(error: uniffi::UnexpectedUniFFICallbackError) -> Self {
        // A stack trace follows the first line.
        Self::new(ErrorCode::Unavailable, error.reason.lines().next().unwrap_or_default())
    }
}

fn io_error(DeviceError::Failed { code, reason }: DeviceError) -> io::Error {
    match code {
        ErrorCode::Locked => io::Error::new(io::ErrorKind::PermissionDenied, reason),
        _ => io::Error::other(reason),
    }
}

#[derive(Clone)]
struct AppHost {
    transport: Arc<dyn Transport>,
    storage: Arc<dyn Storage>,
    started: Instant,
    version: Rc<RefCell<Option<Vec<u8>>>>,
}

impl HttpPost for AppHost {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis().try_into().unwrap_or(u64::MAX)
    }

    async fn sleep(&mut self, duration_ms: u64) {
        thread::sleep(Duration::from_millis(duration_ms));
    }

    async fn post(
        &mut self,
        path: &str,
        body: &[u8],
        timeout_ms: u64,
    ) -> io::Result<(u16, Vec<u8>)> {
        let response =
            self.transport.post(path.into(), body.into(), timeout_ms, MAX_HTTP_BODY as u64);
        response.map(|it| (it.status, it.body)).map_err(io_error)
    }
}

impl Host for AppHost {
    fn unix_ms() -> u64 {
        UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
    }

    async fn load(&self) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let stored = self.storage.load().map_err(io_error)?;
        let (version, content) = stored.map(|it| (it.version, Zeroizing::new(it.content))).unzip();
        self.version.replace(version);
        Ok(content)
    }

    async fn save(&self, snapshot: &[u8]) -> io::Result<bool> {
        let saved = self.storage.save(self.version.borrow().clone(), snapshot.to_vec());
        let Some(version) = saved.map_err(io_error)? else { return Ok(false) };
        self.version.replace(Some(version));
        Ok(true)
    }
}

/// A device's half of one wallet. Its calls block and take turns, so keep them off the main thread.
#[derive(uniffi::Object)]
pub struct Wallet {
    name: String,
    server_key: String,
    transport: Arc<dyn Transport>,
    storage: Arc<dyn Storage>,
    /// Locked for the whole of each call.
    state: Mutex<HandleState>,
}

/// The part of a device that outlasts a call.
#[derive(Default)]
struct HandleState {
    is_blocked: bool,
    copy_secret: Option<CopySecretBytes>,
    shut_out_at: Option<Epoch>,
}

impl Wallet {
    fn run<T>(&self, operation: impl AsyncFnOnce(&mut Device<AppHost>) -> Result<T>) -> Result<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (transport, storage) = (Arc::clone(&self.transport), Arc::clone(&self.storage));
        let host = AppHost { transport, storage, started: Instant::now(), version: Rc::default() };
        let mut device = Device::new(host, self.name.clone(), &self.server_key)?;
        device.is_blocked = state.is_blocked;
        device.copy_secret.clone_from(&state.copy_secret);
        device.shut_out_at = state.shut_out_at;

        let result = futures_executor::block_on(Box::pin(device.run(operation)));
        state.is_blocked = device.is_blocked;
        state.shut_out_at = device.shut_out_at;
        result
    }
}

#[uniffi::export]
impl Wallet {
    /// Ship the server's identity key, in hexadecimal, with the application.
    #[uniffi::constructor]
    pub fn new(
        name: String,
        server_key: String,
        transport: Arc<dyn Transport>,
        storage: Arc<dyn Storage>,
    ) -> Self {
        Self { name, server_key, transport, storage, state: Mutex::default() }
    }

    /// Describes the wallet on this device, if there is one. It needs no network.
    pub fn info(&self) -> Result<Option<WalletInfo>> {
        self.run(async |it| it.info().await)
    }

    /// Generates the wallet. It has no address until a rehearsal is confirmed.
    #[uniffi::method(default(exit_key = None))]
    pub fn create(
        &self,
        key_type: KeyType,
        guardians: Guardians,
        exit_key: Option<String>,
    ) -> Result<WalletInfo> {
        self.run(async |it| it.create(key_type, &guardians, exit_key.as_deref()).await)
    }

    /// Returns a challenge for the guardians, and the same one until it is confirmed.
    pub fn rehearse(&self) -> Result<String> {
        self.run(async |it| it.rehearse().await)
    }

    /// Ends the rehearsal if the threshold of guardians, and at least `required`, have answered.
    /// Returns their DIDs.
    #[uniffi::method(default(required = 0))]
    pub fn confirm_rehearsal(&self, answers: Vec<String>, required: u16) -> Result<Vec<String>> {
        self.run(async |it| it.confirm_rehearsal(&answers, required).await)
    }

    /// Returns the public key at a non-hardened path.
    #[uniffi::method(default(path = "m"))]
    pub fn public_key(&self, path: String) -> Result<Vec<u8>> {
        self.run(async |it| it.public_key(&path).await)
    }

    /// Returns the BIP 341 output key at a path.
    #[uniffi::method(default(path = "m", merkle_root = None))]
    pub fn taproot_output_key(
        &self,
        path: String,
        merkle_root: Option<Vec<u8>>,
    ) -> Result<Vec<u8>> {
        self.run(async |it| it.taproot_output_key(&path, merkle_root.as_deref()).await)
    }

    /// Signs 1 to 16 items, all or none. After an error, retry only with the same key and items.
    #[uniffi::method(default(context = None))]
    pub fn sign(
        &self,
        items: Vec<Item>,
        idempotency_key: String,
        context: Option<Vec<u8>>,
    ) -> Result<Vec<Signature>> {
        self.run(async |it| it.sign(idempotency_key, items, context.unwrap_or_default()).await)
    }

    /// Completes an interrupted refresh, and replaces a share whose backup a cancelled recovery has
    /// released. Call it at every start and after a veto, and show its result to the user.
    pub fn sync(&self) -> Result<Option<PendingRecovery>> {
        self.run(async |it| it.sync().await)
    }

    /// Replaces both shares. Addresses stay the same.
    pub fn refresh(&self) -> Result<WalletInfo> {
        self.run(async |it| it.refresh().await)
    }

    /// Sets the 32 random bytes that encrypt the wallet's copy. They are never stored, so set them
    /// on every handle of a wallet that has a copy.
    pub fn set_copy_secret(&self, secret: Vec<u8>) -> Result<()> {
        let secret = copy_secret(secret)?;
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.copy_secret = Some(secret);
        state.shut_out_at = None;
        Ok(())
    }

    /// Refreshes the wallet, and has the server keep a copy under the copy secret. Devices with any
    /// other secret can no longer sign.
    pub fn enable_copy(&self) -> Result<WalletInfo> {
        self.run(async |it| it.enable_copy().await)
    }

    /// Refreshes the wallet without a copy, so that only this device can sign.
    pub fn disable_copy(&self) -> Result<WalletInfo> {
        self.run(async |it| it.disable_copy().await)
    }

    /// Fetches the copy, into an empty storage or over a stale share.
    pub fn import_copy(&self) -> Result<WalletInfo> {
        self.run(async |it| it.import_copy().await)
    }

    /// Returns the exit kit, if this device created the wallet with an exit key.
    pub fn exit_kit(&self) -> Result<Option<String>> {
        self.run(async |it| it.exit_kit().await)
    }

    /// Allows signing again after the server failed a check. Call it only on a person's decision.
    pub fn unblock(&self) -> Result<()> {
        self.run(async |it| it.unblock().await)
    }

    /// Requests a recovery, or a change of guardians. Take neither argument from the server.
    pub fn request_recovery(&self, card: String, next: Guardians) -> Result<RecoveryRequest> {
        self.run(async |it| it.request_recovery(&card, &next).await)
    }

    /// Starts the delay, and returns the Unix time of its end in milliseconds. A change of
    /// guardians needs approvals from a threshold of the current ones and of the new ones.
    pub fn start_recovery(&self, request: String, approvals: Vec<String>) -> Result<u64> {
        self.run(async |it| it.start_recovery(&request, &approvals).await)
    }

    /// Cancels the pending recovery, also after its release. It needs no login.
    pub fn veto_recovery(&self) -> Result<()> {
        self.run(async |it| it.veto_recovery().await)
    }

    /// Returns the release for the guardians. The old device can veto until `restore` succeeds.
    pub fn release_backup(&self, request: String) -> Result<String> {
        self.run(async |it| it.release_backup(&request).await)
    }

    /// Moves the wallet to this device.
    pub fn restore(&self, request: String, parts: Vec<String>) -> Result<WalletInfo> {
        self.run(async |it| it.restore(&request, &parts).await)
    }

    /// Finishes a change of guardians after its delay.
    pub fn change_guardians(&self, request: String) -> Result<WalletInfo> {
        self.run(async |it| it.change_guardians(&request).await)
    }
}
