//! The weaved of a host, controlled through `weavectl`, as by an operator.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{
    Attachment, Connection, ConnectionState, Datapath, Flow, IpamStatus, NameEntry, Peer, PeerKey,
    StatusReport, routes,
};
use api_client::{Client, ClientError};
use model::{PathKind, ShortId};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use releases::Release;
use serde::de::DeserializeOwned;
use tokio::runtime::Builder;

use crate::backend;
use crate::command::{Background, DEADLINE, Finished, run};
use crate::download::downloaded;
use crate::namespace::{has_ended, status_field};
use crate::requirement::Skip;
use crate::topology::{Container, Host};
use crate::wait::{Look, PATIENCE, is_emulated, scaled, wait_for, wait_until};

/// UDP and TCP port of the control connections and of the sleeve, by default
pub const PORT: u16 = 6783;

/// UDP port of VXLAN
pub const VXLAN_PORT: u16 = PORT + 1;

/// Variable and value that keep the programs from reading the configuration file of this machine
pub const NO_CONF: (&str, &str) = ("WEAVE_CONFIG", "/dev/null");

/// Time limit for a shell script, which may start and stop containers
const SCRIPT_DEADLINE: Duration = Duration::from_secs(180);

/// Time limit for a few hosts to connect
pub const MEETING: Duration = PATIENCE;

/// Returns the path that hosts without a password use
pub const fn usual_path() -> PathKind {
    PathKind::Fastdp
}

/// Returns the path where a bridge has none through the kernel: for relayed frames, and without nftables
pub fn openvswitch_or_sleeve() -> PathKind {
    if backend::is_openvswitch() {
        PathKind::Fastdp
    } else {
        PathKind::Sleeve
    }
}

const RESTART_GRACE: &str = "--restart-grace";

/// Version of weaved and weavectl
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Version {
    /// The version that is tested
    #[default]
    This,
    /// The latest release, which only a run of all scenarios builds
    Previous,
    /// A release, which the same run builds
    Released(Release),
}

impl Version {
    /// Returns the path of a program or, for a release, also of a unit for systemd
    pub fn program(self, name: &str) -> Result<PathBuf> {
        let Some(Release { version, .. }) = self.release() else {
            return program(name);
        };
        let directory = downloaded("WEAVE_RELEASES", "releases");
        let path = directory.map(|directory| directory.join(version).join(name));
        let missing = format!("release {version} is not built; cargo xtask test upgrade builds it");
        path.filter(|path| path.is_file())
            .ok_or_else(|| Skip(missing).into())
    }

    const fn release(self) -> Option<Release> {
        match self {
            Self::This => None,
            Self::Previous => Some(releases::LATEST),
            Self::Released(release) => Some(release),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.release().map_or("this version", |release| release.version))
    }
}

/// Launch options of a weaved
#[derive(Debug, Clone, Default)]
pub struct Launch {
    flags: Vec<String>,
    peers: Vec<String>,
    password: Option<String>,
    nickname: Option<String>,
    path: Option<PathBuf>,
    environment: Vec<(String, String)>,
    version: Version,
}

impl Launch {
    /// Uses the defaults of `weavectl launch`
    pub fn plain() -> Self {
        Self::default()
    }

    /// Adds an option
    #[must_use]
    pub fn flag(mut self, flag: &str) -> Self {
        self.flags.push(flag.to_owned());
        self
    }

    /// Adds a target, unless it is one already
    #[must_use]
    pub fn peer(mut self, address: Ipv4Addr) -> Self {
        let address = address.to_string();
        if !self.peers.contains(&address) {
            self.peers.push(address);
        }
        self
    }

    /// Restricts the search for programs to this directory
    #[must_use]
    pub fn path(mut self, directory: &Path) -> Self {
        self.path = Some(directory.to_owned());
        self
    }

    /// Selects the version of weavectl, which starts the weaved beside it
    #[must_use]
    pub fn version(mut self, version: Version) -> Self {
        self.version = version;
        self
    }

    /// Adds an environment variable
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets a nickname other than the name of the host
    #[must_use]
    pub fn nickname(mut self, nickname: &str) -> Self {
        self.nickname = Some(nickname.to_owned());
        self
    }

    /// Sets a password
    #[must_use]
    pub fn password(mut self, password: &str) -> Self {
        self.password = Some(password.to_owned());
        self
    }
}

/// Returns the directory of weaved and weavectl: that of this program, else `WEAVE_BIN_DIR`
pub fn program(name: &str) -> Result<PathBuf> {
    let beside = std::env::current_exe()?.parent().map(Path::to_owned);
    let directories = std::env::var_os("WEAVE_BIN_DIR")
        .map(PathBuf::from)
        .into_iter()
        .chain(beside);
    let found = directories
        .map(|directory| directory.join(name))
        .find(|path| path.is_file());
    found.with_context(|| format!("{name} is not beside this program; build it, or set WEAVE_BIN_DIR"))
}

impl Host {
    /// Returns the control socket of weaved
    pub fn socket(&self) -> PathBuf {
        self.files().join("weaved.sock")
    }

    /// Returns the state directory of weaved
    pub fn state_dir(&self) -> PathBuf {
        self.files().join("state")
    }

    /// Returns the log file of weaved
    pub fn log_file(&self) -> PathBuf {
        self.files().join("weaved.log")
    }

    /// Runs a shell command of an operator on this host: our programs are in the PATH, and no variables are inherited
    pub fn shell(&self, script: &str) -> Result<Finished> {
        let ours = program("weavectl")?;
        let ours = ours.parent().context("a program without a directory")?;
        let mut command = self.command("sh");
        let path = std::env::var("PATH").unwrap_or_default();
        command
            .args(["-e", "-c", script])
            .env("PATH", format!("{}:{path}", ours.display()))
            .env("DOCKER_CONFIG", self.files().join("docker/config"));
        for name in [
            "DOCKER_HOST",
            "ORIG_DOCKER_HOST",
            "WEAVE_SOCKET",
            "WEAVE_PASSWORD",
            "WEAVE_DOCKER_SOCKET",
        ] {
            command.env_remove(name);
        }
        run(command, SCRIPT_DEADLINE)
    }

    /// Like [`Self::shell`], but fails unless the command succeeds; returns its output
    pub fn sh(&self, script: &str) -> Result<String> {
        self.shell(script)?.ok()
    }

    /// Runs `weavectl` on this host with these arguments
    pub fn weavectl(&self, arguments: &[&str]) -> Result<Finished> {
        self.weavectl_of(Version::This, arguments)
    }

    /// Like [`Self::weavectl`], but fails unless the command succeeds; returns its output
    pub fn ctl(&self, arguments: &[&str]) -> Result<String> {
        self.weavectl(arguments)?.ok()
    }

    /// Runs a command of `weavectl` that prints one address, and returns the address
    pub fn ctl_address(&self, line: &[&str]) -> Result<Ipv4Addr> {
        let printed = self.ctl(line)?;
        let address = printed.trim().parse();
        address.with_context(|| format!("{line:?} printed {printed:?}"))
    }

    /// Runs a version of `weavectl` on this host with these arguments
    pub fn weavectl_of(&self, version: Version, arguments: &[&str]) -> Result<Finished> {
        run(self.weavectl_command(version, arguments)?, DEADLINE)
    }

    /// Starts `weavectl` on this host in the background
    pub fn weavectl_beside(&self, arguments: &[&str]) -> Result<Background> {
        Background::start(self.weavectl_command(Version::This, arguments)?)
    }

    /// Returns a `weavectl` command without the socket of this weaved
    pub fn weavectl_elsewhere(&self, arguments: &[&str]) -> Result<Finished> {
        let mut command = self.command(program("weavectl")?);
        command
            .args(arguments)
            .env_remove("WEAVE_PASSWORD")
            .env_remove("WEAVE_SOCKET");
        run(command, DEADLINE)
    }

    fn weavectl_command(&self, version: Version, arguments: &[&str]) -> Result<Command> {
        let mut command = self.command(version.program("weavectl")?);
        command
            .arg("--socket")
            .arg(self.socket())
            .args(arguments)
            .env(NO_CONF.0, NO_CONF.1)
            .env_remove("WEAVE_PASSWORD");
        Ok(command)
    }

    /// Starts weaved, and waits until it is ready
    pub fn launch(&self, launch: &Launch) -> Result<()> {
        self.try_launch(launch)?.ok().map(drop)
    }

    /// Starts weaved, which may fail
    pub fn try_launch(&self, launch: &Launch) -> Result<Finished> {
        let mut command =
            self.weavectl_command(launch.version, &["launch", "--no-systemd", "--no-docker"])?;
        command
            .arg("--state-dir")
            .arg(self.state_dir())
            .arg("--log-file")
            .arg(self.log_file());
        command
            .args([
                "--nickname",
                launch.nickname.as_deref().unwrap_or_else(|| self.name()),
            ])
            .args(&launch.flags)
            .args(&launch.peers);
        if launch.version == Version::This {
            // A launch has exactly its options, also after another one.
            command.arg("--default=all");
        }
        if is_emulated() && !launch.flags.iter().any(|flag| flag.starts_with(RESTART_GRACE)) {
            // A start takes longer than the default.
            let grace = scaled(Duration::from_secs(5)).as_secs();
            command.arg(format!("{RESTART_GRACE}={grace}s"));
        }
        command.envs(launch.environment.iter().map(|(name, value)| (name, value)));
        if let Some(password) = &launch.password {
            command.env("WEAVE_PASSWORD", password);
        }
        if let Some(path) = &launch.path {
            command.env("PATH", path);
        }
        run(command, DEADLINE)
    }

    /// Starts weaved with VXLAN devices on a bridge; [`Skip`] if this kernel cannot have them
    pub fn launch_with_bridge(&self, launch: Launch) -> Result<()> {
        self.launch(&launch.flag("--fastdp=bridge"))?;
        self.needs_vxlan()
    }

    /// Returns [`Skip`] if weaved runs with a bridge that cannot have VXLAN devices
    pub fn needs_vxlan(&self) -> Result<()> {
        match self.status()?.datapath {
            Datapath::Bridge {
                fastdp: false,
                reason,
                ..
            } => Err(Skip(reason).into()),
            Datapath::Fastdp { .. } | Datapath::Bridge { .. } => Ok(()),
        }
    }

    /// Stops weaved with `weavectl stop`
    pub fn stop(&self) -> Result<()> {
        self.ctl(&["stop"]).map(drop)
    }

    /// Runs `weavectl restart` with these flags
    pub fn restart_with(&self, flags: &[&str]) -> Result<()> {
        let state = self.state_dir().display().to_string();
        self.ctl(&[&["restart", "--state-dir", &state], flags].concat())
            .map(drop)
    }

    /// Restarts weaved with the programs of another version, as after the installation of its package
    pub fn restart_as(&self, version: Version) -> Result<()> {
        let state = self.state_dir().display().to_string();
        self.weavectl_of(version, &["restart", "--state-dir", &state])?
            .ok()?;
        let running = std::fs::read_link(format!("/proc/{}/exe", self.weaved_pid()?))?;
        ensure!(
            running == version.program("weaved")?.canonicalize()?,
            "{} runs instead of {version}",
            running.display()
        );
        Ok(())
    }

    /// Returns the process id of weaved, from the kernel's credentials of the socket
    pub fn weaved_pid(&self) -> Result<i32> {
        let stream = UnixStream::connect(self.socket()).context("weaved does not listen")?;
        Ok(getsockopt(&stream.as_fd(), PeerCredentials)?.pid())
    }

    /// Sends a signal to weaved, which may be stopped
    pub fn signal_weaved(&self, signal: Signal) -> Result<()> {
        kill(Pid::from_raw(self.weaved_pid()?), signal)
            .with_context(|| format!("{signal} to the weaved of {self}"))
    }

    /// Returns the resident memory of weaved, in kB
    pub fn weaved_kilobytes(&self) -> Result<u64> {
        self.weaved_memory("VmRSS:")
    }

    /// Returns the peak resident memory of weaved, in kB
    pub fn weaved_peak_kilobytes(&self) -> Result<u64> {
        self.weaved_memory("VmHWM:")
    }

    fn weaved_memory(&self, field: &str) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.weaved_pid()?))?;
        let size = status_field(&status, field).with_context(|| format!("no {field}"))?;
        let number = size.trim_end_matches(" kB");
        number.parse().with_context(|| format!("{field} is not a number"))
    }

    /// Kills weaved, and waits for its end
    pub fn kill_weaved(&self) -> Result<()> {
        let pid = self.weaved_pid()?;
        ensure!(
            self.namespace()
                .processes()?
                .iter()
                .any(|process| process.pid == pid),
            "weaved {pid} is not in the namespace of {self}"
        );
        kill(Pid::from_raw(pid), Signal::SIGKILL)?;
        wait_until("weaved is gone", PATIENCE, || Ok(has_ended(pid)))?;
        Ok(())
    }

    /// Deletes the VXLAN devices of an ended weaved: peers keep a host for as long as its kernel forwards
    pub fn end_forwarding(&self) -> Result<()> {
        let devices = self.namespace().devices()?;
        let mut tunnels = devices.iter().filter(|name| name.starts_with("vx"));
        tunnels.try_for_each(|name| self.namespace().ip(&["link", "delete", name]).map(drop))
    }

    /// Attaches a container with these addresses
    pub fn attach(&self, container: &Container, addresses: &[&str]) -> Result<()> {
        let line = [&["attach"], addresses, &[container.namespace().name()]].concat();
        self.ctl(&line).map(drop)
    }

    /// Attaches a container with automatically allocated addresses of these kinds; returns the printed addresses
    pub fn attach_any(&self, container: &Container, kinds: &[&str]) -> Result<Vec<Ipv4Addr>> {
        let line = [&["attach"], kinds, &[container.namespace().name()]].concat();
        let printed = self.ctl(&line)?;
        let addresses = printed.split_whitespace().map(str::parse);
        addresses
            .collect::<Result<_, _>>()
            .with_context(|| format!("{line:?} printed {printed:?}"))
    }

    /// Returns the output of `weavectl ps`
    pub fn attachments(&self) -> Result<Vec<Attachment>> {
        self.ask(&["ps", "--format", "json"])
    }

    /// Returns the host's own addresses on the network
    pub fn exposed(&self) -> Result<Vec<IpAddr>> {
        let own = self
            .attachments()?
            .into_iter()
            .filter(|item| item.container.as_str() == "weave:expose");
        Ok(own
            .flat_map(|item| item.addresses)
            .map(|address| address.ip())
            .collect())
    }

    /// Returns the owners of addresses
    pub fn ipam(&self) -> Result<IpamStatus> {
        self.read(async |client| client.call(&routes::IPAM).await)
    }

    /// Returns the DNS names
    pub fn names(&self) -> Result<Vec<NameEntry>> {
        self.read(async |client| client.call(&routes::NAMES).await)
    }

    /// Returns the status
    pub fn status(&self) -> Result<StatusReport> {
        self.read(async |client| client.call(&routes::STATUS).await)
    }

    /// Returns the connections, in the order of `weavectl status connections`
    pub fn connections(&self) -> Result<Vec<Connection>> {
        let mut connections = self.read(async |client| client.call(&routes::CONNECTIONS).await)?;
        connections.sort_by(|a, b| (a.state, &a.address).cmp(&(b.state, &b.address)));
        Ok(connections)
    }

    /// Returns the peers
    pub fn peers(&self) -> Result<Vec<Peer>> {
        self.read(async |client| client.peers().await)
    }

    /// Returns the keys of peers
    pub fn keys(&self) -> Result<Vec<PeerKey>> {
        self.read(async |client| client.call(&routes::KEYS).await)
    }

    /// Asks without `weavectl`: waits repeat these questions, and a guest takes long to start a program
    pub(crate) fn read<Answer>(
        &self,
        ask: impl AsyncFnOnce(Client) -> Result<Answer, ClientError>,
    ) -> Result<Answer> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let answer = runtime.block_on(ask(Client::new(self.socket())));
        answer.with_context(|| format!("weaved of {self}"))
    }

    /// Returns the output of `weavectl flows dump`
    pub fn flows(&self) -> Result<Vec<Flow>> {
        self.ask(&["flows", "dump", "--format", "json"])
    }

    fn ask<Answer: DeserializeOwned>(&self, line: &[&str]) -> Result<Answer> {
        let text = self.ctl(line)?;
        serde_json::from_str(&text).with_context(|| format!("{line:?} answered {text:?}"))
    }

    /// Returns the short id of weaved
    pub fn short_id(&self) -> Result<ShortId> {
        self.status()?
            .router
            .short_id
            .with_context(|| format!("{self} has no short id"))
    }

    /// Returns the connection to another host, preferably an established one
    pub fn connection_to(&self, other: &Self) -> Result<Option<Connection>> {
        let mut found = self.connections()?;
        found.retain(|connection| {
            connection
                .peer
                .as_ref()
                .is_some_and(|peer| peer.nickname.as_str() == other.name())
        });
        found.sort_by_key(|connection| connection.state);
        Ok(found.into_iter().next())
    }

    /// Waits for a state of the connection to another host
    pub fn wait_connection(
        &self,
        other: &Self,
        what: &str,
        deadline: Duration,
        wanted: impl Fn(&Connection) -> bool,
    ) -> Result<(Connection, Duration)> {
        wait_for(&format!("{self} to {other}: {what}"), deadline, || {
            Ok(match self.connection_to(other)? {
                Some(connection) if wanted(&connection) => Look::Done(connection),
                other => Look::NotYet(describe(other.as_ref())),
            })
        })
    }

    /// Waits until frames for another host take this path
    pub fn wait_path(
        &self,
        other: &Self,
        path: PathKind,
        deadline: Duration,
    ) -> Result<(Connection, Duration)> {
        self.wait_connection(other, &format!("established by {path}"), deadline, |connection| {
            connection.state == ConnectionState::Established && connection.path == Some(path)
        })
    }

    /// Waits until the path to another host has this MTU
    pub fn wait_mtu(&self, other: &Self, path: PathKind, mtu: u16, deadline: Duration) -> Result<Duration> {
        let what = format!("{path} with an MTU of {mtu}");
        let (_connection, took) = self.wait_connection(other, &what, deadline, |connection| {
            connection.path == Some(path) && connection.mtu == Some(mtu)
        })?;
        Ok(took)
    }

    /// Waits until there is no established connection to another host, and returns the current one
    pub fn wait_lost(&self, other: &Self, deadline: Duration) -> Result<(String, Duration)> {
        wait_for(&format!("{self} has lost {other}"), deadline, || {
            let found = self.connection_to(other)?;
            let line = describe(found.as_ref());
            Ok(match found {
                Some(connection) if connection.state == ConnectionState::Established => Look::NotYet(line),
                Some(_) | None => Look::Done(line),
            })
        })
    }

    /// Waits until this many peers are known, this one included, with this many established connection ends among
    /// them
    pub fn wait_peers(&self, peers: usize, ends: usize, deadline: Duration) -> Result<Duration> {
        let what = format!("{self} sees {peers} peers and {ends} ends of connections");
        let seen = wait_for(&what, deadline, || {
            let counts = self.status()?.router.peers;
            ensure!(counts.total == peers && counts.established == ends, "{counts:?}");
            Ok(Look::Done(()))
        })?;
        Ok(seen.1)
    }
}

/// Formats a connection as one line
pub fn describe(connection: Option<&Connection>) -> String {
    let Some(connection) = connection else {
        return "no connection".to_owned();
    };
    let mut line = format!("{} {}", connection.address, connection.state);
    if let Some(path) = connection.path {
        line.push_str(&format!(", {path}"));
    }
    for text in [&connection.reason, &connection.error].into_iter().flatten() {
        line.push_str(&format!(", {text}"));
    }
    if let Some(mtu) = connection.mtu {
        line.push_str(&format!(", mtu {mtu}"));
    }
    line
}

/// Starts weaved on every host, each with all previous hosts as targets, and waits for the full mesh with this kind
/// of path
pub fn launch_mesh(hosts: &[&Host], launch: &Launch, path: PathKind) -> Result<()> {
    for (index, host) in hosts.iter().enumerate() {
        let mut launch = launch.clone();
        for earlier in hosts.iter().take(index) {
            launch = launch.peer(earlier.address_for(host)?);
        }
        host.launch(&launch)?;
    }
    for host in hosts {
        host.wait_peers(hosts.len(), hosts.len() * (hosts.len() - 1), MEETING)?;
        for other in hosts.iter().filter(|other| other.name() != host.name()) {
            host.wait_path(other, path, MEETING)?;
        }
    }
    Ok(())
}
