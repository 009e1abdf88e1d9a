//! One HTTP request on a unix socket, without the start of a program.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::wait::scaled;

/// Sends a request such as `GET /v1/status`, which must succeed; returns the JSON of the response, or null
pub fn call(socket: &Path, request: &str, body: Option<&Value>, deadline: Duration) -> Result<Value> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let length = body.len();
    let mut stream = UnixStream::connect(socket).with_context(|| format!("no server for {request}"))?;
    stream.set_read_timeout(Some(scaled(deadline)))?;
    // A response to this version has no chunks, and ends with its connection.
    let head = format!("{request} HTTP/1.0\r\nHost: lab\r\nContent-Type: application/json");
    stream.write_all(format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes())?;
    let mut response = String::new();
    let received = stream.read_to_string(&mut response);
    received.with_context(|| format!("no response to {request}"))?;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    ensure!(status.starts_with('2'), "{request}: {status} {}", body.trim());
    match body.is_empty() {
        true => Ok(Value::Null),
        false => serde_json::from_str(body).with_context(|| format!("{request} answered {body:?}")),
    }
}
