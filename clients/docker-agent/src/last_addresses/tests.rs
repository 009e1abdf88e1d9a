use api::DockerHost;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use super::*;
use crate::testing::{in_time, mock_server};

const WEB: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 1);
const DB: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 2);

#[tokio::test]
async fn the_only_container_that_starts_gets_its_address() {
    for (starting, expected) in [
        (&["web"][..], Some(WEB)),
        (&["db"], Some(DB)),
        (&["db", "elsewhere"], Some(DB)),
        (&["new"], None),
        (&["db", "new"], None),
        (&["db", "web"], None),
    ] {
        let setup = Setup::new(starting);
        assert_eq!(setup.claim(None).await, expected, "{starting:?}");
    }
}

#[tokio::test]
async fn a_name_from_docker_tells_containers_apart_that_start_together() {
    let setup = Setup::new(&["db", "web", "new"]);
    setup.addresses.rename("db", "store");
    for (name, expected) in [("web", Some(WEB)), ("store", Some(DB)), ("db", None)] {
        assert_eq!(setup.claim(Some(name)).await, expected, "{name}");
    }
}

#[tokio::test]
async fn a_starting_docker_asks_for_the_only_container_with_a_restart_policy_and_several_take_turns() {
    let setup = Setup::new(&["db", "web"]);
    let weaved = crate::weaved::client(&setup.directory.path().join("weaved.sock"));
    let starting = Dockerd::new(DockerHost::Unix(setup.directory.path().join("absent.sock")));
    setup.addresses.set_docker_ready(false);
    for (name, address, expected) in [("db", DB, Ok(Some(DB))), ("web", WEB, Err(Deferred))] {
        setup.addresses.insert(LastAddress {
            has_restart_policy: true,
            ..last(name, address)
        });
        let claimed = setup.addresses.claim(&weaved, &starting, None, |_| true).await;
        assert_eq!(claimed, expected, "{name}");
    }
    for (name, address) in [("db", DB), ("web", WEB)] {
        let _turn = setup.addresses.take_turn(name).await.unwrap();
        assert_eq!(setup.claim(None).await, Some(address), "{name}");
    }
    assert!(setup.addresses.take_turn("new").await.is_none());
}

#[tokio::test]
async fn an_address_that_weaved_does_not_confirm_is_not_claimed() {
    let setup = Setup::new(&["web"]);
    std::fs::remove_file(setup.directory.path().join("weaved.sock")).unwrap();
    assert_eq!(setup.claim(None).await, None);
}

#[tokio::test]
async fn weaved_keeps_an_address_from_the_end_of_its_container_until_the_removal() {
    let directory = tempdir().unwrap();
    let socket = directory.path().join("weaved.sock");
    let mut requests = mock_server(&socket, |_| Value::Null);
    let (weaved, addresses) = (crate::weaved::client(&socket), LastAddresses::default());
    addresses.insert(last("web", WEB));

    addresses.on_endpoint_removed(&weaved, DB).await;
    addresses.on_endpoint_removed(&weaved, WEB).await;
    addresses.forget(&weaved, |id| id == "web").await;

    for expected in [routes::PREPARE_ENDPOINT.path, routes::FORGET_CONTAINER.path] {
        let (path, request) = in_time(expected, requests.recv()).await.unwrap();
        assert_eq!(
            (path.as_str(), &request["container"]),
            (expected, &json!("stopped:10.3.0.1"))
        );
    }
    assert!(!addresses.contains(WEB));
}

#[tokio::test]
async fn the_file_adds_only_what_is_not_outdated() {
    let setup = Setup::new(&[]);
    let path = setup.directory.path().join("addresses.json");
    setup.addresses.write(&path).await.unwrap();
    let next = LastAddresses::default();
    let moved = last("web", Ipv4Addr::new(10, 3, 0, 9));
    next.insert(moved.clone());

    next.read(&path).await.unwrap();

    assert_eq!(
        Vec::from_iter(next.lock().values().cloned()),
        [last("db", DB), moved]
    );
}

/// Stopped containers `web` and `db` with last addresses, `new` that never ran, and `elsewhere` on another network
struct Setup {
    directory: TempDir,
    addresses: LastAddresses,
}

impl Setup {
    fn new(starting: &'static [&'static str]) -> Self {
        let directory = tempdir().unwrap();
        mock_server(&directory.path().join("weaved.sock"), weaved);
        let listener = UnixListener::bind(directory.path().join("docker.sock")).unwrap();
        tokio::spawn(docker(listener, starting));
        let addresses = LastAddresses::default();
        addresses.set_docker_ready(true);
        addresses.insert(last("web", WEB));
        addresses.insert(last("db", DB));
        Self { directory, addresses }
    }

    async fn claim(&self, name: Option<&str>) -> Option<Ipv4Addr> {
        let weaved = crate::weaved::client(&self.directory.path().join("weaved.sock"));
        let docker = Dockerd::new(DockerHost::Unix(self.directory.path().join("docker.sock")));
        self.addresses
            .claim(&weaved, &docker, name, |_| true)
            .await
            .unwrap()
    }
}

fn last(name: &str, address: Ipv4Addr) -> LastAddress {
    LastAddress {
        address: Ipv4Network::new(address, 24).unwrap(),
        network: "n1".to_owned(),
        container: name.to_owned(),
        name: name.to_owned(),
        has_restart_policy: false,
        is_in_use: false,
    }
}

fn weaved(path: &str) -> Value {
    match path == routes::IPAM.path {
        true => json!({
            "state": "ready", "range": "10.3.0.0/16", "default_subnet": "10.3.0.0/16", "active": 0, "owners": [],
        }),
        false => Value::Null,
    }
}

/// Serves the list, and the inspections of all containers but those that start
async fn docker(listener: UnixListener, starting: &[&str]) {
    let listed = [("web", "n1"), ("db", "n1"), ("new", ""), ("elsewhere", "n2")].map(
        |(id, network)| json!({"Id": id, "NetworkSettings": {"Networks": {"n": {"NetworkID": network}}}}),
    );
    let body = json!(listed).to_string();
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut open = Vec::new();
    loop {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        if !starting.iter().any(|id| line.contains(&format!("/{id}/"))) {
            let _has_given_up = stream.write_all(response.as_bytes()).await;
        }
        open.push(stream);
    }
}
