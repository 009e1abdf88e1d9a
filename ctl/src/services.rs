//! The pods behind an address of a Kubernetes Service, which weave-kube looks up in the pod of the DaemonSet.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::PortProtocol;
use serde::Deserialize;

use crate::process;

/// Time limit for weave-kube, which itself gives up on the API server after 10 s
const TIMEOUT: Duration = Duration::from_secs(15);

/// A Service, at one of its ports
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Service {
    /// `NAMESPACE/NAME`
    pub(crate) name: String,
    /// Ready endpoints with their target ports; none also if a ClusterIP does not have the port
    pub(crate) backends: Vec<(IpAddr, u16)>,
}

/// Returns the Service at an address, an IP protocol and a port; none outside a pod, or if there is no such Service
pub(crate) fn backends(target: &str, protocol: u8, port: u16) -> Result<Option<Service>> {
    // kubelet sets the variable in each container.
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_none() {
        return Ok(None);
    }
    match process::find_program("weave-kube")? {
        Some(program) => ask(&program.to_string_lossy(), target, protocol, port),
        None => Ok(None),
    }
}

fn ask(program: &str, target: &str, protocol: u8, port: u16) -> Result<Option<Service>> {
    let protocol = PortProtocol::ALL
        .into_iter()
        .find(|known| *known as u8 == protocol);
    let (Ok(_address), Some(protocol)) = (target.parse::<IpAddr>(), protocol) else {
        return Ok(None);
    };
    let line = [
        "service",
        target,
        &protocol.id().to_uppercase(),
        &port.to_string(),
    ];
    let failed = || format!("cannot tell whether {target} is a Service");
    let output = process::run_within(program, &line, TIMEOUT);
    if output
        .as_ref()
        .is_err_and(|error| error.kind() == ErrorKind::TimedOut)
    {
        bail!(
            "{}: weave-kube did not answer; try again, or name a pod instead of the address",
            failed()
        );
    }
    let text = process::text_of(program, output).map_err(|cause| anyhow!("{}: {cause}", failed()))?;
    serde_json::from_str(&text).with_context(|| format!("{}: unexpected output of weave-kube", failed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_with_a_port_is_looked_up() {
        for (target, protocol) in [("shop/web", 6), ("10.96.0.1", 1)] {
            assert_eq!(ask("false", target, protocol, 80).unwrap(), None, "{target}");
        }
    }

    #[test]
    fn a_failure_is_not_taken_for_an_address_without_a_service() {
        for program in ["false", "echo"] {
            let error = ask(program, "10.96.0.1", 6, 80).unwrap_err().to_string();
            assert!(error.starts_with("cannot tell whether 10.96.0.1"), "{error}");
        }
    }

    #[test]
    fn reads_the_output_of_weave_kube() {
        let read = |text| serde_json::from_str::<Option<Service>>(text).unwrap();
        let service = read(r#"{"name":"shop/web","backends":[["10.32.0.1",8080]]}"#).unwrap();
        assert_eq!(service.backends, [(IpAddr::from([10, 32, 0, 1]), 8080)]);
        assert_eq!(read("null\n"), None);
    }
}
