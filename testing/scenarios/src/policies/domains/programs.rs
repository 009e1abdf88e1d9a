//! Real programs in a container of any runtime, whose policy lists [`LISTED`].

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use lab::command::{Finished, run_here};
use lab::internet::{Internet, PAGE};
use lab::wait::{PATIENCE, wait_until};

/// The annotation
pub(super) const LISTED: &str = "www.allowed.test:80, *.wild.test:80";

/// Commands that print the page of the site `$site`, each with another resolver
const CLIENTS: [(&str, &str); 3] = [
    ("curl", "/usr/bin/curl --noproxy '*' -sS http://$site/"),
    ("musl", "/probes/fetch $site"),
    ("busybox", "/probes/busybox wget -Y off -qO- http://$site/"),
];

/// Runs a script in a container
type Shell<'a> = Box<dyn Fn(&str) -> Result<Finished> + 'a>;

/// A container with the [`mounts`]
pub(super) struct Programs<'a> {
    pub(super) name: &'static str,
    pub(super) shell: Shell<'a>,
}

/// Returns the directories of this machine that such a container needs, each with its place there
pub(super) fn mounts(files: &Path) -> Result<Vec<(PathBuf, &'static str)>> {
    let probes = files.join("probes");
    fs::create_dir(&probes)?;
    fs::write(probes.join("fetch.c"), include_str!("fetch.c"))?;
    let script = "cd \"$0\" && musl-gcc -static -o fetch fetch.c && cp \"$(command -v busybox)\" .";
    run_here(&["sh", "-c", script, &probes.to_string_lossy()])?.ok()?;
    let shared = ["/usr", "/lib", "/lib64"]
        .into_iter()
        .filter(|path| Path::new(path).exists());
    Ok(shared
        .map(|path| (path.into(), path))
        .chain([(probes, "/probes")])
        .collect())
}

impl Programs<'_> {
    /// Checks that each client reaches the listed sites at the first try, and no others
    pub(super) fn reach_only_listed(&self, internet: &Internet) -> Result<()> {
        let name = self.name;
        for (client, command) in CLIENTS {
            for site in ["www.allowed.test", "www.deep.wild.test"] {
                let fetched = (self.shell)(&format!("site={site}; {command}"))?;
                ensure!(
                    fetched.stdout.ends_with(PAGE),
                    "{client} in {name}, {site}: {fetched}"
                );
            }
            let fetched = (self.shell)(&format!("site=www.secret.test; {command}"))?;
            ensure!(!fetched.status.success(), "{client} in {name}: {fetched}");
        }
        // The first is listed for another port.
        for site in ["www.allowed.test:81", "198.18.0.9"] {
            let fetched = (self.shell)(&format!("site={site}; {} --max-time 1", CLIENTS[0].1))?;
            ensure!(
                fetched.stderr.contains("curl: (28)"),
                "{name} tries {site}: {fetched}"
            );
        }
        let server = internet.name_server()?;
        for transport in ["+notcp", "+tcp"] {
            let answer = self.output(&format!("/usr/bin/dig {transport} @{server} www.secret.test"))?;
            ensure!(answer.contains("status: NXDOMAIN"), "{name}: {answer}");
        }
        internet.has_not_heard_of("secret")
    }

    /// Starts a download that never ends
    pub(super) fn start_download(&self) -> Result<()> {
        let curl = "/usr/bin/curl --noproxy '*' -sN http://www.allowed.test/endless";
        self.output(&format!("{curl} >/dev/shm/download 2>&1 </dev/null &"))?;
        self.download_goes_on()
    }

    /// Waits for two further seconds of the download, which is twice the TTL of its address
    pub(super) fn download_goes_on(&self) -> Result<()> {
        let wanted = self.downloaded()? + 40 * PAGE.len();
        let what = format!("the download of {} goes on", self.name);
        wait_until(&what, PATIENCE, || Ok(self.downloaded()? >= wanted)).map(drop)
    }

    pub(super) fn download_has_stopped(&self) -> Result<()> {
        let sizes = self.output(
            "for turn in 1 2; do /probes/busybox sleep 1; /probes/busybox wc -c </dev/shm/download; done",
        )?;
        let sizes = Vec::from_iter(sizes.lines());
        ensure!(
            matches!(sizes[..], [before, after] if before == after),
            "{} has got {sizes:?} bytes",
            self.name
        );
        Ok(())
    }

    pub(super) fn output(&self, script: &str) -> Result<String> {
        (self.shell)(script)?.ok()
    }

    fn downloaded(&self) -> Result<usize> {
        Ok(self
            .output("/probes/busybox wc -c </dev/shm/download")?
            .trim()
            .parse()?)
    }
}
