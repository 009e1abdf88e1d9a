//! Network namespaces, named after this process, and their cleanup.
//!
//! All resources of the lab are in one of these: hosts, containers, switches. So the cleanup always has the same
//! steps: end the processes in them, delete the namespaces, the cgroups with the same names, and the directory.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cgroup;
use crate::command::{Background, DEADLINE, Finished, run, run_here};
use crate::wait::{PATIENCE, wait_until};

pub(crate) const NAMED: &str = "/run/netns";
const PREFIX: &str = "wl";

/// Directory for the files of all labs
const FILES: &str = "/run/weave-lab";

/// A named network namespace
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namespace {
    name: String,
}

impl Namespace {
    /// Creates the namespace and enables its loopback device
    pub(crate) fn create(scope: &Scope, name: &str) -> Result<Self> {
        let namespace = Self {
            name: format!("{}{name}", scope.prefix()),
        };
        run_here(&["ip", "netns", "add", &namespace.name])?.ok()?;
        namespace.ip(&["link", "set", "lo", "up"])?;
        // Inherited from this machine, where Docker or libvirt may have set it.
        namespace.sysctl("ipv4/ip_forward", "0")?;
        Ok(namespace)
    }

    /// Names the network namespace of a process after this one, so that it is removed with the lab
    pub(crate) fn adopt(&self, name: &str, pid: i32) -> Result<Self> {
        let name = format!("{}-{name}", self.name);
        run_here(&["ip", "netns", "attach", &name, &pid.to_string()])?.ok()?;
        Ok(Self { name })
    }

    /// Names the namespace that `readlink /proc/self/ns/net` has printed in a container, until the end of the lab
    pub fn adopt_printed(&self, name: &str, link: &str) -> Result<Self> {
        let inode: String = link.chars().filter(char::is_ascii_digit).collect();
        self.adopt(&format!("{name}-{inode}"), process_in(link.trim())?)
    }

    /// Removes the namespace; its contents are removed with the last process that uses it
    pub(crate) fn delete(&self) -> Result<()> {
        run_here(&["ip", "netns", "del", &self.name])?.ok().map(drop)
    }

    /// Returns the name, as shown by `ip netns`
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the namespace
    pub fn path(&self) -> PathBuf {
        Path::new(NAMED).join(&self.name)
    }

    /// Returns a command that runs in the namespace
    ///
    /// Uses `nsenter`, because `ip netns exec` would remount /sys.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={}", self.path().display()))
            .arg("--")
            .arg(program);
        command
    }

    /// Returns a command that runs in the namespace and ends with this process in any case
    pub fn tied_command(&self, program: &str) -> Command {
        let mut command = self.command("setpriv");
        command.args(["--pdeathsig", "KILL", "--", program]);
        command
    }

    /// Runs a program in the namespace to completion
    pub fn run(&self, line: &[&str]) -> Result<Finished> {
        let (program, arguments) = line.split_first().context("an empty command line")?;
        let mut command = self.command(program);
        command.args(arguments);
        run(command, DEADLINE)
    }

    /// Like [`Self::run`], but fails unless the program succeeds; returns its output
    pub fn output(&self, line: &[&str]) -> Result<String> {
        self.run(line)?.ok()
    }

    /// Starts a program in the namespace in the background
    pub fn start(&self, line: &[&str]) -> Result<Background> {
        let (program, arguments) = line.split_first().context("an empty command line")?;
        let mut command = self.tied_command(program);
        command.args(arguments);
        Background::start(command)
    }

    /// Runs `ip …` in the namespace
    pub fn ip(&self, arguments: &[&str]) -> Result<String> {
        let mut line = vec!["ip", "-n", &self.name];
        line.extend(arguments);
        run_here(&line)?.ok()
    }

    /// Runs `ip -j …` in the namespace
    pub fn ip_json(&self, arguments: &[&str]) -> Result<serde_json::Value> {
        let mut line = vec!["-j", "-d"];
        line.extend(arguments);
        let text = self.ip(&line)?;
        // ip prints nothing at all for an empty list of some kinds.
        serde_json::from_str(if text.trim().is_empty() { "[]" } else { &text }).context("ip -j is not JSON")
    }

    /// Returns the MAC address of a device
    pub fn mac(&self, device: &str) -> Result<String> {
        let links = self.ip_json(&["link", "show", "dev", device])?;
        let mac = links[0]["address"].as_str().map(str::to_owned);
        mac.with_context(|| format!("{device} has no address"))
    }

    /// Returns the IPv4 addresses of a device, such as `10.2.1.101/24`, sorted as text
    pub fn addresses(&self, device: &str) -> Result<Vec<String>> {
        let links = self.ip_json(&["-4", "address", "show", "dev", device])?;
        let all = links[0]["addr_info"].as_array().into_iter().flatten();
        let mut texts: Vec<String> = all
            .filter_map(|info| Some(format!("{}/{}", info["local"].as_str()?, info["prefixlen"])))
            .collect();
        texts.sort();
        Ok(texts)
    }

    /// Returns the names of the devices
    pub fn devices(&self) -> Result<BTreeSet<String>> {
        let links = self.ip_json(&["link", "show"])?;
        let links = links.as_array().context("ip -j link is no list")?;
        Ok(links
            .iter()
            .filter_map(|link| Some(link["ifname"].as_str()?.to_owned()))
            .collect())
    }

    /// Sets `/proc/sys/net/NAME` of the namespace
    pub fn sysctl(&self, name: &str, value: &str) -> Result<()> {
        let path = Path::new("/proc/sys/net").join(name);
        self.enter(|| fs::write(&path, value).with_context(|| format!("cannot write {}", path.display())))
    }

    /// Runs a function in the namespace, on a separate thread; its sockets stay in the namespace
    pub fn enter<T: Send>(&self, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        enter(&self.path(), act)
    }

    /// Sets the sizes of BIG TCP on a device, which the `ip` of Debian 12 cannot do for IPv4
    pub fn set_packet_size(&self, device: &str, size: u32) -> Result<()> {
        let links = self.enter(|| Ok(link::Links::open()?))?;
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        let index = runtime.block_on(links.index(&device.parse()?))?;
        let index = index.with_context(|| format!("{} has no {device}", self.name))?;
        Ok(runtime.block_on(links.set_packet_size(index, size))?)
    }

    /// Returns the processes in the namespace
    pub fn processes(&self) -> Result<Vec<Process>> {
        processes_in(&[self.path()])
    }
}

/// Like [`Namespace::enter`], for the network namespace at this path
pub fn enter<T: Send>(path: &Path, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    std::thread::scope(|scope| {
        let inside = scope.spawn(|| {
            setns(&file, CloneFlags::CLONE_NEWNET).context("cannot enter a namespace")?;
            act()
        });
        inside
            .join()
            .map_err(|_panic| anyhow::anyhow!("the thread in {} panicked", path.display()))?
    })
}

/// A process in a namespace
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// Process id
    pub pid: i32,
    /// Process id of the parent
    pub parent: Option<i32>,
    /// Name
    pub name: String,
}

/// The namespaces of one lab
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scope {
    pub(crate) process: u32,
    pub(crate) lab: u32,
}

impl Scope {
    fn prefix(self) -> String {
        format!("{PREFIX}{}n{}-", self.process, self.lab)
    }

    /// Returns the directory for the files of this lab
    pub(crate) fn files(self) -> PathBuf {
        Path::new(FILES).join(format!("{}n{}", self.process, self.lab))
    }

    /// Ends and removes all resources of this lab
    pub(crate) fn sweep(self) -> Result<()> {
        sweep(&self.prefix())?;
        remove_files(&self.files())
    }
}

/// Removes the remains of this process's labs, if there are any
pub fn sweep_process(process: u32) -> Result<()> {
    sweep(&format!("{PREFIX}{process}n"))?;
    let prefix = format!("{process}n");
    for (name, path) in entries(Path::new(FILES))? {
        if name.starts_with(&prefix) {
            remove_files(&path)?;
        }
    }
    // Fails while another process has a lab: that one removes it.
    fs::remove_dir(FILES).ok();
    Ok(())
}

/// Removes the remains of killed processes
pub fn sweep_dead() -> Result<()> {
    // The runners of one test start together, and would remove the same remains.
    let turn = File::open(std::env::current_exe()?)?;
    turn.lock()?;
    let mut owners = BTreeSet::new();
    for (name, _path) in entries(Path::new(NAMED))? {
        owners.extend(name.strip_prefix(PREFIX).and_then(owner_of));
    }
    for (name, _path) in entries(Path::new(FILES))? {
        owners.extend(owner_of(&name));
    }
    for owner in owners {
        if !Path::new("/proc").join(owner.to_string()).exists() {
            sweep_process(owner)?;
        }
    }
    Ok(())
}

/// Parses the process id in `<pid>n<lab>…`
fn owner_of(name: &str) -> Option<u32> {
    name.split_once('n')?.0.parse().ok()
}

fn sweep(prefix: &str) -> Result<()> {
    let mut doomed = entries(Path::new(NAMED))?;
    doomed.retain(|(name, _path)| name.starts_with(prefix));
    if doomed.is_empty() {
        return Ok(());
    }
    let paths: Vec<PathBuf> = doomed.iter().map(|(_name, path)| path.clone()).collect();
    let empty = wait_until("the lab's processes have ended", PATIENCE, || {
        let left = processes_in(&paths)?;
        for process in &left {
            kill(Pid::from_raw(process.pid), Signal::SIGKILL).ok();
        }
        Ok(left.is_empty())
    });
    for (name, _path) in doomed {
        run_here(&["ip", "netns", "del", &name])?.ok()?;
    }
    empty?;
    cgroup::remove(prefix)
}

/// Returns a process in the network namespace that `readlink /proc/PID/ns/net` names
fn process_in(link: &str) -> Result<i32> {
    let is_there = |path: &Path| fs::read_link(path.join("ns/net")).is_ok_and(|it| it == Path::new(link));
    let mut there = entries(Path::new("/proc"))?
        .into_iter()
        .filter(|(_name, path)| is_there(path));
    there
        .find_map(|(name, _path)| name.parse().ok())
        .with_context(|| format!("no process is in {link}"))
}

/// Returns the processes in these network namespaces
fn processes_in(namespaces: &[PathBuf]) -> Result<Vec<Process>> {
    let wanted: BTreeSet<(u64, u64)> = namespaces
        .iter()
        .filter_map(|path| fs::metadata(path).ok())
        .map(|file| (file.dev(), file.ino()))
        .collect();
    let mut found = Vec::new();
    for (name, path) in entries(Path::new("/proc"))? {
        let Ok(pid) = name.parse::<i32>() else { continue };
        let Some(namespace) = network_of(&path) else {
            continue;
        };
        if wanted.contains(&(namespace.dev(), namespace.ino())) && pid != nix::unistd::getpid().as_raw() {
            let status = fs::read_to_string(path.join("status")).unwrap_or_default();
            found.push(Process {
                pid,
                parent: status_field(&status, "PPid:").and_then(|id| id.parse().ok()),
                name: status_field(&status, "Name:").unwrap_or_default().to_owned(),
            });
        }
    }
    Ok(found)
}

/// Returns the network namespace of a process, from its directory in /proc; none after its end
fn network_of(process: &Path) -> Option<fs::Metadata> {
    let of = |task: &Path| fs::metadata(task.join("ns/net")).ok();
    // The first thread can end before others, which have the process's files open until then.
    of(process).or_else(|| {
        let tasks = entries(&process.join("task")).unwrap_or_default();
        tasks.iter().find_map(|(_id, task)| of(task))
    })
}

/// Returns true once all threads of a process have ended, and its files are closed
pub(crate) fn has_ended(pid: i32) -> bool {
    // The directory disappears together with the process, also while it is read.
    let tasks = entries(&Path::new("/proc").join(pid.to_string()).join("task")).unwrap_or_default();
    tasks.iter().all(|(_id, task)| {
        let status = fs::read_to_string(task.join("status")).unwrap_or_default();
        status_field(&status, "State:").is_none_or(|state| state.starts_with(['Z', 'X']))
    })
}

/// Returns a value of /proc/PID/status
pub(crate) fn status_field<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    status
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .map(str::trim)
}

fn entries(directory: &Path) -> Result<Vec<(String, PathBuf)>> {
    let listing = match fs::read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.with_context(|| format!("cannot list {}", directory.display()))?,
    };
    let mut found = Vec::new();
    for entry in listing {
        let entry = entry?;
        found.push((entry.file_name().to_string_lossy().into_owned(), entry.path()));
    }
    found.sort();
    Ok(found)
}

fn remove_files(path: &Path) -> Result<()> {
    // Mounts of a scenario that was killed before it unmounted them.
    for mounted in mounts_below(path)? {
        run_here(&["umount", "-l", &mounted])?.ok()?;
    }
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("cannot remove {}", path.display())),
    }
}

/// Returns the mount points below a directory, the last one first
fn mounts_below(path: &Path) -> Result<Vec<String>> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let places = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    let below = places.filter(|place| Path::new(place).starts_with(path));
    Ok(below.map(str::to_owned).rev().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_process_id_in_name() {
        let scope = Scope { process: 41, lab: 2 };
        assert_eq!(scope.prefix(), "wl41n2-");
        assert_eq!(owner_of("41n2-a"), Some(41));
        assert_eq!(owner_of("eth0"), None);
    }

    #[test]
    fn parses_parent_of_process() {
        let status = "Name:\tip6tables\nUmask:\t0022\nPid:\t12\nPPid:\t7\n";
        assert_eq!(status_field(status, "PPid:"), Some("7"));
        assert_eq!(status_field(status, "Name:"), Some("ip6tables"));
        assert_eq!(status_field("", "Name:"), None);
    }

    /// Its first thread ends at once; another one sleeps
    const FIRST_THREAD_ENDS: &str = "\
import ctypes, platform, threading, time
threading.Thread(target=time.sleep, args=(60,)).start()
ctypes.CDLL(None).syscall(60 if platform.machine() == 'x86_64' else 93, 0)
";

    #[test]
    fn process_has_ended_with_its_last_thread() -> Result<()> {
        let mut command = Command::new("python3");
        command.args(["-c", FIRST_THREAD_ENDS]);
        let process = Background::start(command)?;
        let pid = i32::try_from(process.pid())?;
        let status = format!("/proc/{pid}/status");
        wait_until("the first thread ends", PATIENCE, || {
            Ok(status_field(&fs::read_to_string(&status)?, "State:")
                .is_some_and(|state| state.starts_with('Z')))
        })?;
        assert!(!has_ended(pid));
        let own = PathBuf::from("/proc/self/ns/net");
        assert!(processes_in(&[own])?.iter().any(|process| process.pid == pid));

        process.stop(Signal::SIGKILL)?;
        assert!(has_ended(pid));
        Ok(())
    }
}
