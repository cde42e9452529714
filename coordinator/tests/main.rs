//! The integration tests. They form one binary, because each further one costs a link.

mod fixtures;
mod lifecycle;
mod service;
mod store;
