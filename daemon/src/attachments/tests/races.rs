//! Changes that run at the same time.

use control::{IpamRequest, Request};
use futures_util::future::join_all;

use super::*;
use crate::driver::client_disconnect::Client;
use crate::driver::control_task::Input;

const ONE: &[&str] = &["10.1.0.1/24"];
const TWO: &[&str] = &["10.1.0.2/24"];

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attach_that_waits_for_the_disk_delays_no_other() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        host.store.close(Duration::from_secs(10));
        let attaches = join_all([host.attach("one", ONE), host.attach("two", TWO)]);
        tokio::select! {
            ended = attaches => panic!("no disk, but {ended:?}"),
            () = until(|| host.is_up("one") && host.is_up("two")) => {}
        }
        assert_eq!([host.addresses("one"), host.addresses("two")], [ONE, TWO]);
        assert_eq!(host.listed(), [""; 0], "neither is on disk");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attach_that_waits_for_an_address_delays_only_changes_of_its_interface() {
    on_a_host(|links| async move {
        let (sender, mut inputs) = mpsc::channel(1);
        let (stalled, mut allocations) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some(input) = inputs.recv().await {
                if let Input::Request(_, Request::Ipam(IpamRequest::Allocate { .. }), reply) = input {
                    stalled.send(reply).await.unwrap();
                }
            }
        });
        let host = Host::with_control(links, ControlClient::new(sender, None)).await;
        host.container("one");
        host.container("two");
        host.attach("one", ONE).await.unwrap();
        let (client, connection) = Client::of_connection();
        let others = async {
            let reply = allocations.recv().await.unwrap();
            host.attach("two", TWO).await.unwrap();
            sh("ip -n two address flush dev ethwe");
            assert!(!host.reconcile().await, "one is not checked");
            assert_eq!(host.addresses("two"), TWO);
            host.detach("two", &[]).await.unwrap();
            drop((connection, reply));
        };
        let (stalled, abandoned, ()) = tokio::join!(
            biased;
            host.attach("one", &["net:10.2.0.0/24"]),
            async {
                until(|| !host.attachments.0.registry.locks.keys().is_empty()).await;
                client.serve(host.attach("one", &["10.3.0.1/24"])).await
            },
            others
        );
        assert_eq!(stalled.unwrap_err().kind, ErrorKind::NotReady);
        assert_eq!(abandoned.unwrap_err().message, "the client closed its connection");
        assert_eq!(host.listed(), ["one 10.1.0.1/24"]);
        host.assert_consistent(&["one", "two"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attach_detach_and_repair_of_one_container_end_consistent() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        for round in 0..27 {
            // Each change begins after 0, 1 or 2 ms.
            let delay = |digit| tokio::time::sleep(Duration::from_millis(round / 3u64.pow(digit) % 3));
            host.attach("one", ONE).await.unwrap();
            sh("ip -n one link delete ethwe");
            let attach = async {
                delay(0).await;
                host.attach("one", TWO).await.unwrap();
            };
            let detach = async {
                delay(1).await;
                host.detach("one", &[]).await.unwrap();
            };
            let repair = async {
                delay(2).await;
                let device = host_end("one");
                tokio::join!(host.device_removed(&device), host.reconcile());
            };
            tokio::join!(attach, detach, repair);
            assert!(host.reconcile().await);
            host.assert_consistent(&["one"]);
            let listed = host.listed();
            assert!(listed.is_empty() || listed == ["one 10.1.0.2/24"], "{listed:?}");
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn one_of_several_containers_gets_the_addresses_that_all_request() {
    on_a_host(|links| async move {
        let containers = ["one", "two", "three"];
        let host = Host::with_containers(links, &containers).await;
        let results = join_all([
            host.attach("one", &["10.1.0.1/24", "10.2.0.1/24"]),
            host.attach("two", &["10.2.0.1/24", "10.1.0.1/24"]),
            host.attach("three", &["10.1.0.1/16"]),
        ]);
        let refused = results.await.into_iter().filter_map(Result::err);
        let kinds: Vec<_> = refused.map(|error| error.kind).collect();
        assert_eq!(kinds, [ErrorKind::Conflict; 2]);
        host.assert_consistent(&containers);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn two_ids_for_one_namespace_get_one_interface() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let other_id = AttachRequest {
            id: Some("other".parse().unwrap()),
            ..attach_request("one", TWO)
        };
        let (first, second) = tokio::join!(host.attach("one", ONE), host.attachments.attach(other_id));
        assert_eq!(first.unwrap().container, second.unwrap().container);
        assert_eq!((host.listed().len(), host.addresses("one").len()), (1, 2));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn removal_of_a_device_before_its_record_exists_is_not_lost() {
    on_a_host(|links| async move {
        let host = Host::open(links).await;
        let record = Record::new(InterfaceId::of("one".parse().unwrap()));
        let guard = host.attachments.0.registry.locks.interface(&record.id).await;
        let end_of_attach = async {
            host.attachments.0.registry.publish(&record);
            drop(guard);
        };
        tokio::join!(biased; host.device_removed(&record.host_if), end_of_attach);
        assert_eq!(host.listed(), [""; 0]);
    });
}

/// Waits for a state, up to the time limit of the test
async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

impl Host {
    fn is_up(&self, container: &str) -> bool {
        sh(&format!("ip -netns {container} -json link show up")).contains("ethwe")
    }

    /// Checks that the kernel, the list and the store agree, and that no lock is left
    fn assert_consistent(&self, containers: &[&str]) {
        let sorted = |addresses: Vec<String>| BTreeSet::from_iter(addresses);
        let attached = containers.iter().filter(|container| self.is_attached(container));
        let kernel = attached.map(|container| ((*container).to_owned(), sorted(self.addresses(container))));
        let kernel: BTreeSet<_> = kernel.collect();
        let entry = |record: &Record| (record.id.to_string(), sorted(texts(&record.addresses)));
        assert_eq!(kernel, self.attachments.records().iter().map(entry).collect());
        assert_eq!(
            kernel,
            self.store.attachments().unwrap().iter().map(entry).collect()
        );
        assert_eq!(self.attachments.0.registry.locks.keys(), []);
    }
}
