//! The parsers of bodies and queries, for [`crate::fuzzing`].
#![doc(hidden)]

use std::{net::Ipv4Addr, ops::RangeInclusive, sync::Arc, time::Duration};

use axum::{
    body::Bytes,
    extract::Request,
    response::{IntoResponse, Response},
};

use super::{budget::BodyMemory, input, listener::Connection, problem, v1::submission::Submission};

/// An error response.
#[derive(Debug)]
pub struct Problem(problem::Problem);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

/// Reads a JSON body of at most `most` bytes, as the first call of a new listener.
pub async fn json_body(
    mut request: Request,
    most: usize,
    timeout: Duration,
) -> Result<Vec<u8>, Problem> {
    let connection = Arc::new(Connection::new(Ipv4Addr::LOCALHOST.into()));
    request.extensions_mut().insert(Arc::<BodyMemory>::default().permit(connection, timeout));

    input::json_body(request, most).await.map_err(Problem)
}

/// Converts the body of a submission to a signed intent.
pub fn encode_submission(body: &[u8]) -> Result<Bytes, Problem> {
    input::parse(body).and_then(Submission::encode).map_err(Problem)
}

/// The parameters of a query string that have not been taken yet.
#[derive(Debug)]
pub struct Query(input::Query);

impl Query {
    pub fn parse(query: &str) -> Result<Self, Problem> {
        input::Query::parse(Some(query)).map(Self).map_err(Problem)
    }

    pub fn text(&mut self, key: &str) -> Option<String> {
        self.0.text(key)
    }

    pub fn finish(self) -> Result<(), Problem> {
        self.0.finish().map_err(Problem)
    }
}

/// Parses a numeric parameter.
pub fn number(field: &str, text: &str, range: RangeInclusive<u64>) -> Result<u64, Problem> {
    input::number(field, text, range).map_err(Problem)
}
