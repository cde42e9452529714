//! The HTTP listener, with the JSON API under `/v1` and the console beside it.
//!
//! | module | what it does |
//! |---|---|
//! | `listener` | connections: TLS, how many, how slow, their end |
//! | `guard` | what holds for every call: host, origin, rate, time, the headers of answers |
//! | `auth` | who calls the API |
//! | `budget` | room for the bodies under way |
//! | `input` | bodies and queries |
//! | `problem` | every refusal, as RFC 9457 has it |
//! | `route` | one operation of the API, from which both its handler and its description are made |
//! | `v1` | the operations and their JSON |
//! | `openapi` | their description |

use std::net::{IpAddr, Ipv6Addr};

use axum::{Router, extract::Request};
use tokio_util::sync::CancellationToken;

pub(crate) use self::{listener::Listener, problem::Problem};
use crate::{api::Api, config::Origin, intake::limit::Account};

mod auth;
mod budget;
mod guard;
pub(crate) mod hexadecimal;
pub(crate) mod input;
mod listener;
mod openapi;
mod problem;
mod route;
mod stream;
mod v1;

/// What handlers work with.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) api: Api,
    pub(crate) origin: Origin,
    /// Whatever waits or streams ends with it.
    pub(crate) stopping: CancellationToken,
}

/// Where a call comes from, to count by; an extension of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Remote(pub(crate) IpAddr);

impl Remote {
    fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            // One subscriber has all addresses of a /64.
            IpAddr::V6(address) => {
                Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into()
            }
            address @ IpAddr::V4(_) => address,
        })
    }
}

impl From<Remote> for Account {
    fn from(remote: Remote) -> Self {
        Self::Address(remote.0)
    }
}

/// Whom a call with a session is counted for.
pub(crate) struct SignedIn {
    /// For the rate.
    pub(crate) session: Account,
    /// For connections and bodies.
    pub(crate) passkey: Account,
}

/// Finds the session of a call, if it has one that holds.
type SessionFinder = dyn Fn(&Request) -> Option<SignedIn> + Send + Sync;

/// Everything outside `/v1`.
pub(crate) struct Pages {
    pub(crate) router: Router,
    pub(crate) session: Box<SessionFinder>,
}

impl Pages {
    fn none() -> Self {
        Self { router: Router::new(), session: Box::new(|_| None) }
    }
}
