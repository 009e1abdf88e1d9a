//! The input of weave-cni: configurations, variables, results of other plugins, and calls of podman.
#![no_main]

use cni::call::Config;
use cni::netavark::{self, Call};
use cni::outcome::Outcome;
use model::fuzz::Input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut input = Input::new(bytes);
    let arguments = String::from_utf8_lossy(input.piece());
    let text = input.rest();
    let variables = |name: &str| {
        Some(if name == "CNI_ARGS" {
            arguments.to_string()
        } else {
            "c1".to_owned()
        })
    };
    let given = Outcome::parse(text).unwrap_or_default();
    let mut requests = Vec::new();
    if let Ok(config) = Config::parse(text) {
        requests.extend(config.request(&variables, "10.32.0.0/12".parse().ok()));
        requests.extend(config.delegated_request(&variables, &given));
        let printed = given.to_json(config.version().expect("it was checked"));
        Outcome::parse(printed.to_string().as_bytes()).expect("a result can be read again");
    }
    let _network = netavark::create(text);
    if let Ok(call) = Call::parse(text) {
        requests.extend(call.request("/n", None));
        let _ports = call.portmap();
    }
    for request in requests {
        serde_json::to_string(&request).expect("a request can be sent");
    }
});
