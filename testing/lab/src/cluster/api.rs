//! Requests to the API server without a start of kubectl for each, which takes seconds in a guest.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::Cluster;

/// The socket of `kubectl proxy`
#[derive(Debug)]
pub struct Api(PathBuf);

impl Cluster {
    /// Starts `kubectl proxy`, which ends with the lab
    pub fn api(&self) -> Result<Api> {
        self.sh("kubectl proxy --unix-socket proxy.sock >/dev/null 2>&1 &")?;
        self.wait("test -S proxy.sock")?;
        Ok(Api(self.control.files().join("proxy.sock")))
    }
}

impl Api {
    /// Sends a request, and fails unless it succeeds; a `PATCH` merges its body into the object
    pub fn send(&self, method: &str, path: &str, body: &Value) -> Result<()> {
        let kind = match method {
            "PATCH" => "merge-patch+json",
            _other => "json",
        };
        let body = body.to_string();
        let head = format!(
            "Host: localhost\r\nContent-Type: application/{kind}\r\nContent-Length: {}",
            body.len()
        );
        let mut stream = UnixStream::connect(&self.0)?;
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply)?;
        ensure!(reply.starts_with("HTTP/1.0 20"), "{method} {path}: {reply}");
        Ok(())
    }
}
