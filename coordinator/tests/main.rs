//! The integration tests. They form one binary, because each further one costs a link.

mod layering;
mod lifecycle;
mod service;
mod store;
