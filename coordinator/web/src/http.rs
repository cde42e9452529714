//! The HTTP listener, which serves the JSON API under `/v1` and the console.
//!
//! Limits count a call against an [`Account`]: the caller's identity or session, or else its address.
//!
//! | module | responsibility |
//! |---|---|
//! | `listener` | connections: their TLS, accounts and limits |
//! | `guard` | checks on every call (host, origin, rate, time) and response headers |
//! | `auth` | authentication of API callers |
//! | `budget` | the memory budget for request bodies |
//! | `input` | parsing of bodies and queries |
//! | `problem` | error responses, as defined by RFC 9457 |
//! | `route` | an API operation, from which both its handler and its description are built |
//! | `call` | an admitted call, and its parameters |
//! | `v1` | the operations and their JSON types |
//! | `openapi` | the OpenAPI document |

use std::net::{IpAddr, Ipv6Addr};

use axum::{Router, extract::Request};
use quorate_coordinator_engine::{api::Api, config::Origin, intake::limit::Account};
use tokio_util::sync::CancellationToken;

pub use self::listener::Listener;
pub(crate) use self::problem::{Problem, forbid, refuse};

mod auth;
mod budget;
mod call;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod guard;
pub(crate) mod hexadecimal;
pub(crate) mod input;
mod listener;
mod openapi;
mod problem;
mod route;
mod v1;

/// The state shared by all handlers.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) api: Api,
    pub(crate) origin: Origin,
    /// Cancelled at shutdown, which ends long polls and streams.
    pub(crate) stopping: CancellationToken,
}

/// The caller's address, for rate limiting. An extension of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Remote(pub(crate) IpAddr);

impl Remote {
    fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            // One subscriber usually controls a whole /64.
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

/// The accounts against which a call with a session is counted.
pub(crate) struct SignedIn {
    /// The account for the rate limit.
    pub(crate) session: Account,
    /// The account for the connection and body limits.
    pub(crate) passkey: Account,
}

/// Finds the valid session of a call, if it has one.
type SessionFinder = dyn Fn(&Request) -> Option<SignedIn> + Send + Sync;

/// The routes outside `/v1`.
pub(crate) struct Pages {
    pub(crate) router: Router,
    pub(crate) session: Box<SessionFinder>,
}
