//! The `Host` header, which has no meaning on a unix socket.

use hyper::HeaderMap;
use hyper::header::{HOST, HeaderValue};

/// Replacement for an invalid value
const DEFAULT: HeaderValue = HeaderValue::from_static("docker");

/// Replaces a value that Docker refuses, such as the path of the socket, which some clients send
pub(super) fn sanitize(headers: &mut HeaderMap) {
    if let Some(host) = headers.get_mut(HOST)
        && !host.as_bytes().iter().all(|byte| is_host_character(*byte))
    {
        *host = DEFAULT;
    }
}

fn is_host_character(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:[]%".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_invalid_values() {
        for (host, expected) in [
            ("docker", "docker"),
            ("", ""),
            ("[::1]:2375", "[::1]:2375"),
            ("my.host:80", "my.host:80"),
            ("/var/run/docker.sock", "docker"),
            ("a b", "docker"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static(host));
            sanitize(&mut headers);
            assert_eq!(headers[HOST], expected);
        }
    }
}
