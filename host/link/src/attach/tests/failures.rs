use super::*;

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn failed_step_undoes_new_attachment() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12", "10.48.0.5/24"]);
        requested.master = Some(bridge.index);
        let plan = requested.plan(&links).await.unwrap();
        assert_eq!(plan.steps().len(), 9);
        fails_cleanly_at_every_step(&links, &plan).await;
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn failed_step_undoes_completion_of_an_attachment() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        let container = named_container("c1");
        add_unconfigured_pair();
        let mut requested = attach(container, &["10.32.0.5/12", "10.48.0.5/24"]);
        requested.master = Some(bridge.index);
        let plan = requested.plan(&links).await.unwrap();
        assert_eq!(plan.steps().len(), 9);
        assert!(!plan.steps().contains(&Step::CreatePair));
        fails_cleanly_at_every_step(&links, &plan).await;
    });
}

async fn fails_cleanly_at_every_step(links: &Links, plan: &AttachPlan) {
    let before = snapshot(&["c1"]);
    for failing in 0..plan.steps().len() {
        let result = plan
            .apply_unless(links, |step| (step == failing).then(|| kernel(Errno::ENOMEM)))
            .await;
        let AttachError::Step { step, left, .. } = result.unwrap_err() else {
            panic!("unexpected type of error");
        };
        assert_eq!(step, plan.steps()[failing]);
        assert!(left.is_empty(), "{left:?}");
        assert_same(&snapshot(&["c1"]), &before, plan.steps()[failing]);
    }
    plan.apply(links).await.unwrap();
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn step_rejected_by_the_kernel_undoes_all() {
    with_test_host(|links| async move {
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12"]);
        requested.master = Some(4711);
        let before = snapshot(&["c1"]);
        let plan = requested.plan(&links).await.unwrap();
        let error = plan.apply(&links).await.unwrap_err();
        assert!(
            matches!(
                error,
                AttachError::Step {
                    step: Step::SetMaster(4711),
                    ..
                }
            ),
            "{error:?}"
        );
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn container_that_ends_during_attachment_leaves_nothing() {
    with_test_host(|links| async move {
        let before = snapshot(&[]);
        for dying in 0..=7 {
            let mut process = Process::start();
            let requested = attach(process.netns(), &["10.32.0.5/12"]);
            let plan = requested.plan(&links).await.unwrap();
            assert_eq!(plan.steps().len(), 6);
            let result = plan
                .apply_unless(&links, |step| {
                    if step == dying {
                        process.kill();
                    }
                    None
                })
                .await;
            if dying <= plan.steps().len() {
                let error = result.unwrap_err();
                assert!(
                    matches!(error, AttachError::Netns(NetnsError::NoProcess(_))),
                    "{error:?}"
                );
            } else {
                assert!(result.unwrap().undo(&links).await.is_empty());
            }
            assert_same(&snapshot(&[]), &before, format!("died before step {dying}"));
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn missing_or_replaced_namespace_is_rejected_without_changes() {
    with_test_host(|links| async move {
        let before = snapshot(&[]);
        let requested = attach(named_container("c1"), &["10.32.0.5/12"]);
        // This keeps the kernel from giving its inode number to the next namespace.
        let _first = requested.netns.open().unwrap();
        let plan = requested.plan(&links).await.unwrap();
        run("ip", &["netns", "del", "c1"]);
        let error = plan.apply(&links).await.unwrap_err();
        assert!(
            matches!(error, AttachError::Netns(NetnsError::Gone(_))),
            "{error:?}"
        );
        named_container("c1");
        let error = plan.apply(&links).await.unwrap_err();
        assert!(matches!(error, AttachError::OtherNetns(_)), "{error:?}");
        assert_same(&snapshot(&[]), &before, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn does_not_attach_the_namespace_of_the_host() {
    with_test_host(|links| async move {
        let own = NetnsRef::Path("/proc/thread-self/ns/net".into());
        let error = plan_error(&links, attach(own.clone(), &["10.32.0.5/12"])).await;
        assert!(
            matches!(error, AttachError::Netns(NetnsError::Host(_))),
            "{error:?}"
        );
        let error = detach(own, &[]).plan(&links).await.unwrap_err();
        assert!(
            matches!(error, DetachError::Netns(NetnsError::Host(_))),
            "{error:?}"
        );
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn does_not_change_unrelated_interfaces() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        run("ip", &["-n", "c1", "link", "add", "ethwe", "type", "bridge"]);
        let before = snapshot(&["c1"]);
        let requested = attach(container.clone(), &["10.32.0.5/12"]);
        let error = plan_error(&links, requested.clone()).await;
        assert_eq!(
            error.to_string(),
            "the container has another interface ethwe (bridge)"
        );
        let error = detach(container, &[]).plan(&links).await.unwrap_err();
        assert!(matches!(error, DetachError::OtherInterface { .. }), "{error:?}");

        run("ip", &["-n", "c1", "link", "del", "ethwe"]);
        run("ip", &["link", "add", "vethwepltest", "type", "bridge"]);
        let error = plan_error(&links, requested).await;
        assert_eq!(
            error.to_string(),
            "the host has another device vethwepltest (bridge)"
        );
        run("ip", &["link", "del", "vethwepltest"]);
        run("ip", &["-n", "c1", "link", "add", "ethwe", "type", "bridge"]);
        let now = snapshot(&["c1"]);
        assert_eq!(now[" links"], before[" links"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn equal_indices_in_two_containers_are_not_a_pair() {
    with_test_host(|links| async move {
        let (c1, c2) = (named_container("c1"), named_container("c2"));
        apply_attach(&links, attach(c1, &["10.32.0.5/12"])).await;
        // The interface in c2 has the same name, type, index and peer index, but its peer is in c3.
        named_container("c3");
        let host = ip(&["link", "show", "vethwepltest"])[0]["ifindex"].to_string();
        let inside = ip(&["-n", "c1", "link", "show", "ethwe"])[0]["ifindex"].to_string();
        sh(&format!(
            "ip -n c2 link add ethwe index {inside} type veth peer name x netns c3 index {host}"
        ));
        let error = plan_error(&links, attach(c2, &["10.32.0.6/12"])).await;
        assert_eq!(
            error.to_string(),
            "the container has another interface ethwe (veth)"
        );
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn rejects_conflicting_addresses() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let first = attach(container.clone(), &["10.32.0.5/12"]);
        apply_attach(&links, first).await;
        let before = snapshot(&["c1"]);
        let error = plan_error(&links, attach(container.clone(), &["10.32.1.5/24"])).await;
        assert_eq!(error.to_string(), "10.32.1.5/24 overlaps 10.32.0.5/12");
        let error = plan_error(&links, attach(container.clone(), &["10.32.0.5/24"])).await;
        assert!(matches!(error, AttachError::Overlap { .. }), "{error:?}");
        let mut other_mac = attach(container, &[]);
        other_mac.mac = Some("7a:c0:00:00:00:01".parse().unwrap());
        let error = plan_error(&links, other_mac).await;
        assert!(matches!(error, AttachError::OtherMac { .. }), "{error:?}");
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

async fn plan_error(links: &Links, requested: Attach) -> AttachError {
    requested.plan(links).await.unwrap_err()
}
