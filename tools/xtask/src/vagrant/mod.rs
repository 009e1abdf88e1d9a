//! The Vagrant lab, run for real: virtual machines of a Debian release, with its kernel and the built package.
//!
//! ```text
//!  package ─► box ─► libvirt ─► vagrant up ─► every command in the head of the Vagrantfile ─► vagrant destroy
//! ```
//! Without virtualization by the processor, QEMU emulates it: a run then takes a quarter of an hour.

mod lab_box;
mod libvirt;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use self::lab_box::LabBox;
use self::libvirt::Libvirt;
use crate::build::Workspace;
use crate::command::{output, run};
use crate::package::{self, Format};
use crate::release::Release;
use crate::setup::{NEEDED_FOR_RELEASES, Needed, setup_only};
use crate::stage::Stages;

/// Requirements of this command
const NEEDED: &[Needed] = &[
    (
        "vagrant",
        "vagrant",
        "creates the hosts as their Vagrantfile says",
    ),
    (
        "/usr/share/vagrant-plugins/plugins.d/vagrant-libvirt.json",
        "vagrant-libvirt",
        "connects it to libvirt",
    ),
    (
        "libvirtd",
        "libvirt-daemon-system",
        "runs them, and connects their networks",
    ),
    ("virsh", "libvirt-clients", "asks libvirt"),
    ("ip", "iproute2", "prepares its network namespace"),
    ("dnsmasq", "dnsmasq-base", "assigns their addresses"),
    ("qemu-system-x86_64", "qemu-system-x86", "emulates their hardware"),
    ("qemu-img", "qemu-utils", "creates their disks"),
    ("ssh", "openssh-client", "runs commands on hosts"),
];

/// Options of the Vagrant lab
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Release of Debian or Ubuntu on the hosts
    #[arg(long, value_enum, default_value = "bookworm")]
    release: Release,
    /// Number of hosts
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(2..))]
    hosts: u32,
    /// Install this .deb, such as that of a release; default: build one
    #[arg(long, value_name = "FILE", value_parser = |file: &str| std::fs::canonicalize(file))]
    package: Option<PathBuf>,
    /// Keep the hosts, and print the environment variables for `vagrant`
    #[arg(long)]
    keep: bool,
}

/// Creates the hosts, runs the commands in the head of the Vagrantfile, and deletes the hosts
pub(crate) fn vagrant(args: &Args) -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    stages.run("setup", || {
        setup_only(NEEDED)?;
        setup_only(NEEDED_FOR_RELEASES)
    })?;
    ensure!(
        !args.keep || libvirt::responds(),
        "--keep needs a libvirt that outlasts this command; start libvirtd first"
    );
    if args.package.is_none() {
        stages.run("package", || package::package(&[Format::Deb]))?;
    }
    let files = workspace.directory("vagrant")?;
    let lab_box = stages.run("box", || LabBox::of(args.release, &files))?;
    let _libvirt = stages.run("libvirt", Libvirt::find_or_start)?;
    let mut lab = Lab {
        directory: workspace.root.join("vagrant"),
        variables: vec![
            ("HOSTS", args.hosts.to_string()),
            ("BOX", lab_box.name.clone()),
            ("VAGRANT_HOME", files.join("home").display().to_string()),
            ("VAGRANT_DOTFILE_PATH", files.join("state").display().to_string()),
            ("VAGRANT_DEFAULT_PROVIDER", "libvirt".to_owned()),
        ],
        keep: args.keep,
    };
    if let Some(package) = &args.package {
        lab.variables.push(("PACKAGE", package.display().to_string()));
    }
    let add = ["box", "add", "--force", "--name", &lab_box.name];
    run(lab.vagrant(&add).arg(&lab_box.file))?;
    // Left by a run that was killed
    lab.destroy()?;
    stages.run("vagrant up", || run(&mut lab.vagrant(&["up"])))?;
    for line in lab.examples()? {
        println!("$ {line}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]);
        let printed = output(lab.with_variables(&mut shell))?;
        print!("{printed}");
        ensure!(
            !line.contains("status connections") || printed.contains("fastdp"),
            "the hosts are not connected through their kernels"
        );
    }
    stages.summary();
    Ok(())
}

/// The hosts of the Vagrantfile; deleted on drop
#[derive(Debug)]
struct Lab {
    directory: PathBuf,
    variables: Vec<(&'static str, String)>,
    keep: bool,
}

impl Lab {
    fn with_variables<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let variables = self.variables.iter().map(|(name, value)| (name, value));
        command.envs(variables).current_dir(&self.directory)
    }

    fn vagrant(&self, words: &[&str]) -> Command {
        let mut command = Command::new("vagrant");
        command.arg("--no-tty").args(words);
        self.with_variables(&mut command);
        command
    }

    fn destroy(&self) -> Result<()> {
        run(&mut self.vagrant(&["destroy", "--force"]))
    }

    /// Returns the commands on hosts in the head of the Vagrantfile
    fn examples(&self) -> Result<Vec<String>> {
        let text = std::fs::read_to_string(self.directory.join("Vagrantfile"))
            .context("cannot read the Vagrantfile")?;
        let examples = text.lines().filter_map(|line| line.strip_prefix("#   "));
        let examples: Vec<_> = examples
            .filter(|line| line.starts_with("vagrant ssh "))
            .map(str::to_owned)
            .collect();
        ensure!(!examples.is_empty(), "the Vagrantfile has no examples");
        Ok(examples)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.keep {
            println!(
                "the hosts are running; cd {}, then use:",
                self.directory.display()
            );
            for (name, value) in &self.variables {
                println!("  export {name}={value}");
            }
            return;
        }
        if let Err(error) = self.destroy() {
            println!("the hosts of the lab may still exist: {error:#}");
        }
    }
}
