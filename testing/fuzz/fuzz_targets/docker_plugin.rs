//! Requests of Docker to network and IPAM drivers, and inspections of containers.
#![no_main]

use docker::connected::{Connected, Network, Networks, container_key, is_endpoint_key};
use docker::plugin::{
    AddressReleased, AddressRequest, Call, CreateEndpoint, CreateNetwork, DeleteNetwork, EndpointRef, Join,
    Pool, PoolReleased, PoolRequest, parse_request,
};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _call = Call::of(&String::from_utf8_lossy(bytes));
    let _network = parse_request::<CreateNetwork>(bytes);
    let _network = parse_request::<DeleteNetwork>(bytes);
    let _endpoint = parse_request::<CreateEndpoint>(bytes);
    let _endpoint = parse_request::<EndpointRef>(bytes);
    let _join = parse_request::<Join>(bytes);
    let _released = parse_request::<PoolReleased>(bytes);
    let _released = parse_request::<AddressReleased>(bytes);
    let default = "10.32.0.0/12".parse().expect("a subnet");
    if let Ok(request) = parse_request::<PoolRequest>(bytes)
        && let Ok(pool) = Pool::of(&request, default)
    {
        let _chosen = pool.allocation_range();
        let _address = pool.address(&String::from_utf8_lossy(bytes));
    }
    if let Ok(request) = parse_request::<AddressRequest>(bytes) {
        let _gateway = request.is_gateway();
    }
    let networks = parse_request::<Network>(bytes).map(|network| {
        let _multicast = network.has_multicast();
        Networks::of("weave", [network])
    });
    if let Ok(connected) = parse_request::<Connected>(bytes) {
        let _key = connected.container_key(&networks.unwrap_or_default());
        let _aliases = connected.aliases("5f3a").count();
    }
    if let Ok(serde_json::Value::Object(options)) = serde_json::from_slice(bytes) {
        let key = container_key(&options, "5f3a", "10.32.0.1");
        let _driver = is_endpoint_key(&key);
    }
});
