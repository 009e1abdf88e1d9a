//! The ways in which people set up a cluster.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use crate::ipv6::IpVersion;

/// Ranges and files of a cluster
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// kube-proxy has weaved's default range
    Prepared,
    /// `kubeadm init`: no range for pods
    Kubeadm,
    /// `kubeadm init --pod-network-cidr=10.244.0.0/16`
    PodRange,
    /// The same with an IPv6 range for pods, one for Services, and IPv6 addresses of the nodes
    DualStack,
    /// k3s without its flannel: Services inside weaved's default range, and plugins that are absolute links. The API
    /// server also has a single self-signed certificate.
    K3s,
}

impl Profile {
    /// Returns the address of the Service with this number
    pub const fn service(self, number: u8) -> Ipv4Addr {
        match self {
            Self::Prepared | Self::Kubeadm | Self::PodRange | Self::DualStack => {
                Ipv4Addr::new(10, 96, 0, number)
            }
            Self::K3s => Ipv4Addr::new(10, 43, 0, number),
        }
    }

    /// Returns the versions of IP that the cluster has
    pub fn versions(self) -> &'static [IpVersion] {
        if self == Self::DualStack {
            &IpVersion::ALL
        } else {
            &[IpVersion::V4]
        }
    }

    /// Returns the addresses that a Service or a node with this one has
    pub fn addresses(self, address: Ipv4Addr) -> Vec<String> {
        self.versions()
            .iter()
            .map(|version| version.of(address).to_string())
            .collect()
    }

    pub(super) const fn service_range(self) -> &'static str {
        match self {
            Self::Prepared => "10.96.0.0/16",
            Self::Kubeadm | Self::PodRange => "10.96.0.0/12",
            Self::DualStack => "10.96.0.0/12,fd00:96::/112",
            Self::K3s => "10.43.0.0/16",
        }
    }

    /// Returns the clusterCIDR of kube-proxy, which may be empty
    pub const fn pod_range(self) -> &'static str {
        match self {
            Self::Prepared => "10.32.0.0/12",
            Self::Kubeadm => "",
            Self::PodRange => "10.244.0.0/16",
            Self::DualStack => "10.244.0.0/16,fd00:77::/56",
            Self::K3s => "10.42.0.0/16",
        }
    }

    /// Returns the options by which the controllers give each Node a podCIDR
    pub(super) fn node_ranges(self) -> String {
        match self {
            Self::Prepared | Self::Kubeadm => String::new(),
            Self::PodRange | Self::K3s | Self::DualStack => {
                format!("--allocate-node-cidrs --cluster-cidr={}", self.pod_range())
            }
        }
    }

    /// Returns the ConfigMap in which kubeadm keeps the settings of kube-proxy
    pub(super) fn proxy_settings(self) -> Option<Value> {
        let settings = format!(
            "clusterCIDR: \"{}\"\nkind: KubeProxyConfiguration\n",
            self.pod_range()
        );
        let metadata = json!({"name": "kube-proxy", "namespace": "kube-system"});
        let data = json!({"config.conf": settings});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
        matches!(self, Self::Kubeadm | Self::PodRange | Self::DualStack).then_some(map)
    }

    /// Returns the variables of the scripts
    pub(super) fn variables(self) -> [(&'static str, String); 4] {
        [
            ("PROFILE", format!("{self:?}")),
            ("POD_RANGE", self.pod_range().to_owned()),
            ("API_SERVICE", self.service(1).to_string()),
            ("DNS_SERVICE", self.service(10).to_string()),
        ]
    }
}
