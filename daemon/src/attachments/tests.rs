//! Tests with the kernel, with a bridge as datapath; `ip` shows the results.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use api::{AddressSpecs, ContainerSpec, Endpoint, EndpointRequest, JoinRequest};
use control::TopologyRoutes;
use dataplane::{Datapath, DatapathConfig, Kernel};
use gossip::Topology;
use model::IfName;
use overlay::FastdpHere;
use serde_json::Value;
use service::repairs::Repairs;
use testkit::{on_a_host, sh};
use tokio::sync::mpsc;

use super::*;
use crate::driver::testing::mesh;

mod endpoint;
mod limits;
mod owner;
mod races;

const STATE: &str = "/run/state";

#[derive(Debug)]
struct WithoutPolicies;

impl Admission for WithoutPolicies {
    fn started(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn admit<'a>(&'a self, _record: &'a Record) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async { Ok(()) })
    }
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn adds_and_removes_addresses_individually_and_the_interface_with_the_last_one() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let attached = host.attach("one", &["10.1.0.1/24", "10.2.0.1/16"]).await.unwrap();
        assert_eq!(host.addresses("one"), ["10.1.0.1/24", "10.2.0.1/16"]);
        assert_eq!(texts(&attached.addresses), ["10.1.0.1/24", "10.2.0.1/16"]);

        let attached = host.attach("one", &["fd00::1/64"]).await.unwrap();
        let all = ["10.1.0.1/24", "10.2.0.1/16", "fd00::1/64"];
        assert_eq!(
            texts(&attached.addresses),
            all,
            "the response includes the earlier addresses"
        );
        assert_eq!(host.addresses("one"), all);

        let detached = host.detach("one", &["10.1.0.1/24"]).await.unwrap();
        assert_eq!(
            (texts(&detached.addresses), detached.interface_removed),
            (vec!["10.1.0.1/24".to_owned()], false)
        );
        assert_eq!(host.addresses("one"), ["10.2.0.1/16", "fd00::1/64"]);
        let detached = host.detach("one", &[]).await.unwrap();
        assert!(detached.interface_removed);
        assert!(!host.is_attached("one"));
        assert_eq!(host.listed(), [""; 0]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attaching_again_changes_nothing() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let first = host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let before = sh("ip -netns one -json address");
        let second = host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        assert_eq!(first, second);
        assert_eq!(sh("ip -netns one -json address"), before);
        assert_eq!(host.listed(), ["one 10.1.0.1/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn refuses_an_address_of_another_container() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.attach("one", &["10.1.0.1/24", "10.1.0.2/24"]).await.unwrap();
        // With any prefix length, also among other addresses.
        for addresses in [
            &["10.1.0.2/24"][..],
            &["10.1.0.2/16"],
            &["10.1.0.9/24", "10.1.0.2/24"],
        ] {
            let error = host.attach("two", addresses).await.unwrap_err();
            assert_eq!(error.kind, ErrorKind::Conflict);
            assert_eq!(error.message, "10.1.0.2 is in use by container one");
            assert!(!host.is_attached("two"), "{addresses:?}");
        }
        host.attach("two", &["10.1.0.3/24"]).await.unwrap();
        host.detach("one", &["10.1.0.2/24"]).await.unwrap();
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
        let listed = host.listed();
        assert_eq!(listed, ["one 10.1.0.1/24", "two 10.1.0.3/24 10.1.0.2/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn failed_attach_leaves_nothing_behind() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.attach("two", &["10.1.0.1/24"]).await.unwrap();
        let error = host
            .attach("two", &["10.5.0.1/24", "10.1.0.2/16"])
            .await
            .unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict);
        let expected = "10.1.0.2/16 overlaps 10.1.0.1/24 of the same container";
        assert!(error.message.starts_with(expected), "{}", error.message);
        assert_eq!(host.addresses("two"), ["10.1.0.1/24"]);

        sh("ip link delete weave");
        let error = host.attach("one", &["10.1.0.7/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Internal);
        assert!(!error.message.contains('\n'), "{error:?}");
        assert!(!host.is_attached("one"), "the bridge is missing: {error:?}");
        assert_eq!(host.listed(), ["two 10.1.0.1/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn reverts_an_attach_that_is_not_on_disk() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        host.container("two");
        let full = Path::new("/run/full");
        let _no_space = fs::write(full, vec![1; 8 << 20]);
        let error = host.attach("two", &["10.1.0.2/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Internal);
        assert!(
            error.message.contains("No space left on device") && !error.message.contains('\n'),
            "{error:?}"
        );
        assert!(!host.is_attached("two"));
        let error = host.attach("one", &["10.1.0.9/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Internal);
        assert_eq!(
            host.addresses("one"),
            ["10.1.0.1/24"],
            "the earlier address stays"
        );
        assert_eq!(host.listed(), ["one 10.1.0.1/24"]);

        fs::remove_file(full).unwrap();
        has_room_again(&host).await;
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
        assert_eq!(host.listed(), ["one 10.1.0.1/24", "two 10.1.0.2/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn detach_that_is_not_on_disk_reports_the_change() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.attach("one", &["10.1.0.1/24", "10.2.0.1/24"]).await.unwrap();
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
        let full = Path::new("/run/full");
        let _no_space = fs::write(full, vec![1; 8 << 20]);
        let error = host.detach("one", &["10.2.0.1/24"]).await.unwrap_err();
        let expected = "container one was detached from 10.2.0.1/24, but that is not on disk, and these addresses \
                        stay allocated if weaved is restarted before it is: the state file /run/state/weaved.redb \
                        cannot be read or written (free space on its file system, weaved goes on by itself): ";
        assert!(error.message.starts_with(expected), "{}", error.message);
        assert_eq!(host.addresses("one"), ["10.1.0.1/24"]);
        host.detach("two", &[]).await.unwrap_err();
        assert!(!host.is_attached("two"));
        assert_eq!(host.listed(), ["one 10.1.0.1/24"], "the current state");
        fs::remove_file(full).unwrap();
        has_room_again(&host).await;
        let kept = host.store.attachments::<Record>().unwrap();
        assert_eq!(kept.len(), 1);
    });
}

/// Waits until all changes are on a disk that was full
async fn has_room_again(host: &Host) {
    // A write that began earlier may still fail.
    let deadline = Instant::now() + Duration::from_secs(50);
    while let Err(error) = host.store.written().wait().await {
        assert!(Instant::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn refuses_to_detach_missing_containers_and_addresses() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let error = host.detach("one", &[]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotFound);
        assert_eq!(error.message, "container one is not attached");
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let error = host.detach("one", &["10.1.0.9/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotFound);
        assert_eq!(error.message, "container one does not have 10.1.0.9/24");
        assert_eq!(host.addresses("one"), ["10.1.0.1/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restores_containers_that_still_exist() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
        let links = host.close();
        sh("ip -netns two link delete ethwe");
        let host = Host::open(links).await;
        assert_eq!(host.listed(), ["one 10.1.0.1/24"]);
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn finds_running_containers_after_a_loss_of_the_state() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.attach("one", &["10.1.0.1/24", "fd00::1/64"]).await.unwrap();
        host.attach("two", &["10.1.0.2/24"]).await.unwrap();
        let links = host.close();
        fs::remove_dir_all(STATE).unwrap();

        let host = Host::open(links).await;
        assert_eq!(host.listed(), ["one 10.1.0.1/24 fd00::1/64", "two 10.1.0.2/24"]);
        let error = host.attach("two", &["10.1.0.1/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict);
        host.detach("one", &[]).await.unwrap();
        assert!(!host.is_attached("one"));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn finds_containers_of_a_runtime_after_a_loss_of_the_state() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let made = host.create("web", &["10.1.0.1/24"]).await.unwrap();
        host.move_in(&made, "one", "ethwe0");
        host.join("web", "one").await.unwrap();
        let mut process = Command::new("ip")
            .args(["netns", "exec", "one", "sleep", "1000"])
            .spawn()
            .unwrap();
        let links = host.close();
        fs::remove_dir_all(STATE).unwrap();

        let deadline = Instant::now() + Duration::from_secs(50);
        while sh("ip netns pids one").trim().is_empty() {
            assert!(Instant::now() < deadline, "no process in the namespace");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }

        let host = Host::open(links).await;
        let listed = host.listed();
        assert!(
            listed.len() == 1 && listed[0].ends_with(" 10.1.0.1/24"),
            "{listed:?}"
        );
        let again = host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        assert_eq!(again.container.as_str(), "web", "it is the same interface");
        host.leave("web").await;
        assert!(!host.is_attached("one"));
        process.kill().unwrap();
        process.wait().unwrap();
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn late_event_does_not_affect_a_new_device_with_the_same_name() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let device = host_end("one");
        host.detach("one", &[]).await.unwrap();
        host.attach("one", &["10.1.0.2/24"]).await.unwrap();
        host.device_removed(&device).await;
        assert_eq!(host.listed(), ["one 10.1.0.2/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn removes_a_container_that_ended() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let device = host_end("one");
        host.device_removed(&"vwnobody".parse().unwrap()).await;
        assert_eq!(host.listed().len(), 1);
        sh("ip netns delete one");
        wait_until_gone(&host.links, &device).await;
        host.device_removed(&device).await;
        assert_eq!(host.listed(), [""; 0]);
        let kept = host.store.attachments::<Record>().unwrap();
        assert_eq!(kept, [], "the record is removed");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restores_an_interface_that_is_deleted_before_its_first_check() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let host = Host::open(host.close()).await;
        sh("ip -n one link delete ethwe");
        host.device_removed(&host_end("one")).await;
        assert_eq!(host.listed(), ["one 10.1.0.1/24"]);
        assert!(sh("ip -n one -o address show dev ethwe").contains("10.1.0.1/24"));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restores_an_interface_that_was_removed_from_a_running_container() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "other"]).await;
        let attached = host.attach("one", &["10.1.0.1/24"]).await.unwrap();
        let mac = attached.mac.to_string();
        let device = host_end("one");
        let device = device.as_str();
        for line in [
            &format!("link delete {device}"),
            "-n one link delete ethwe",
            "-n one link set ethwe netns other",
            &format!("link set {device} netns other"),
            &format!("link set {device} nomaster"),
            &format!("link set {device} down"),
            "-n one address flush dev ethwe",
            "-n one link set ethwe down",
        ] {
            sh(&format!("ip {line}"));
            host.reconcile().await;
            let inside = sh("ip -n one -o address show dev ethwe");
            assert!(inside.contains("10.1.0.1/24"), "{line}: {inside}");
            let inside = sh("ip -n one -o link show ethwe");
            assert!(
                inside.contains(&mac) && inside.contains("LOWER_UP"),
                "{line}: {inside}"
            );
            let outside = sh(&format!("ip -o link show {device}"));
            assert!(
                outside.contains("master weave") && outside.contains("LOWER_UP"),
                "{line}: {outside}"
            );
            assert_eq!(host.listed(), ["one 10.1.0.1/24"]);
        }
        sh(&format!("ip link set {device} down"));
        sh(&format!("ip link set {device} name renamed"));
        host.reconcile().await;
        sh(&format!("ip link show {device}"));
        assert_eq!(host.repairs.problems(), []);
    });
}

/// Waits for the kernel, which removes a namespace after `ip` has ended
async fn wait_until_gone(links: &Links, device: &IfName) {
    let gone = async {
        while links.index(device).await.unwrap().is_some() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(50), gone).await.unwrap();
}

/// A host with a bridge
struct Host {
    links: Links,
    store: Arc<Store>,
    attachments: Attachments,
    datapath: Datapath,
    repairs: Repairs,
    /// Keeps the channel of the datapath open
    _inputs: mpsc::Receiver<dataplane::Event>,
}

impl Host {
    async fn open(links: Links) -> Self {
        // No task allocates addresses or adds names.
        Self::with_control(links, ControlClient::new(mpsc::channel(1).0, None)).await
    }

    async fn with_containers(links: Links, names: &[&str]) -> Self {
        let host = Self::open(links).await;
        for name in names {
            host.container(name);
        }
        host
    }

    async fn with_control(links: Links, network: ControlClient) -> Self {
        let (sender, inputs) = mpsc::channel(16);
        let plan = DatapathConfig {
            control_socket: None,
            name: "weave".parse().unwrap(),
            tap: "weave-sleeve".parse().unwrap(),
            tap_queues: 1,
            peer: topology().name(),
            vxlan_port: 6784,
            clear_neighbors: true,
            csum: true,
            accelerator: true,
            short_leases: false,
            accelerates_cards: true,
            overlay_mtu: 1400,
            returns_replies: false,
            has_ipv6: false,
            steers: true,
            awaits_policies: false,
        };
        let routes = TopologyRoutes::new(topology(), Arc::default());
        let opened = Datapath::open(
            plan,
            Kernel::Bridge(FastdpHere::NoOpenVSwitch, None),
            &links,
            routes,
            sender,
        );
        let datapath = opened.await.unwrap().0;
        let store = Arc::new(Store::open(Path::new(STATE)).unwrap());
        let records = watch::Sender::default();
        let dual_stack = DualStack::open(
            options::Ipv6Choice::Off,
            Arc::clone(&store),
            network.clone(),
            records.subscribe(),
        );
        let dual_stack = dual_stack.unwrap();
        let repairs = Repairs::default();
        let sources = crate::namespaces::Sources {
            floating: watch::Sender::default().subscribe(),
            accepts_routes: false,
            records: records.subscribe(),
            prefix: dual_stack.subscribe(),
            networks: watch::Sender::default().subscribe(),
            widening: endpoints::Widening::default(),
            device: "weave".parse().unwrap(),
            mac: datapath.mac().await.unwrap(),
            tables: netfilter::tables::Tables::new("weave".parse().unwrap(), repairs.clone()),
        };
        let registry = Registry::new(links.clone(), Arc::clone(&store), records);
        let attachments = Attachments::open(
            links.clone(),
            datapath.clone(),
            Arc::clone(&store),
            network.clone(),
            Settings {
                mtu: 1400,
                hold: Duration::ZERO,
                namespaces: Namespaces::new(sources, links.clone(), repairs.clone()),
                dual_stack,
                labels: ContainerLabels::open(Arc::clone(&registry)).unwrap(),
                names: Names::new(Arc::clone(&registry), network),
            },
            Subscribers {
                registry,
                admission: Box::new(WithoutPolicies),
                hosts: watch::Sender::default().subscribe(),
            },
        );
        Self {
            attachments: attachments.await.unwrap(),
            datapath,
            repairs,
            links,
            store,
            _inputs: inputs,
        }
    }

    /// Stops the daemon; devices stay
    fn close(self) -> Links {
        self.links
    }

    /// Handles the removal of a device
    async fn device_removed(&self, device: &IfName) {
        self.attachments.device_removed(device, &self.repairs).await;
    }

    /// Makes a complete check, as after an event; returns false if it has to be repeated
    async fn reconcile(&self) -> bool {
        let devices = self.datapath.set_up(false, Some(&self.repairs)).await.unwrap();
        self.attachments
            .reconcile(&devices, &Scope::All, &self.repairs)
            .await
    }

    fn container(&self, name: &str) {
        sh(&format!("ip netns add {name}"));
    }

    async fn attach(&self, container: &str, addresses: &[&str]) -> Result<Attached, ApiError> {
        self.attachments
            .attach(attach_request(container, addresses))
            .await
    }

    async fn detach(&self, container: &str, addresses: &[&str]) -> Result<Detached, ApiError> {
        let request = DetachRequest {
            container: ContainerSpec::Name(container.to_owned()),
            addresses: asked(addresses),
        };
        self.attachments.detach(request).await
    }

    async fn create(&self, container: &str, addresses: &[&str]) -> Result<Endpoint, ApiError> {
        let request = EndpointRequest {
            container: container.parse().unwrap(),
            addresses: asked(addresses),
            name: None,
        };
        self.attachments.create_endpoint(request, None).await
    }

    /// Moves the interface into a container, as a runtime does
    fn move_in(&self, made: &Endpoint, container: &str, name: &str) {
        let device = made.interface.as_str();
        sh(&format!("ip link set {device} netns {container} name {name}"));
        let address = made.addresses[0].to_string();
        sh(&format!("ip -netns {container} address add {address} dev {name}"));
        sh(&format!("ip -netns {container} link set {name} up"));
    }

    async fn join(&self, container: &str, netns: &str) -> Result<Attached, ApiError> {
        let request = JoinRequest {
            naming: api::InterfaceNaming::Alternative,
            dns_server: None,
            container: container.parse().unwrap(),
            netns: format!("/run/netns/{netns}"),
            multicast_route: false,
        };
        self.attachments.join_endpoint(request).await
    }

    async fn leave(&self, container: &str) {
        let container = container.parse().unwrap();
        self.attachments.delete_endpoint(&container).await.unwrap();
    }

    /// Returns the addresses of the interface in a container, according to `ip`
    fn addresses(&self, container: &str) -> Vec<String> {
        let found = sh(&format!("ip -netns {container} -json address show dev ethwe"));
        let found: Value = serde_json::from_str(&found).unwrap();
        let addresses = found[0]["addr_info"].as_array().unwrap();
        addresses
            .iter()
            .filter(|address| address["scope"] != "link")
            .map(|address| {
                let local = address["local"].as_str().unwrap();
                format!("{local}/{}", address["prefixlen"])
            })
            .collect()
    }

    /// Returns true if either end of a container's pair exists
    fn is_attached(&self, container: &str) -> bool {
        let inside = sh(&format!("ip -netns {container} -json link"));
        let device = host_end(container);
        let outside = sh("ip -json link");
        inside.contains("ethwe") || outside.contains(device.as_str())
    }

    /// Returns the list of `weavectl ps`
    fn listed(&self) -> Vec<String> {
        let listed = self.attachments.records().attachments().into_iter();
        listed
            .map(|each| format!("{} {}", each.container, texts(&each.addresses).join(" ")))
            .collect()
    }
}

fn topology() -> Arc<Topology> {
    Arc::clone(mesh().topology())
}

fn host_end(container: &str) -> IfName {
    link::host_end(&container.parse().unwrap(), &"ethwe".parse().unwrap())
}

fn texts(addresses: &[IpNetwork]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

fn asked(addresses: &[&str]) -> AddressSpecs {
    serde_json::from_value(serde_json::json!(addresses)).unwrap()
}

fn attach_request(container: &str, addresses: &[&str]) -> AttachRequest {
    AttachRequest {
        container: ContainerSpec::Name(container.to_owned()),
        addresses: asked(addresses),
        multicast_route: false,
        dns: false,
        name: None,
        id: None,
        force: false,
    }
}
