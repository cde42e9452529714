//! The integration tests. They form one binary, because each further one costs a link.

mod channel;
mod generated;
