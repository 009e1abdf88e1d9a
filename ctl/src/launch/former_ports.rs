//! The ports on loopback that `weave launch` opens, as Weave Net did.

use std::net::TcpListener;

use options::{Layer, Source, Value};

/// The port, and the options that decide about it, of which the first opens it
const PORTS: [(&str, &[&str]); 2] = [
    ("6784", &["status-addr", "http-addr"]),
    ("6782", &["metrics-address"]),
];

/// Adds the options for the ports that nobody has decided about, and that are free
pub(super) fn add(given: &mut Layer, file: &Layer) {
    for (port, options) in PORTS {
        let address = format!("127.0.0.1:{port}");
        let is_off = |name: &str| matches!(given.value("default"), Some(Value::Texts(off)) if off.iter().any(|it| it == name));
        let is_decided = |name: &&str| given.has(name) || file.has(name) || is_off(name);
        let is_ours = |name: &&str| {
            let value = given.text(name).or_else(|| file.text(name));
            value.is_some_and(|value| value.rsplit(':').next() == Some(port))
        };
        let is_taken = ["port", "status-addr", "http-addr", "metrics-address"]
            .iter()
            .any(is_ours);
        if !options.iter().any(is_decided) && !is_taken && TcpListener::bind(&address).is_ok() {
            given.insert_text(options[0], &address, Source::Flag);
        }
    }
}
