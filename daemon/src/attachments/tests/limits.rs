//! Limits of the kernel, and lookups that can have several results.

use super::*;

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn full_bridge_is_named_with_its_limit() {
    on_a_host(|links| async move {
        let host = Host::open(links).await;
        // The TAP is a port already.
        sh(
            "seq 511 | sed 's/.*/link add a& master weave type veth peer b&\\nlink set b& master weave/' | ip -batch -",
        );
        host.container("one");
        let attached = host.attach("one", &["10.1.0.1/24"]).await.unwrap_err();
        let created = host.create("one", &["10.1.0.1/24"]).await.unwrap_err();
        for error in [attached, created] {
            assert!(error.message.contains("the bridge has 1,023 ports"), "{error:?}");
        }
        assert!(!host.is_attached("one"));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn finds_unrecorded_containers_whose_interfaces_have_the_same_index() {
    on_a_host(|links| async move {
        let host = Host::open(links).await;
        for (name, address) in [("one", "10.1.0.1/24"), ("two", "10.1.0.2/24")] {
            host.container(name);
            let request = AttachRequest {
                id: Some(format!("id-of-{name}").parse().unwrap()),
                ..attach_request(name, &[address])
            };
            host.attachments.attach(request).await.unwrap();
        }
        let netns = NetnsRef::Name("two".to_owned()).open().unwrap();
        let start = || {
            tokio::process::Command::new("sleep")
                .arg("60")
                .kill_on_drop(true)
                .spawn()
        };
        let _process = netns.run(start).await.unwrap().unwrap();
        let found = unrecorded::find(&host.links, &BTreeSet::new()).await.unwrap();
        let addresses: Vec<_> = found.iter().flat_map(|record| texts(&record.addresses)).collect();
        // The second one has no process.
        assert_eq!(addresses, ["10.1.0.2/24", "10.1.0.1/24"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn finds_a_container_by_its_namespace_after_an_earlier_id_was_detached() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        for id in ["a", "b"] {
            let request = AttachRequest {
                id: Some(id.parse().unwrap()),
                ..attach_request("one", &["10.1.0.1/24"])
            };
            host.attachments.attach(request).await.unwrap();
            assert_eq!(host.detach("one", &[]).await.unwrap().container.as_str(), id);
        }
    });
}
