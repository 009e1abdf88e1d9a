use api::DockerHost;
use docker::create::HostnamePolicy;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use super::*;
use crate::dockerd::Actor;
use crate::policy::Settings;
use crate::testing::{in_time, mock_server, read_request};

fn watcher(directory: &TempDir) -> DockerWatcher {
    let weaved = crate::weaved::client(&directory.path().join("weaved.sock"));
    let settings = Settings {
        default_addresses: true,
        hostname: HostnamePolicy::default(),
        network: "weave".to_owned(),
        dns: true,
        dns_server: Some([10, 32, 0, 1].into()),
        dns_domain: Some("weave.local.".to_owned()),
        site: Default::default,
        as_weave_net: false,
    };
    DockerWatcher {
        incomplete: Notify::new(),
        docker: Dockerd::new(DockerHost::Unix(directory.path().join("docker.sock"))),
        weaved: weaved.clone(),
        cache: Arc::new(EndpointCache::default()),
        images: Arc::default(),
        policies: Arc::new(Policies::new(settings, weaved)),
        network: "weave".to_owned(),
    }
}

/// Replies of a Docker with one container from the proxy and another one
fn docker(path: &str) -> Value {
    match path.split('?').next().unwrap() {
        "/networks" => json!([
            {"Id": "n1", "Driver": "weave", "IPAM": {"Driver": "null"}},
            {"Id": "n2", "Driver": "weave", "IPAM": {"Driver": "weave"},
             "Options": {"works.weave.multicast": "false"}},
        ]),
        "/containers/json" => json!([{"Id": "c1"}, {"Id": "c2"}]),
        "/containers/c1/json" => json!({
            "Id": "c1",
            "Config": {"Labels": {"app": "web"}},
            "Name": "/a1", "NetworkSettings": {"Networks": {
                "bridge": {"NetworkID": "n0", "EndpointID": "e0", "DriverOpts": null},
                "weave": {"NetworkID": "n1", "EndpointID": "e1", "DriverOpts": {"works.weave.container": "c1"}},
            }},
        }),
        "/containers/c2/json" => json!({
            "Name": "/a2", "NetworkSettings": {"Networks": {
                "weave": {"NetworkID": "n1", "EndpointID": "0123456789abcdef", "IPAddress": "10.32.0.2"},
                "n2": {"NetworkID": "n2", "EndpointID": "e2", "IPAddress": "10.3.0.2", "Aliases": ["db", "no name"]},
            }},
        }),
        _other => Value::Null,
    }
}

fn event(kind: &str, action: &str, id: &str, attributes: &[(&str, &str)]) -> Event {
    let attributes = attributes.iter();
    Event {
        kind: kind.to_owned(),
        unix_ns: 0,
        action: action.to_owned(),
        actor: Actor {
            id: id.to_owned(),
            attributes: attributes
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        },
    }
}

#[tokio::test]
async fn loads_existing_containers_and_releases_removed_one() {
    let directory = tempdir().unwrap();
    let _docker = mock_server(&directory.path().join("docker.sock"), docker);
    let mut weaved = mock_server(&directory.path().join("weaved.sock"), |_| Value::Null);
    let watcher = watcher(&directory);
    watcher.load_containers(Some("n1")).await.unwrap();
    for (endpoint, key, by_proxy) in [
        ("e1", "c1", true),
        ("0123456789abcdef", "endpoint:0123456789ab", false),
        ("e2", "address:10.3.0.2", false),
    ] {
        let known = watcher.cache.get(endpoint).unwrap();
        assert_eq!((known.container.as_str(), known.by_proxy), (key, by_proxy));
    }
    assert_eq!(watcher.cache.get("e0"), None);
    let has_multicast = ["n1", "n2"].map(|network| watcher.cache.network(network).has_multicast);
    assert_eq!(has_multicast, [true, false]);
    // Names may have been lost before.
    for expected in [
        ["rename", "address:10.3.0.2", "a2.weave.local"],
        ["add", "address:10.3.0.2", "db.weave.local"],
        ["rename", "endpoint:0123456789ab", "a2.weave.local"],
    ] {
        assert_eq!(next_name(&mut weaved).await, expected);
    }
    while let Ok((path, _labels)) = weaved.try_recv() {
        assert_eq!(path, routes::CHANGE_LABELS.path);
    }
    watcher
        .on_event(&event("container", "destroy", "c1", &[]), &mut None)
        .await;
    let request = in_time("request to weaved", weaved.recv()).await.unwrap();
    assert_eq!(
        request,
        ("/v1/containers/forget".to_owned(), json!({"container": "c1"}))
    );
    assert!(weaved.try_recv().is_err());
}

#[tokio::test]
async fn notices_the_stop_of_docker_while_a_request_waits_at_its_socket() {
    let directory = tempdir().unwrap();
    let socket = UnixListener::bind(directory.path().join("docker.sock")).unwrap();
    let watcher = watcher(&directory);
    let answer = async |length: usize| {
        let mut stream = BufReader::new(socket.accept().await.unwrap().0);
        read_request(&mut stream).await;
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{{}}");
        stream.write_all(response.as_bytes()).await.unwrap();
        stream
    };
    let wait_for_readiness = async |is_ready: bool| {
        while watcher.cache.last_addresses.is_docker_ready() != is_ready {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let stopping_docker = async {
        let _ping = answer(2).await;
        let events = answer(1000).await;
        let _info = answer(2).await;
        wait_for_readiness(true).await;
        drop(events);
        wait_for_readiness(false).await;
    };

    tokio::select! {
        ended = watcher.synchronize() => panic!("the stop is unnoticed until {ended:?}"),
        () = in_time("the stop of Docker", stopping_docker) => {}
    }
}

#[tokio::test]
async fn reconnects_containers_of_a_removed_network() {
    let directory = tempdir().unwrap();
    let mut docker = mock_server(&directory.path().join("docker.sock"), |path| match path {
        "/containers/c2/json" => json!({"NetworkSettings": {"Networks": {"weave": {"NetworkID": ""}}}}),
        _other => docker(path),
    });
    let _weaved = mock_server(&directory.path().join("weaved.sock"), |_| Value::Null);
    watcher(&directory).load_containers(Some("n3")).await.unwrap();
    let mut connected = Vec::new();
    while let Ok((path, body)) = docker.try_recv() {
        if path == "/networks/weave/connect" {
            connected.push(body["Container"].clone());
        }
    }
    assert_eq!(connected, ["c1"], "c2 never started, and has no network id");
}

#[tokio::test]
async fn names_container_that_joined_without_the_proxy() {
    let directory = tempdir().unwrap();
    let _docker = mock_server(&directory.path().join("docker.sock"), docker);
    let mut weaved = mock_server(&directory.path().join("weaved.sock"), |_| json!([]));
    let watcher = watcher(&directory);
    for (container, kind, network) in [
        ("c1", "weave", "n1"),
        ("c2", "bridge", "n1"),
        ("c2", "weave", "n1"),
        ("c2", "weave", "n2"),
    ] {
        let attributes = [("container", container), ("type", kind)];
        watcher
            .on_event(&event("network", "connect", network, &attributes), &mut None)
            .await;
    }
    let (path, request) = weaved.try_recv().unwrap();
    assert_eq!(path, routes::CHANGE_LABELS.path);
    assert_eq!(request["labels"], json!({"app": "web"}));
    for expected in [
        ["rename", "endpoint:0123456789ab", "a2.weave.local"],
        ["rename", "address:10.3.0.2", "a2.weave.local"],
        ["add", "address:10.3.0.2", "db.weave.local"],
    ] {
        assert_eq!(next_name(&mut weaved).await, expected);
    }
    assert!(weaved.try_recv().is_err());
}

#[tokio::test]
async fn names_follow_a_start_only_if_the_early_ones_have_failed_or_changed() {
    type Replies = fn(&str) -> Value;
    let accepting: Replies = |path| match path == routes::ADD_NAMES.path {
        true => json!([]),
        false => Value::Null,
    };
    let failing: Replies = |_path| json!(0);
    for (replies, early_aliases, repeats) in [
        (accepting, json!(["db", "no name"]), false),
        (accepting, json!([]), true),
        (failing, json!(["db", "no name"]), true),
    ] {
        let directory = tempdir().unwrap();
        let _docker = mock_server(&directory.path().join("docker.sock"), |path| match path {
            "/networks/n2" => json!({"Name": "n2", "Containers": {"c2": {"EndpointID": "e2", "Name": "a2"}}}),
            _other => docker(path),
        });
        let mut weaved = mock_server(&directory.path().join("weaved.sock"), replies);
        let watcher = watcher(&directory);
        let mut early = docker("/containers/c2/json");
        early["NetworkSettings"]["Networks"]["n2"]["Aliases"] = early_aliases;
        let early: Arc<Container> = Arc::new(serde_json::from_value(early).unwrap());
        let key = "address:10.3.0.2".parse().unwrap();
        watcher.cache.remember_inspection(&early);
        watcher.store(early.connected_to("n2").unwrap(), &key);
        let join = json!({"NetworkID": "n2", "EndpointID": "e2", "SandboxKey": "/run/docker/netns/2"});
        let join = crate::labels::Joiner::new(serde_json::from_value(join).unwrap());
        watcher.name_joining(&key, &join).await.unwrap();
        assert_eq!(next_name(&mut weaved).await[2], "a2.weave.local");
        while weaved.try_recv().is_ok() {}

        watcher.on_container_connected("c2", "n2").await.unwrap();

        let mut requests = std::iter::from_fn(|| weaved.try_recv().ok());
        assert_eq!(
            requests.any(|(path, _body)| path == routes::ADD_NAMES.path),
            repeats
        );
    }
}

/// Replies of a Docker that renamed containers: two with a name from Docker, and one whose client chose the DNS name
fn renaming(path: &str) -> Value {
    let by_proxy = |options: Value, endpoint: &str| {
        json!({"Id": options["works.weave.container"], "Name": "/new", "NetworkSettings": {"Networks": {
            "weave": {"NetworkID": "n1", "EndpointID": endpoint, "DriverOpts": options, "Aliases": ["a1"]},
        }}})
    };
    match path {
        "/containers/c1/json" => by_proxy(
            json!({"works.weave.container": "c1", "works.weave.name": "a1.weave.local", "works.weave.called": "a1"}),
            "e1",
        ),
        "/containers/c3/json" => by_proxy(
            json!({"works.weave.container": "c3", "works.weave.name": "own.weave.local"}),
            "e3",
        ),
        "/containers/c4/json" => by_proxy(
            json!({"works.weave.container": "c4", "works.weave.name": "a4.weave.local", "works.weave.called": "a4"}),
            "",
        ),
        _other => docker(path),
    }
}

#[tokio::test]
async fn renames_container_unless_client_chose_the_name() {
    let directory = tempdir().unwrap();
    let _docker = mock_server(&directory.path().join("docker.sock"), renaming);
    let mut weaved = mock_server(&directory.path().join("weaved.sock"), |_| Value::Null);
    let watcher = watcher(&directory);
    for container in ["c3", "c4", "c1", "c2"] {
        let renamed = event("container", "rename", container, &[("oldName", "/a1")]);
        watcher.on_event(&renamed, &mut None).await;
    }
    for expected in [
        ["add", "c3", "a1.weave.local"],
        ["rename", "c1", "new.weave.local"],
        ["rename", "address:10.3.0.2", "a2.weave.local"],
        ["add", "address:10.3.0.2", "db.weave.local"],
        ["rename", "endpoint:0123456789ab", "a2.weave.local"],
        ["rename", "c2", "a2.weave.local"],
    ] {
        assert_eq!(next_name(&mut weaved).await, expected);
    }
    assert!(weaved.try_recv().is_err());
    let renamed = ["c1", "c3", "c4"].map(|id| watcher.cache.renamed(&id.parse().unwrap()));
    let new = Some("new.weave.local".to_owned());
    assert_eq!(renamed, [new.clone(), None, new]);
    watcher
        .on_event(&event("container", "destroy", "c4", &[]), &mut None)
        .await;
    assert_eq!(watcher.cache.renamed(&"c4".parse().unwrap()), None);
}

/// Returns action, container and name of the next request to weaved about a name
async fn next_name(weaved: &mut mpsc::UnboundedReceiver<(String, Value)>) -> [String; 3] {
    let (path, request) = loop {
        let next = in_time("request to weaved", weaved.recv()).await.unwrap();
        if next.0.starts_with("/v1/names/") {
            break next;
        }
    };
    let action = path.strip_prefix("/v1/names/").unwrap().to_owned();
    let text = |name: &str| request[name].as_str().unwrap().to_owned();
    [action, text("container"), text("name")]
}

/// Ids of removed containers
const REMOVED: [&str; 2] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0000000000000000000000000000000000000000000000000000000000000001",
];

/// Replies of a weaved with interfaces of this Docker, of removed containers, and of others
fn attached(path: &str) -> Value {
    let one = |container: &str, netns: Option<&str>| json!({"container": container, "netns": netns, "mac": "02:00:00:00:00:01", "addresses": []});
    match path {
        "/v1/containers" => json!([
            one("endpoint:0123456789ab", Some("/var/run/docker/netns/2")),
            one("address:10.3.0.2", None),
            one(REMOVED[0], None),
            one(REMOVED[1], Some("/run/docker/netns/3")),
            one("endpoint:ffffffffffff", Some("/run/elsewhere/netns/4")),
            one("address:10.3.0.9", None),
            one(&REMOVED[0].replace('0', "f"), Some("/proc/1234/ns/net")),
            one("blue", Some("blue")),
            one("weave:expose", None),
        ]),
        _other => Value::Null,
    }
}

#[tokio::test]
async fn removes_interfaces_unknown_to_docker() {
    let directory = tempdir().unwrap();
    let _docker = mock_server(&directory.path().join("docker.sock"), docker);
    let mut weaved = mock_server(&directory.path().join("weaved.sock"), attached);
    let watcher = watcher(&directory);
    let removed = [
        REMOVED[0],
        REMOVED[1],
        "address:10.3.0.9",
        "endpoint:ffffffffffff",
    ];
    let orphans = watcher.orphans().await.unwrap();
    let orphans: Vec<&str> = orphans.iter().map(|orphan| orphan.container.as_str()).collect();
    assert_eq!(orphans, removed);

    // An interface that has not joined its container may belong to a start, and is removed only after a second check.
    tokio::time::pause();
    let mut requests = Vec::new();
    let received = async {
        while requests.len() < 3 + removed.len() {
            requests.push(weaved.recv().await.unwrap());
        }
    };
    tokio::select! {
        () = watcher.remove_orphans() => panic!("returned although orphans exist"),
        () = received => {}
    }
    tokio::time::resume();
    let said: Vec<&str> = requests
        .iter()
        .map(|(path, body)| match path.as_str() {
            "/v1/endpoints/abandon" => body["container"].as_str().unwrap(),
            path => path,
        })
        .collect();
    let list = "/v1/containers";
    assert_eq!(
        said,
        [list, list, removed[1], removed[3], list, removed[0], removed[1]]
    );
}

#[tokio::test]
async fn repeats_synchronization_until_docker_and_weaved_are_back() {
    let directory = tempdir().unwrap();
    let (watcher, mut pause) = (watcher(&directory), RESTORE_DELAY);
    assert!(watcher.restore(&mut pause).await.is_some());
    let _docker = mock_server(&directory.path().join("docker.sock"), |path| match path {
        "/networks/weave" => json!({"Id": "n1", "Driver": "weave"}),
        _other => docker(path),
    });
    assert!(watcher.restore(&mut pause).await.is_some());
    let mut weaved = mock_server(&directory.path().join("weaved.sock"), |path| {
        match path == routes::ADD_NAMES.path {
            true => json!([]),
            false => Value::Null,
        }
    });
    assert_eq!(watcher.restore(&mut pause).await, None);
    assert_eq!(weaved.recv().await.unwrap().0, routes::REPORT_NETWORKS.path);
    assert_eq!(next_name(&mut weaved).await[2], "a2.weave.local");
}
