//! Two projects of Docker Compose on two hosts, from the file in the documentation.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, Release};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use lab::weave::{Launch, MEETING, usual_path};

use super::{PATIENCE, address_on, two_hosts};
use crate::main_job;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-projects",
    "each network of Compose has a subnet of its own, the same on all hosts, and its names hold only there",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let program = Release::compose()?;
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    main_job::has_backend_of_run(docker1.host())?;
    let page = pages::read("docs/docker.md")?.text;
    let mut files = page
        .split("```yaml\n")
        .filter_map(|rest| rest.split("```").next());
    let file = files
        .find(|file| file.contains("driver: weave"))
        .context("the page has no project")?;
    let compose = |docker: &Docker, line: &str| {
        let path = docker.host().files().join("compose.yaml");
        std::fs::write(&path, file)?;
        let client = docker.proxied().version(&program);
        let words = ["--file", path.to_str().context("the path is not UTF-8")?].into_iter();
        client.output(&words.chain(line.split(' ')).collect::<Vec<_>>())
    };
    compose(&docker1, "-p prod up --detach --scale db=1 db")?;
    compose(&docker1, "-p stage up --detach --scale db=2")?;
    compose(&docker2, "-p prod up --detach --scale web=2 --scale db=1")?;
    compose(&docker2, "-p stage up --detach web")?;
    docker2.proxied().sleeper("other", &[])?;

    let subnet = |docker: &Docker, network| {
        let format = "--format={{range .IPAM.Config}}{{.Subnet}}{{end}}";
        docker.direct().output(&["network", "inspect", format, network])
    };
    let mut subnets = BTreeSet::from([subnet(&docker2, "prod_front")?]);
    for network in ["prod_back", "stage_back", "stage_front"] {
        let here = subnet(&docker1, network)?;
        ensure!(
            here == subnet(&docker2, network)?,
            "{network} differs between the hosts"
        );
        ensure!(subnets.insert(here), "{network} shares its subnet: {subnets:?}");
    }

    let prod = [
        address_on(&docker1, "prod-db-1", "prod_back")?,
        address_on(&docker2, "prod-db-1", "prod_back")?,
    ];
    let stage = [
        address_on(&docker1, "stage-db-1", "stage_back")?,
        address_on(&docker1, "stage-db-2", "stage_back")?,
    ];
    let are_separate = || {
        resolves(&docker2, "prod-web-2", "db", &prod)?;
        resolves(&docker2, "stage-web-1", "db", &stage)?;
        resolves(&docker2, "stage-web-1", "prod-db-1", &[])?;
        // These are only on an internal network.
        resolves(&docker1, "prod-db-1", "db", &prod)?;
        resolves(&docker1, "prod-db-1", "stage-db-1", &[])?;
        resolves(&docker2, "prod-db-1", "db", &prod)?;
        resolves(&docker2, "other", "db", &[])
    };
    are_separate()?;
    let fetch = |from, to: Ipv4Addr, seconds| {
        docker2.direct().exec(
            from,
            &[
                "timeout",
                seconds,
                "wget",
                "-qO-",
                &format!("http://{to}/hostname"),
            ],
        )
    };
    fetch("prod-web-1", prod[0], "60")?;
    fetch("stage-web-1", stage[0], "60")?;
    ensure!(
        fetch("prod-web-1", stage[0], "3").is_err(),
        "production reaches the database of staging"
    );
    let published = compose(&docker2, "-p prod port web 80")?;
    let port = published.trim().rsplit(':').next().unwrap_or_default();
    docker2.sh(&format!(
        "curl -sf --noproxy '*' http://127.0.0.1:{port}/hostname"
    ))?;

    docker2.host().stop()?;
    docker2
        .host()
        .launch(&Launch::plain().peer(docker1.host().address()?))?;
    docker2.host().wait_path(docker1.host(), usual_path(), MEETING)?;
    are_separate().context("weaved has restarted")?;

    let before = subnet(&docker1, "stage_back")?;
    for docker in [&docker1, &docker2] {
        compose(docker, "-p stage down --timeout 0")?;
    }
    // Without the proxy, and under the driver's name in Weave Net
    let line =
        "network create --driver=weavemesh --ipam-driver=weave --ipam-opt=works.weave.network=stage_back n1";
    super::wait_name(docker1.host(), "db", &prod, PATIENCE)?;
    super::wait_name(docker1.host(), "stage-web-1", &[], PATIENCE)?;
    docker1.direct().output(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(
        subnet(&docker1, "n1")? == before,
        "the name has another subnet than before"
    );
    docker1.direct().sleeper("c1", &["--net=n1"])?;
    super::wait_name(
        docker2.host(),
        "c1",
        &[address_on(&docker1, "c1", "n1")?],
        PATIENCE,
    )
    .map(drop)
}

/// Waits until a container gets exactly these addresses for a name
pub(super) fn resolves(docker: &Docker, container: &str, name: &str, wanted: &[Ipv4Addr]) -> Result<()> {
    let look = || {
        let printed = docker.direct().run(&[
            "exec",
            container,
            "nslookup",
            "-type=a",
            &format!("{name}.weave.local"),
        ])?;
        let lines = printed
            .stdout
            .lines()
            .filter_map(|line| line.strip_prefix("Address: "));
        let found: BTreeSet<Ipv4Addr> = lines.filter_map(|address| address.parse().ok()).collect();
        let is_denied = printed.to_string().contains("NXDOMAIN");
        ensure!(
            found == wanted.iter().copied().collect() && is_denied == wanted.is_empty(),
            "{printed}"
        );
        Ok(Look::Done(()))
    };
    wait_for(&format!("{name} is {wanted:?} in {container}"), PATIENCE, look).map(drop)
}
