//! Interfaces that a container runtime moves.

use super::*;

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn completes_an_interface_that_the_runtime_moved() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let made = host.create("web", &["10.1.0.1/24", "10.2.0.1/16"]).await.unwrap();
        let again = host.create("web", &["10.1.0.1/24", "10.2.0.1/16"]).await.unwrap();
        assert_eq!(made, again, "the interface still waits");
        assert_eq!(host.listed(), ["web 10.1.0.1/24 10.2.0.1/16"]);

        host.move_in(&made, "one", "ethwe0");
        let joined = host.join("web", "one").await.unwrap();
        assert_eq!(joined.interface.as_str(), "ethwe0");
        assert_eq!(
            (joined.mac, texts(&joined.addresses)),
            (made.mac, texts(&made.addresses))
        );
        assert_eq!(
            host.addresses("one"),
            ["10.1.0.1/24", "10.2.0.1/16"],
            "by the alternative name"
        );
        let routes = sh("ip -netns one route show 224.0.0.0/4");
        assert_eq!(routes, "", "the runtime sets it");

        let request = AttachRequest {
            container: ContainerSpec::Path("/run/netns/one".to_owned()),
            id: Some("web".parse().unwrap()),
            ..attach_request("one", &["10.3.0.1/24"])
        };
        let attached = host.attachments.attach(request).await.unwrap();
        assert_eq!(attached.interface.as_str(), "ethwe0", "no second one");

        let links = host.close();
        let host = Host::open(links).await;
        host.leave("web").await;
        assert!(!host.is_attached("one"));
        assert_eq!(host.listed(), [""; 0]);
        host.leave("web").await;
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restarted_container_gets_a_new_interface() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one", "two"]).await;
        let first = host.create("web", &["10.1.0.1/24"]).await.unwrap();
        host.move_in(&first, "one", "ethwe0");
        host.join("web", "one").await.unwrap();
        // The runtime was killed, and did not report the end of the container.
        let second = host.create("web", &["10.1.0.1/24"]).await.unwrap();
        assert_ne!(first.mac, second.mac);
        host.move_in(&second, "two", "ethwe0");
        host.join("web", "two").await.unwrap();
        assert_eq!(host.addresses("two"), ["10.1.0.1/24"]);
        let before = sh("ip -netns one -json link");
        assert!(!before.contains("ethwe0"), "{before}");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn does_not_join_an_interface_that_was_not_moved() {
    on_a_host(|links| async move {
        let host = Host::with_containers(links, &["one"]).await;
        let error = host.join("web", "one").await.unwrap_err();
        assert_eq!(
            error.kind,
            ErrorKind::NotFound,
            "there is no interface: {error:?}"
        );
        host.create("web", &["10.1.0.1/24"]).await.unwrap();
        let error = host.join("web", "one").await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotFound, "{error:?}");
        let error = host.create("db", &["10.1.0.1/24"]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict, "{error:?}");
    });
}
