//! The guest: a kernel with Open vSwitch, with the files of this machine.
//!
//! The guest's root file system is that of this machine, writable. The guest mounts memory over every directory that
//! a run writes to, so a run leaves no files behind. Its output is forwarded line by line; the last line has the exit
//! code of the commands.
//!
//! The guest ends in every case: by itself, at its time limit, or with this program, even if that is killed.

pub(crate) mod arm64;
mod lab_kernel;
mod registers;
mod release_kernel;
mod user_mode;

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::{Builder, TempDir};

use self::release_kernel::{Clock, ReleaseKernel};
pub(crate) use self::release_kernel::{ECONOMY, KernelOf, is_accelerated};
pub(crate) use self::user_mode::UserMode;
use crate::build::Workspace;
use crate::command::{quoted, supervised};

/// Directory of the kernels, beside cargo's output
const KERNELS: &str = "kernels";

/// Time limit for all scenarios together, with the slow ones; each of them has a limit of its own
pub(crate) const WHOLE_RUN: Duration = Duration::from_secs(4 * 60 * 60);

/// Directories written by a run; the guest mounts memory there, unless the workspace is there
const WRITTEN: [&str; 3] = ["/run", "/var/log", "/var/lib"];

/// Priority of a guest: it has several hosts, each of which would get a share of the CPUs on this machine's own kernel
const NICENESS: i8 = -5;

const BEGIN: &str = "@@guest-begins@@";
const END: &str = "@@guest-ends@@";

/// Time limit from the start of the guest to its first line
const BOOT: Duration = Duration::from_secs(60);

/// Factor for the time of everything on emulated CPUs
const EMULATED: u32 = 10;

/// The same by a clock that counts instructions
const COUNTED: u32 = 4;

/// Options of a guest
#[derive(Debug)]
pub(crate) struct Guest {
    limit: Duration,
    label: String,
    niceness: i8,
    user_mode: UserMode,
    kernel_of: Option<KernelOf>,
    /// The clock of a release's kernel
    clock: Clock,
}

impl Guest {
    /// Creates a guest with this time limit, and the lab's own User Mode Linux as its kernel
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            label: String::new(),
            niceness: NICENESS,
            user_mode: UserMode::Own,
            kernel_of: None,
            clock: Clock::for_tests(),
        }
    }

    /// Sets the prefix of each output line, to distinguish parallel guests
    pub(crate) fn labeled(mut self, label: &str) -> Self {
        label.clone_into(&mut self.label);
        self
    }

    /// Sets its priority on this machine, in place of the usual one
    pub(crate) fn with_niceness(mut self, niceness: Option<i8>) -> Self {
        self.niceness = niceness.unwrap_or(NICENESS);
        self
    }

    /// Selects a build of User Mode Linux
    pub(crate) fn with_user_mode(mut self, user_mode: UserMode) -> Self {
        self.user_mode = user_mode;
        self
    }

    /// Selects the kernel of this release, in a virtual machine
    pub(crate) fn with_kernel_of(mut self, release: Option<KernelOf>) -> Self {
        self.kernel_of = release;
        self
    }

    /// Selects the kernel of this release, with a clock that counts instructions even where KVM would be faster
    pub(crate) fn counting_on(mut self, release: KernelOf) -> Self {
        self.clock = Clock::Measuring;
        self.with_kernel_of(Some(release))
    }

    /// Boots, runs a shell script, forwards its output, and powers off; fails unless the script succeeded
    pub(crate) fn run(&self, script: &str) -> Result<()> {
        // Mount point for the guest's kernel modules, on this machine's file system.
        fs::create_dir_all("/lib/modules").context("cannot create /lib/modules")?;
        let kernel = self.kernel_of.map(ReleaseKernel::of).transpose()?;
        let slowness = match &kernel {
            Some(_) if self.clock != Clock::Real || !is_accelerated() => EMULATED,
            Some(_) | None => 1,
        };
        let modules = match &kernel {
            Some(kernel) => kernel.modules(),
            None => self.user_mode.modules()?,
        };
        let by_own_clock = match &kernel {
            Some(_) if self.clock != Clock::Real => COUNTED,
            Some(_) | None => slowness,
        };
        let tools = match &kernel {
            Some(kernel) => kernel.tools(),
            None => self.user_mode.tools().to_owned(),
        };
        let script = format!("export WEAVE_LAB_SLOWNESS={by_own_clock}\n{tools}{script}");
        let files = Files::create(&script, &modules)?;
        let command = match kernel {
            Some(kernel) => kernel.command(&files, self.clock),
            None => self.user_mode.command(&files)?,
        };
        let mut guest = Running::start(&command, self.niceness)?;
        let code = guest.follow(BOOT * slowness, self.limit * slowness, &self.label)?;
        ensure!(code == 0, "the guest's commands ended with {code}");
        Ok(())
    }
}

/// First script of the guest: mounts, then the actual script
///
/// ipv6 must be loaded before any VXLAN port is created: the kernel would load it under a lock that its
/// initialization needs. The last line stops a guest whose image has no `poweroff`.
fn init(script: &str, visible: &Path, modules: &Path) -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    let memory = WRITTEN.iter().filter(|directory| !visible.starts_with(directory));
    let memory: Vec<&str> = memory.copied().collect();
    let memory = memory.join(" ");
    let modules = modules.display();
    let settings: String = std::env::vars()
        .filter(|(name, _value)| {
            name.starts_with("WEAVE_") || name.starts_with("PROPTEST_") || name == "RUST_LOG"
        })
        .map(|(name, value)| format!(" {name}={}", quoted(&value)))
        .collect();
    format!(
        "#!/bin/sh
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{path}
export HOME=/root TMPDIR=/run/tmp WEAVE_LAB_GUEST=1{settings}
mount -t proc proc /proc
mount -t sysfs sys /sys
exec 9</var/lib/dpkg
for directory in {memory}; do mount -t tmpfs -o mode=755 memory $directory; done
[ -c /dev/null ] || mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm
mount -t devpts terminals /dev/pts
mount -t tmpfs memory /dev/shm
[ -e /dev/fd ] || ln -s /proc/self/fd /dev/fd
[ -e /dev/stdin ] || ln -s /proc/self/fd/0 /dev/stdin
mount --bind {modules} /lib/modules
mkdir -p /run/tmp /run/netns /run/openvswitch /var/lib/weave /var/lib/dpkg
mount --no-canonicalize --bind /proc/self/fd/9 /var/lib/dpkg 2>/dev/null
exec 9<&-
modprobe ipv6
modprobe tun
modprobe openvswitch
echo 3 >/proc/sys/kernel/printk
ip link set lo up
echo {BEGIN}
(
{script}
)
code=$?
sync
echo {END} $code
poweroff -f 2>/dev/null
echo o >/proc/sysrq-trigger
sleep 60
"
    )
}

/// The files of one guest; removed on drop
#[derive(Debug)]
struct Files {
    directory: TempDir,
}

impl Files {
    fn create(script: &str, modules: &Path) -> Result<Self> {
        let scratch = Workspace::find()?.scratch()?;
        sweep(&scratch);
        // A short name: User Mode Linux has a unix socket below it.
        let prefix = format!("guest-{}-", std::process::id());
        let files = Self {
            directory: Builder::new().prefix(&prefix).rand_bytes(2).tempdir_in(scratch)?,
        };
        ensure!(
            !files.directory.path().starts_with("/run"),
            "the guest cannot access {}; use another build directory (CARGO_TARGET_DIR)",
            files.directory.path().display()
        );
        fs::write(files.init(), init(script, files.directory.path(), modules))?;
        fs::set_permissions(files.init(), fs::Permissions::from_mode(0o755))?;
        Ok(files)
    }

    fn init(&self) -> PathBuf {
        self.directory.path().join("init")
    }
}

/// Removes the files of guests whose programs were killed
fn sweep(scratch: &Path) {
    for entry in fs::read_dir(scratch).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let owner = name
            .strip_prefix("guest-")
            .and_then(|rest| rest.split('-').next());
        if let Some(owner) = owner
            && !Path::new("/proc").join(owner).exists()
        {
            fs::remove_dir_all(entry.path()).ok();
        }
    }
}

/// A running guest
#[derive(Debug)]
struct Running {
    supervisor: Child,
    lines: Receiver<String>,
}

impl Running {
    fn start(guest: &Command, niceness: i8) -> Result<Self> {
        let mut supervisor = supervised(guest, niceness)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .context("cannot start the guest")?;
        let console = supervisor.stdout.take().context("no console")?;
        let (to_follower, lines) = channel();
        std::thread::spawn(move || {
            let mut console = BufReader::new(console);
            let mut line = Vec::new();
            while console
                .read_until(b'\n', &mut line)
                .is_ok_and(|length| length > 0)
            {
                let text = String::from_utf8_lossy(&line).trim_end().to_owned();
                line.clear();
                if to_follower.send(text).is_err() {
                    break;
                }
            }
        });
        Ok(Self { supervisor, lines })
    }

    /// Forwards the output up to the end of the script, and returns the script's exit code
    fn follow(&mut self, boot_limit: Duration, limit: Duration, label: &str) -> Result<i32> {
        let mut until = Instant::now() + boot_limit;
        let mut boot = Vec::new();
        let mut has_begun = false;
        loop {
            let line = match self
                .lines
                .recv_timeout(until.saturating_duration_since(Instant::now()))
            {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) if has_begun => bail!("the guest took longer than {limit:?}"),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) if !has_begun => {
                    bail!("the guest did not start; its output:\n{}", boot.join("\n"))
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    bail!("the guest ended before its commands did")
                }
            };
            if let Some(code) = line.strip_prefix(END) {
                return code
                    .trim()
                    .parse()
                    .context("the guest's last line has no exit code");
            }
            if has_begun {
                println!("{label}{line}");
            } else if line == BEGIN {
                has_begun = true;
                until = Instant::now() + limit;
            } else {
                boot.push(line);
            }
        }
    }

    fn has_ended_within(&mut self, patience: Duration) -> bool {
        let until = Instant::now() + patience;
        while Instant::now() < until {
            if !matches!(self.supervisor.try_wait(), Ok(None)) {
                return true;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        false
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.has_ended_within(Duration::from_secs(2)) {
            return;
        }
        let Ok(raw) = i32::try_from(self.supervisor.id()) else {
            return;
        };
        kill(Pid::from_raw(raw), Signal::SIGTERM).ok();
        self.supervisor.wait().ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_between_markers() {
        let visible = Path::new("/var/lib/ci/target");
        let text = init("echo one\necho two", visible, Path::new("/modules"));
        let (before, after) = text.split_once("echo one\necho two\n").unwrap();
        assert!(before.ends_with(&format!("echo {BEGIN}\n(\n")));
        assert!(before.contains("for directory in /run /var/log; do"));
        assert!(after.starts_with(&format!(")\ncode=$?\nsync\necho {END} $code\n")));
    }

    #[test]
    fn guest_ends_with_its_supervisor() {
        let mut supervisor = supervised(Command::new("sh").args(["-c", "echo $$; exec sleep 600"]), 0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(supervisor.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let guest = Path::new("/proc").join(line.trim());
        assert!(guest.exists());
        kill(
            Pid::from_raw(supervisor.id().try_into().unwrap()),
            Signal::SIGTERM,
        )
        .unwrap();
        supervisor.wait().unwrap();
        let until = Instant::now() + Duration::from_secs(10);
        while guest.exists() {
            assert!(Instant::now() < until, "the guest still runs");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}
