//! A signing channel that stays open between calls.
//!
//! The core's channel borrows its party, so both live in a future, which only calls drive.

use std::rc::Rc;

use futures_channel::{mpsc, oneshot};
use futures_util::StreamExt as _;
use futures_util::future::{Either, LocalBoxFuture, select};
use quorate_core::id::NodeId;
use quorate_core::party::PartyError;
use quorate_core::party::channel::{ChannelError, Item, Signed};

use crate::{device::DeviceParty, host::Host};

pub(crate) type ChannelResult = Result<Vec<Signed>, PartyError>;

pub(crate) enum ChannelCall {
    #[cfg(target_arch = "wasm32")]
    Prepare(usize),
    Sign {
        idempotency_key: String,
        items: Vec<Item>,
        context: Vec<u8>,
    },
}

type QueuedCall = (Rc<ChannelCall>, oneshot::Sender<ChannelResult>);

/// Dropping it wipes the share, the pair setup and all nonces.
pub(crate) struct OwnedChannel {
    calls: mpsc::UnboundedSender<QueuedCall>,
    /// Ends with the result of the call that closed the channel.
    task: LocalBoxFuture<'static, ChannelResult>,
}

impl OwnedChannel {
    /// The first call connects.
    pub(crate) fn new(mut party: DeviceParty<impl Host>, name: String, server: NodeId) -> Self {
        let (calls, mut queue) = mpsc::unbounded::<QueuedCall>();
        let task = async move {
            let mut channel = party.connect(&name, server).await?;
            loop {
                let (call, reply) = queue.next().await.ok_or(ChannelError::Closed)?;
                let result = match &*call {
                    #[cfg(target_arch = "wasm32")]
                    ChannelCall::Prepare(count) => channel.prepare(*count).await.map(|()| vec![]),
                    ChannelCall::Sign { idempotency_key, items, context } => {
                        let signed = channel.sign_with_context(idempotency_key, items, context);
                        signed.await.map_err(|error| error.cause)
                    }
                };
                if !channel.is_open() {
                    return result;
                }
                drop(reply.send(result));
            }
        };
        Self { calls, task: Box::pin(task) }
    }

    /// Also returns the channel, if it is still open.
    pub(crate) async fn call(self, call: Rc<ChannelCall>) -> (ChannelResult, Option<Self>) {
        let (Self { calls, task }, (sender, reply)) = (self, oneshot::channel());
        // The task owns the queue, and has not ended.
        drop(calls.unbounded_send((call, sender)));
        match select(task, reply).await {
            Either::Left((result, _)) => (result, None),
            Either::Right((Ok(result), task)) => (result, Some(Self { calls, task })),
            Either::Right((Err(_), task)) => (task.await, None),
        }
    }
}
