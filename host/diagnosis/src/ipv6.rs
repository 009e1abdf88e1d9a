//! The probe over IPv6. Its frames take the way that a trace shows, so only the causes above Ethernet differ.

use api::{
    ApiError, Echo, ErrorKind, Ipv6Ends, Ipv6Probe, PortProtocol, PortState, Probe, TraceEnd, TraceRequest,
};
use model::Ipv6Prefix;
use policy::{ICMPV6, Ipv6Attempt, Opening};

use crate::locate::Found;
use crate::{ProbeQuery, Query, Tracer};

impl Tracer {
    /// Sends a probe between the derived addresses of two containers
    pub async fn probe_ipv6(&self, request: TraceRequest) -> Result<Ipv6Probe, ApiError> {
        let prefix = self.ipv6_prefix()?;
        let (sender, receiver) = self.ends(&request).await?;
        let present = [sender.addresses.clone(), receiver.addresses.clone()].concat();
        let (sender, receiver) = Found::pair(sender, receiver);
        let lacks_address =
            |end: &&TraceEnd| present.iter().all(|own| own.ip() != prefix.address(end.address));
        let mut result = Ipv6Probe::default();
        if let Some(end) = [&sender, &receiver].into_iter().find(lacks_address) {
            let name = end
                .name
                .as_deref()
                .unwrap_or_else(|| api::short_id(end.container.as_str()));
            result.cause = Some(format!(
                "{name} has no address of {prefix}; see weavectl status on {}",
                end.peer.nickname
            ));
            return Ok(result);
        }

        let query = Query::ProbeIpv6(ProbeQuery {
            mark: rand::random(),
            container: sender.container,
            to: receiver.address,
            station: receiver.mac,
            tcp_port: request.tcp_port,
        });
        let probe: Probe = self.ask(sender.peer.name, &query).await?;
        let [from, to] = [sender.address, receiver.address].map(|address| prefix.address(address));
        let (protocol, port) = request
            .tcp_port
            .map_or((ICMPV6, 0), |port| (PortProtocol::Tcp as u8, port));
        let host = &self.parts.host;
        result.policy = host.has_policies().then(|| {
            host.verdict(Opening::Ipv6(Ipv6Attempt {
                from,
                to,
                protocol,
                port,
            }))
        });
        result.ends = Some(Ipv6Ends { from, to });
        result.delivered = control::is_delivered(&probe);
        result.echo = probe.echo;
        result.large_echo = probe.large_echo;
        result.tcp = probe.tcp;
        result.cause = (!result.delivered).then(|| cause(&result));
        Ok(result)
    }

    pub(super) fn ipv6_prefix(&self) -> Result<Ipv6Prefix, ApiError> {
        let text = "this host has no IPv6 prefix; launch it with --ipv6-prefix";
        self.parts
            .host
            .ipv6_prefix()
            .ok_or_else(|| ApiError::new(ErrorKind::NotFound, text))
    }
}

fn cause(probe: &Ipv6Probe) -> String {
    let mut reasons = probe.policy.iter().flat_map(api::PolicyVerdict::reasons);
    if let Some((reason, _allows)) = reasons.find(|(_reason, allows)| !allows) {
        return reason;
    }
    let text = match (&probe.echo, &probe.tcp) {
        (Echo::NotSent { error }, _) => return format!("the probe was not sent: {error}"),
        (_, Some(PortState::Closed)) => {
            "nothing listens on the port over IPv6; have the server listen on [::]"
        }
        (Echo::Answered { .. }, Some(PortState::Filtered)) => {
            "the port is filtered; look at the receiver's rules for IPv6"
        }
        (Echo::Answered { .. }, _) => {
            "large packets are lost; let \"packet too big\" of ICMPv6 pass all filters"
        }
        (_, _) => {
            "no reply; if IPv4 passes, look for rules that drop IPv6 in both containers and on their hosts"
        }
    };
    text.to_owned()
}
