//! Tests of the proxy with a mock of Docker.

mod creation;
mod setup;
mod streams;
mod transport;
