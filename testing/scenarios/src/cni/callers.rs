//! podman 5 and libcni 1.3, with the files of `weavectl cni install`.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use lab::command::Finished;
use lab::docker::{Docker, IMAGE};
use lab::download::downloaded;
use lab::requirement::{Kernel, Skip};
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{PATIENCE, PRIVATE, host_ends};
use crate::policies;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-callers",
    "a container of podman and one of Docker on another host reach each other by name and label; libcni's GC and STATUS work",
    act,
)
.on(Kernel::AnyInAll);

/// The cgroups of the lab may have no controllers, and its limits may be low
const PODMAN: &str = r#"mkdir -p /etc/containers
cat >/etc/containers/containers.conf <<END
containers = {cgroups = "disabled", default_ulimits = []}
engine = {cgroup_manager = "cgroupfs", events_logger = "file", runtime = "crun"}
END
echo 'storage = {driver = "vfs", runroot = "/run/containers", graphroot = "/var/lib/containers/storage"}' >/etc/containers/storage.conf"#;

/// Returns the directory with podman and `cni-caller`; skips the scenario without it
pub(crate) fn tree() -> Result<PathBuf> {
    let tree = downloaded("WEAVE_CNI_CALLERS", "cni-callers/root").filter(|tree| tree.exists());
    tree.ok_or_else(|| Skip("podman is not downloaded; cargo xtask test does it".into()).into())
}

/// Installs podman and our plugin on a host that has its own mounts
pub(crate) fn install_podman(host: &Host, tree: &Path) -> Result<()> {
    let tree = tree.display();
    host.sh(&format!(
        "mount -t overlay -o lowerdir={tree}/usr:/usr newest /usr; {PRIVATE}; {PODMAN}"
    ))?;
    host.ctl(&["cni", "install"]).map(drop)
}

fn act(lab: &mut Lab) -> Result<()> {
    let tree = tree()?;
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let [_unused, mut docker] = Docker::boot([&host1, &host2])?;
    launch_mesh(&[&host1, &host2], &Launch::plain(), usual_path())?;
    docker.start_agent(&[])?;
    docker.proxied().sleeper("web", &["--label", "app=web"])?;
    // All that follows works only if the labels of both runtimes arrive.
    policies::apply(
        &host2,
        &[policies::only("web", "db"), policies::only("db", "web")],
    )?;
    install_podman(&host1, &tree)?;

    print!("{}", host1.sh("podman --version")?);
    host1.sh("podman run --detach --cap-add NET_RAW --network weave --label app=db --name c1 --rootfs /run/root /busybox sleep 1000")?;
    let reaches = || {
        host1.sh("podman exec c1 /busybox ping -c1 -W1 web")?;
        docker
            .direct()
            .run(&["exec", "web", "ping", "-c1", "-W1", "c1"])?
            .ok()
            .map(Look::Done)
    };
    wait_for("the containers reach each other by name", PATIENCE, reaches)?;
    let direct = docker.direct();
    // Only the proxy sets the search domain.
    let [web, c1] = ["web", "c1"].map(|name| host1.ctl(&["dns-lookup", name]));
    let (web, c1) = (web?, c1?);
    for (app, passes) in [("web", true), ("other", false)].repeat(2) {
        let label = format!("--label=app={app}");
        let ping = direct.run(&[
            "run",
            "--rm",
            "--network=weave",
            &label,
            IMAGE,
            "ping",
            "-c1",
            "-W2",
            c1.trim(),
        ])?;
        ensure!(
            has_reply(&ping)? == passes,
            "the first packet of Docker's {app}: {ping}"
        );
        let ping = host1.shell(&format!(
            "podman run --rm --cap-add NET_RAW --network weave --label app={} --rootfs /run/root /busybox ping -c1 -W2 {web}",
            app.replace("web", "db")
        ))?;
        ensure!(
            has_reply(&ping)? == passes,
            "the first packet of podman's {app}: {ping}"
        );
    }
    libcni(&host1)?;
    host1.sh("podman rm --force --time 0 c1")?;
    ensure!(host_ends(&host1)?.is_empty(), "the container has left a device");

    host1.sh("cni-caller status")?;
    host1.kill_weaved()?;
    let status = host1.shell("cni-caller status")?;
    ensure!(
        !status.status.success() && status.stderr.contains("not running"),
        "{status}"
    );
    Ok(())
}

fn has_reply(ping: &Finished) -> Result<bool> {
    ensure!(ping.stdout.contains("1 packets transmitted"), "{ping}");
    Ok(ping.status.success())
}

/// GC removes an interface that libcni has forgotten, and neither a valid one nor that of podman
fn libcni(host: &Host) -> Result<()> {
    host.sh("for name in kept forgotten; do ip netns add $name; cni-caller add $name; cni-caller check $name; done")?;
    host.sh("rm /var/lib/cni/results/*forgotten*; cni-caller gc kept; cni-caller check kept")?;
    let ends = host_ends(host)?;
    ensure!(ends.len() == 2, "after GC the host has {ends:?}");
    host.sh("cni-caller del kept; ip netns delete kept; ip netns delete forgotten")
        .map(drop)
}
