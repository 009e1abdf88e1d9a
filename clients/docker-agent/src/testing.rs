//! Helpers for tests.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

/// Time limit for each step of a test
const DEADLINE: Duration = Duration::from_secs(60);

/// Returns the result of a future, or fails the test after the time limit
pub(crate) async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(DEADLINE, future).await {
        Ok(value) => value,
        Err(_elapsed) => panic!("timeout after {DEADLINE:?}: {what}"),
    }
}

/// Starts a server with fixed replies by path; returns the path and body of each request it receives
pub(crate) fn mock_server(
    socket: &Path,
    answer: fn(&str) -> Value,
) -> mpsc::UnboundedReceiver<(String, Value)> {
    let listener = UnixListener::bind(socket).unwrap();
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let sender = sender.clone();
            tokio::spawn(async move {
                let mut stream = BufReader::new(stream);
                let request = read_request(&mut stream).await;
                let text = answer(&request.0).to_string();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", text.len());
                stream.write_all((head + &text).as_bytes()).await.unwrap();
                let _test_ended = sender.send(request);
            });
        }
    });
    requests
}

/// Returns the path and the body of the next request
pub(crate) async fn read_request(stream: &mut BufReader<UnixStream>) -> (String, Value) {
    let (mut path, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        if path.is_empty() {
            path = line.split(' ').nth(1).unwrap().to_owned();
        } else if let Some(text) = line.to_lowercase().strip_prefix("content-length:") {
            length = text.trim().parse().unwrap();
        } else if line == "\r\n" {
            break;
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.unwrap();
    (path, serde_json::from_slice(&body).unwrap_or_default())
}
