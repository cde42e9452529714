//! The interface of the WebAssembly module. Only the npm package's worker calls it.

use std::io;

use js_sys::{Date, Promise, Reflect, Uint8Array};
use quorate_core::Zeroizing;
use quorate_core::party::remote::{HttpPost, MAX_HTTP_BODY};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::copy::copy_secret;
use crate::error::{DeviceError, ErrorCode, Result};
use crate::values::{Guardians, Item, KeyType};
use crate::{device::Device, guardian::GuardianKey, host::Host};

// Byte arrays are passed as copies, because a view of the module's memory ends when that grows.
#[wasm_bindgen]
extern "C" {
    #[derive(Clone)]
    pub type WorkerHost;

    #[wasm_bindgen(js_namespace = performance)]
    fn now() -> f64;
    #[wasm_bindgen(method, js_name = sleep)]
    fn start_sleep(this: &WorkerHost, duration_ms: f64) -> Promise;
    #[wasm_bindgen(method, js_name = post)]
    fn start_post(
        this: &WorkerHost,
        path: &str,
        body: Uint8Array,
        timeout_ms: f64,
        max_bytes: usize,
    ) -> Promise;
    #[wasm_bindgen(method, js_name = load)]
    fn start_load(this: &WorkerHost) -> Promise;
    #[wasm_bindgen(method, js_name = save)]
    fn start_save(this: &WorkerHost, snapshot: &Uint8Array) -> Promise;
}

async fn settle(promise: Promise) -> io::Result<JsValue> {
    JsFuture::from(promise).await.map_err(|error| {
        let text = |name: &str| Reflect::get(&error, &name.into()).ok()?.as_string();
        let kind = match text("code").as_deref() {
            Some("locked") => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, text("message").unwrap_or_default())
    })
}

impl HttpPost for WorkerHost {
    fn now_ms(&self) -> u64 {
        now() as u64
    }

    async fn sleep(&mut self, duration_ms: u64) {
        drop(settle(self.start_sleep(duration_ms as f64)).await);
    }

    async fn post(
        &mut self,
        path: &str,
        body: &[u8],
        timeout_ms: u64,
    ) -> io::Result<(u16, Vec<u8>)> {
        let response = self.start_post(path, body.into(), timeout_ms as f64, MAX_HTTP_BODY);
        let (status, body): (u16, ByteBuf) =
            serde_wasm_bindgen::from_value(settle(response).await?)
                .map_err(|_| io::ErrorKind::InvalidData)?;
        Ok((status, body.into_vec()))
    }
}

impl Host for WorkerHost {
    fn unix_ms() -> u64 {
        Date::now() as u64
    }

    async fn load(&self) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let loaded = settle(self.start_load()).await?;
        if loaded.is_undefined() {
            return Ok(None);
        }
        let copy: Uint8Array = loaded.dyn_into().map_err(|_| io::ErrorKind::InvalidData)?;
        let snapshot = Zeroizing::new(copy.to_vec());
        copy.fill(0, 0, copy.length());
        Ok(Some(snapshot))
    }

    async fn save(&self, snapshot: &[u8]) -> io::Result<bool> {
        let copy = Uint8Array::from(snapshot);
        let result = settle(self.start_save(&copy)).await;
        copy.fill(0, 0, copy.length());
        Ok(result?.is_truthy())
    }
}

impl From<DeviceError> for JsValue {
    fn from(error: DeviceError) -> Self {
        serde_wasm_bindgen::to_value(&error).unwrap_or_else(Into::into)
    }
}

fn output(value: impl Serialize) -> Result<JsValue> {
    serde_wasm_bindgen::to_value(&value).map_err(|it| DeviceError::new(ErrorCode::InvalidReply, it))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum DeviceCommand {
    Info,
    Create { key_type: KeyType, guardians: Guardians, exit_key: Option<String> },
    Sync,
    Refresh,
    EnableCopy,
    DisableCopy,
    ImportCopy,
    PublicKey { path: String },
    TaprootOutputKey { path: String, merkle_root: Option<ByteBuf> },
    ExitKit,
    Unblock,
    Prepare { count: usize },
    Sign { idempotency_key: String, items: Vec<Item>, context: ByteBuf },
    Rehearse,
    ConfirmRehearsal { answers: Vec<String>, required: u16 },
    RequestRecovery { card: String, next: Guardians },
    StartRecovery { request: String, approvals: Vec<String> },
    VetoRecovery,
    ReleaseBackup { request: String },
    Restore { request: String, parts: Vec<String> },
    ChangeGuardians { request: String },
}

impl DeviceCommand {
    async fn run(self, device: &mut Device<WorkerHost>) -> Result<JsValue> {
        match self {
            Self::Info => output(device.info().await?),
            Self::Create { key_type, guardians, exit_key } => {
                output(device.create(key_type, &guardians, exit_key.as_deref()).await?)
            }
            Self::Sync => output(device.sync().await?),
            Self::Refresh => output(device.refresh().await?),
            Self::EnableCopy => output(device.enable_copy().await?),
            Self::DisableCopy => output(device.disable_copy().await?),
            Self::ImportCopy => output(device.import_copy().await?),
            Self::PublicKey { path } => output(ByteBuf::from(device.public_key(&path).await?)),
            Self::TaprootOutputKey { path, merkle_root } => {
                let root = merkle_root.as_deref().map(Vec::as_slice);
                output(ByteBuf::from(device.taproot_output_key(&path, root).await?))
            }
            Self::ExitKit => output(device.exit_kit().await?),
            Self::Unblock => device.unblock().await.and_then(output),
            Self::Prepare { count } => device.prepare(count).await.and_then(output),
            Self::Sign { idempotency_key, items, context } => {
                output(device.sign(idempotency_key, items, context.into_vec()).await?)
            }
            Self::Rehearse => output(device.rehearse().await?),
            Self::ConfirmRehearsal { answers, required } => {
                output(device.confirm_rehearsal(&answers, required).await?)
            }
            Self::RequestRecovery { card, next } => {
                output(device.request_recovery(&card, &next).await?)
            }
            Self::StartRecovery { request, approvals } => {
                output(device.start_recovery(&request, &approvals).await?)
            }
            Self::VetoRecovery => device.veto_recovery().await.and_then(output),
            Self::ReleaseBackup { request } => output(device.release_backup(&request).await?),
            Self::Restore { request, parts } => output(device.restore(&request, &parts).await?),
            Self::ChangeGuardians { request } => output(device.change_guardians(&request).await?),
        }
    }
}

/// The worker must finish each call before it starts the next.
#[wasm_bindgen]
pub struct DeviceHandle(Device<WorkerHost>);

#[wasm_bindgen]
impl DeviceHandle {
    #[wasm_bindgen(constructor)]
    pub fn new(
        host: WorkerHost,
        name: String,
        server_key: &str,
        secret: Option<Vec<u8>>,
    ) -> Result<Self> {
        let secret = secret.map(copy_secret).transpose()?;
        let mut device = Device::new(host, name, server_key)?;
        device.copy_secret = secret;
        Ok(Self(device))
    }

    pub async fn run(&mut self, command: JsValue) -> Result<JsValue> {
        let command: DeviceCommand =
            serde_wasm_bindgen::from_value(command).map_err(DeviceError::invalid)?;
        self.0.run(async |device| command.run(device).await).await
    }

    pub fn disconnect(&mut self) {
        self.0.disconnect();
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum GuardianCommand {
    Guardian,
    Rehearse { card: String, rehearsal: String, guardians: Guardians },
    Approve { card: String, request: String, code: String, next: Guardians },
    Release { card: String, release: String, code: String },
}

#[wasm_bindgen]
pub struct GuardianHandle(GuardianKey);

#[wasm_bindgen]
impl GuardianHandle {
    #[wasm_bindgen(constructor)]
    pub fn new(seed: Vec<u8>) -> Result<Self> {
        GuardianKey::new(seed).map(Self)
    }

    pub fn run(&self, command: JsValue) -> Result<JsValue> {
        let Self(key) = self;
        match serde_wasm_bindgen::from_value(command).map_err(DeviceError::invalid)? {
            GuardianCommand::Guardian => output(key.guardian()),
            GuardianCommand::Rehearse { card, rehearsal, guardians } => {
                output(key.rehearse(&card, &rehearsal, &guardians)?)
            }
            GuardianCommand::Approve { card, request, code, next } => {
                output(key.approve(&card, &request, &code, &next)?)
            }
            GuardianCommand::Release { card, release, code } => {
                output(key.release(&card, &release, &code)?)
            }
        }
    }
}
