use super::*;

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn removes_interface_with_the_last_address() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let before = snapshot(&["c1"]);
        let requested = attach(container.clone(), &["10.32.0.5/12", "10.48.0.5/24"]);
        apply_attach(&links, requested).await;

        let first = detach(container.clone(), &["10.32.0.5/12"]);
        let detached = apply_detach(&links, first.clone()).await;
        assert!(!detached.interface_removed);
        assert_eq!(detached.removed, ["10.32.0.5/12".parse().unwrap()]);
        assert_eq!(container_addresses(), ["10.48.0.5/24"]);
        // Detaching again changes nothing.
        let again = first.plan(&links).await.unwrap();
        assert!(again.steps().is_empty());

        let last = detach(container.clone(), &["10.48.0.5/24"]);
        assert!(apply_detach(&links, last).await.interface_removed);
        assert_same(&snapshot(&["c1"]), &before, "final state");
        let nothing = detach(container, &[]).plan(&links).await.unwrap();
        assert_eq!(nothing.apply(&links).await.unwrap(), Detached::default());
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn empty_list_removes_all_addresses() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let before = snapshot(&["c1"]);
        let requested = attach(container.clone(), &["10.32.0.5/12", "10.48.0.5/24"]);
        apply_attach(&links, requested).await;
        let detached = apply_detach(&links, detach(container, &[])).await;
        assert_eq!(detached.removed.len(), 2);
        assert!(detached.interface_removed);
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn keeps_other_addresses_of_the_subnet() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let requested = attach(
            container.clone(),
            &["10.32.0.5/12", "10.32.0.6/12", "10.32.0.7/12"],
        );
        apply_attach(&links, requested).await;
        for promote in ["1", "0"] {
            for scope in ["all", "ethwe"] {
                let setting = format!("net.ipv4.conf.{scope}.promote_secondaries={promote}");
                run("ip", &["netns", "exec", "c1", "sysctl", "-qw", &setting]);
            }
            let first = container_addresses()[0].clone();
            apply_detach(&links, detach(container.clone(), &[&first])).await;
            let left = container_addresses();
            assert!(!left.contains(&first));
            assert_eq!(left.len(), if promote == "1" { 2 } else { 1 });
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn failed_step_restores_all_addresses() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let requested = attach(
            container.clone(),
            &["10.32.0.5/12", "10.48.0.5/24", "10.49.0.5/24"],
        );
        apply_attach(&links, requested).await;
        let before = sorted_addresses();
        let two = detach(container, &["10.32.0.5/12", "10.49.0.5/24"]);
        let plan = two.plan(&links).await.unwrap();
        assert_eq!(plan.steps().len(), 2);
        for failing in 0..2 {
            let result = plan
                .apply_unless(&links, |step| (step == failing).then(|| kernel(Errno::ENOMEM)))
                .await;
            assert!(matches!(result.unwrap_err(), DetachError::Step { left, .. } if left.is_empty()));
            assert_eq!(sorted_addresses(), before);
        }
        plan.apply(&links).await.unwrap();
        assert_eq!(sorted_addresses(), ["10.48.0.5/24"]);
    });
}

fn sorted_addresses() -> Vec<String> {
    let mut addresses = container_addresses();
    addresses.sort();
    addresses
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn detaches_ended_container() {
    with_test_host(|links| async move {
        let before = snapshot(&[]);
        let mut process = Process::start();
        let netns = process.netns();
        // Another open file keeps the namespace and the pair alive.
        let open_netns = netns.open().unwrap();
        apply_attach(&links, attach(netns.clone(), &["10.32.0.5/12"])).await;
        process.kill();
        let detached = apply_detach(&links, detach(netns, &["10.32.0.5/12"])).await;
        assert!(detached.interface_removed && detached.removed.is_empty());
        assert_same(&snapshot(&[]), &before, "final state");
        drop(open_netns);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn removes_renamed_interface() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let before = snapshot(&["c1"]);
        apply_attach(&links, attach(container.clone(), &["10.32.0.5/12"])).await;
        run("ip", &["-n", "c1", "link", "set", "ethwe", "down"]);
        run("ip", &["-n", "c1", "link", "set", "ethwe", "name", "mine"]);
        let detached = apply_detach(&links, detach(container, &[])).await;
        assert!(detached.interface_removed);
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

async fn apply_detach(links: &Links, requested: Detach) -> Detached {
    requested.plan(links).await.unwrap().apply(links).await.unwrap()
}
