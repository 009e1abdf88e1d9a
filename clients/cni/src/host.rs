//! Settings of the whole host that its containers need. Each change is reported, and lasts until the next boot.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::warn;

/// Lets containers reach more than their gateway
pub(crate) fn forward() {
    enable(
        "net.ipv4.ip_forward",
        "containers reach only this host and each other",
    );
}

/// Lets kube-proxy see the replies of Services, which a bridge passes from pod to pod
pub(crate) fn filter_bridges() {
    if !Path::new("/proc/sys/net/bridge").exists() {
        // The missing setting is reported.
        let _failed = Command::new("modprobe")
            .arg("br_netfilter")
            .stdout(Stdio::null())
            .status();
    }
    enable(
        "net.bridge.bridge-nf-call-iptables",
        "on a bridge, pods reach no Service; load br_netfilter",
    );
}

/// Like [`filter_bridges`], for pods with IPv6
pub(crate) fn filter_ipv6_of_bridges() {
    enable(
        "net.bridge.bridge-nf-call-ip6tables",
        "on a bridge, pods reach no Service over IPv6; load br_netfilter",
    );
}

fn enable(setting: &str, otherwise: &str) {
    let file = Path::new("/proc/sys").join(setting.replace('.', "/"));
    if fs::read_to_string(&file).is_ok_and(|value| value.trim() == "1") {
        return;
    }
    match fs::write(&file, "1") {
        Ok(()) => warn(&format_args!("set {setting}=1")),
        Err(error) => warn(&format_args!("cannot set {setting}=1 ({error}): {otherwise}")),
    }
}
