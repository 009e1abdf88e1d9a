//! Start of a container by an old client, which may repeat the host settings.
//!
//! API versions before 1.24 accept a whole `HostConfig` with a start, in a field of that name or as the body itself. It
//! replaces the settings of the creation, and with them the settings for the network: the DNS servers and, if the
//! network mode differs, also the connections and the driver options.

use serde::de::IgnoredAny;

use crate::create::option;
use crate::object::{Object, json};

/// A start request that keeps the container on its networks
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RewrittenStart {
    /// Body of the rewritten request
    pub body: Vec<u8>,
    /// The container's full id
    pub container: String,
    /// Docker networks to disconnect first, because the request names no other network than ours
    pub disconnect: Vec<String>,
}

/// Returns true if the body of a start contains host settings
pub fn has_host_settings(body: &[u8]) -> bool {
    StartBody::parse(&String::from_utf8_lossy(body)).is_some()
}

/// Rewrites the start of a container, given its inspection; returns nothing if the request can stay unchanged: the
/// container did not join the network, the request moves it to another network, or the settings agree
pub fn rewrite(body: &[u8], inspection: &[u8], network: &str) -> Option<RewrittenStart> {
    let text = String::from_utf8_lossy(body);
    let mut start = StartBody::parse(&text)?;
    let created = CreatedContainer::parse(str::from_utf8(inspection).ok()?, network)?;
    let mut disconnect = Vec::new();
    let requested: String = start.host.read("NetworkMode")?;
    match requested.as_str() {
        "" | "default" | "bridge" => {}
        mode if mode == "none" || mode == network => {
            if created.mode != network {
                disconnect.clone_from(&created.other_networks);
            }
        }
        _other_network => return None,
    }
    let mode = if requested.is_empty() {
        "default"
    } else {
        &requested
    };
    let mut is_changed = !disconnect.is_empty();
    if mode != created.mode {
        start.host.set("NetworkMode", json(&created.mode));
        is_changed = true;
    }
    for field in ["Dns", "DnsSearch", "DnsOptions"] {
        let is_unset = |host: &Object| {
            host.read::<Vec<IgnoredAny>>(field)
                .is_some_and(|list| list.is_empty())
        };
        if is_unset(&start.host)
            && !is_unset(&created.host)
            && let Some(value) = created.host.get(field)
        {
            start.host.set(field, value.to_owned());
            is_changed = true;
        }
    }
    is_changed.then(|| RewrittenStart {
        body: start.into_body(),
        container: created.id,
        disconnect,
    })
}

/// Body of a start with host settings
struct StartBody<'a> {
    host: Object,
    /// The object with the host settings as a field; absent if the body itself contains them
    whole: Option<Object>,
    rest: &'a str,
}

impl<'a> StartBody<'a> {
    /// Returns nothing if there are no host settings, or if Docker would refuse the body
    fn parse(text: &'a str) -> Option<Self> {
        let (body, rest) = Object::first(text)?;
        if let Some(host) = body.get(HOST) {
            return Some(Self {
                host: Object::parse(host)?,
                whole: Some(body),
                rest,
            });
        }
        let is_host_field = |key: &str| FIELDS.iter().any(|field| field.eq_ignore_ascii_case(key));
        let has_settings = body.keys().any(is_host_field);
        has_settings.then_some(Self {
            host: body,
            whole: None,
            rest,
        })
    }

    fn into_body(self) -> Vec<u8> {
        let host = self.host.to_string();
        let body = match self.whole {
            None => host,
            Some(mut whole) => {
                whole.set(HOST, host);
                whole.to_string()
            }
        };
        format!("{body}{}", self.rest).into_bytes()
    }
}

/// A stopped container that joined the network at its creation
struct CreatedContainer {
    id: String,
    host: Object,
    mode: String,
    /// The container's other networks
    other_networks: Vec<String>,
}

impl CreatedContainer {
    fn parse(inspection: &str, network: &str) -> Option<Self> {
        let container = Object::parse(inspection)?;
        let host = container.object(HOST)?;
        let networks = container.object("NetworkSettings")?.object("Networks")?;
        let endpoint = Object::parse(networks.entry(network)?)?;
        let _ours = endpoint.object("DriverOpts")?.entry(option::CONTAINER)?;
        let runs: bool = container.object("State")?.read("Running")?;
        (!runs).then_some(())?;
        let others = networks.keys().filter(|other| *other != network);
        Some(Self {
            id: container.read("Id")?,
            mode: host.read("NetworkMode")?,
            other_networks: others.map(str::to_owned).collect(),
            host,
        })
    }
}

/// Field with the host settings, in a start and in an inspection
const HOST: &str = "HostConfig";

/// Fields of a `HostConfig`, which identify a body with host settings
const FIELDS: [&str; 71] = [
    "AutoRemove",
    "Binds",
    "BlkioDeviceReadBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceWriteIOps",
    "BlkioWeight",
    "BlkioWeightDevice",
    "CapAdd",
    "CapDrop",
    "Capabilities",
    "Cgroup",
    "CgroupParent",
    "CgroupnsMode",
    "ConsoleSize",
    "ContainerIDFile",
    "CpuCount",
    "CpuPercent",
    "CpuPeriod",
    "CpuQuota",
    "CpuRealtimePeriod",
    "CpuRealtimeRuntime",
    "CpuShares",
    "CpusetCpus",
    "CpusetMems",
    "DeviceCgroupRules",
    "DeviceRequests",
    "Devices",
    "Dns",
    "DnsOptions",
    "DnsSearch",
    "ExtraHosts",
    "GroupAdd",
    "IOMaximumBandwidth",
    "IOMaximumIOps",
    "Init",
    "IpcMode",
    "Isolation",
    "KernelMemory",
    "KernelMemoryTCP",
    "Links",
    "LogConfig",
    "MaskedPaths",
    "Memory",
    "MemoryReservation",
    "MemorySwap",
    "MemorySwappiness",
    "Mounts",
    "NanoCpus",
    "NetworkMode",
    "OomKillDisable",
    "OomScoreAdj",
    "PidMode",
    "PidsLimit",
    "PortBindings",
    "Privileged",
    "PublishAllPorts",
    "ReadonlyPaths",
    "ReadonlyRootfs",
    "RestartPolicy",
    "Runtime",
    "SecurityOpt",
    "ShmSize",
    "StorageOpt",
    "Sysctls",
    "Tmpfs",
    "UTSMode",
    "Ulimits",
    "UsernsMode",
    "VolumeDriver",
    "VolumesFrom",
];
