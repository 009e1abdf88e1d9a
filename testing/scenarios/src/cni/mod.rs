//! weave-cni, as runtimes call it.

pub(crate) mod callers;
pub(crate) mod containerd;
pub(crate) mod hidden_gateway;
pub(crate) mod interfaces;
pub(crate) mod lost_state;
pub(crate) mod many;
pub(crate) mod netavark;
pub(crate) mod podman_networks;
pub(crate) mod published;
pub(crate) mod schedulers;

use std::os::unix::fs::symlink;

use anyhow::{Context as _, Result, ensure};
use lab::command::{DEADLINE, Finished, run};
use lab::namespace::Namespace;
use lab::topology::{Container, Host};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Version;
use serde_json::{Value, json};

/// Debian's reference plugins
const REFERENCE: &str = "/usr/lib/cni";

/// Keeps the files of the runtimes from this machine
const PRIVATE: &str = "cp -a /etc /run/etc; mount --bind /run/etc /etc; rm -rf /etc/cni
for place in /opt /var/lib /usr/local /run/netns; do mount -t tmpfs memory $place; done
mkdir -p /opt/cni/bin /run/root; cp /bin/busybox /run/root/";

/// Calls plugins on a host, as a runtime does
#[derive(Debug, Clone, Copy)]
pub(crate) struct Runtime<'a> {
    pub(crate) host: &'a Host,
    /// Value of `CNI_ARGS`
    pub(crate) arguments: &'a str,
}

impl<'a> Runtime<'a> {
    pub(crate) fn new(host: &'a Host) -> Result<Self> {
        Self::of(host, Version::This, "")
    }

    /// Installs the plugins of a version on the host, in place of others
    pub(crate) fn of(host: &'a Host, version: Version, arguments: &'a str) -> Result<Self> {
        for name in ["weave-cni", "weave-ipam"] {
            let link = host.files().join(name);
            let _absent = std::fs::remove_file(&link);
            symlink(version.program("weave-cni")?, link)?;
        }
        Ok(Self { host, arguments })
    }

    /// Runs a command for an interface; `fields` replace those of the usual configuration
    fn call(&self, command: &str, (container, name): (&Container, &str), fields: &Value) -> Result<Finished> {
        let mut config = json!({"cniVersion": "1.1.0", "name": "weave", "type": "weave-cni"});
        for (key, value) in fields.as_object().context("the fields are no object")? {
            config[key] = value.clone();
        }
        let mut shell = self.host.command("sh");
        shell
            .args(["-c", "printf %s \"$1\" | PATH=$CNI_PATH:$PATH \"$0\""])
            .args([config["type"].as_str().unwrap_or_default(), &config.to_string()])
            .env("WEAVE_SOCKET", self.host.socket())
            .env("CNI_PATH", format!("{}:{REFERENCE}", self.host.files().display()))
            .env("CNI_NETNS", container.namespace().path())
            .envs([("CNI_COMMAND", command), ("CNI_ARGS", self.arguments)])
            .envs([("CNI_CONTAINERID", container.name()), ("CNI_IFNAME", name)]);
        run(shell, DEADLINE)
    }

    /// Runs a command that must succeed; returns its result, if any
    pub(crate) fn ok(&self, command: &str, interface: (&Container, &str), fields: &Value) -> Result<Value> {
        let output = self.call(command, interface, fields)?.ok()?;
        Ok(if output.is_empty() {
            Value::Null
        } else {
            serde_json::from_str(&output)?
        })
    }

    /// Runs a command that must fail with this code and a message with this text
    pub(crate) fn fails(
        &self,
        command: &str,
        interface: (&Container, &str),
        fields: &Value,
        (code, text): (u32, &str),
    ) -> Result<()> {
        let finished = self.call(command, interface, fields)?;
        let error: Value = serde_json::from_str(&finished.stdout).unwrap_or_default();
        let is_clear = error["msg"]
            .as_str()
            .is_some_and(|message| message.contains(text));
        ensure!(
            !finished.status.success() && error["code"] == code && is_clear,
            "{command} with {fields} should fail with {code} and {text:?}: {finished}"
        );
        Ok(())
    }
}

/// Returns the first address of a result, without its prefix length
pub(crate) fn address_of(result: &Value) -> Result<String> {
    let address = result["ips"][0]["address"]
        .as_str()
        .and_then(|text| text.split('/').next());
    address
        .map(str::to_owned)
        .with_context(|| format!("no address in {result}"))
}

fn wait_ping(from: &Namespace, to: &str) -> Result<()> {
    let answers = || Ok(from.run(&["ping", "-c1", "-W1", to])?.status.success());
    wait_until(&format!("{} reaches {to}", from.name()), PATIENCE, answers).map(drop)
}

/// Returns the ends of containers on a host
pub(crate) fn host_ends(host: &Host) -> Result<Vec<String>> {
    let devices = host.namespace().devices()?.into_iter();
    Ok(devices
        .filter(|device| device.starts_with(link::HOST_END_PREFIX))
        .collect())
}
