//! Calls of the plugin protocol, by path.

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident = $path:literal,)*) => {
        /// A call from Docker to a driver
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Call {
            $($(#[$doc])* $name,)*
        }

        impl Call {
            /// All calls
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the path of the call
            pub const fn path(self) -> &'static str {
                match self {
                    $(Self::$name => $path,)*
                }
            }
        }
    };
}

calls! {
    /// Returns the types of the drivers
    Activate = "/Plugin.Activate",
    /// Returns the scope of the driver's networks
    GetCapabilities = "/NetworkDriver.GetCapabilities",
    /// A network was created
    CreateNetwork = "/NetworkDriver.CreateNetwork",
    /// A network was removed
    DeleteNetwork = "/NetworkDriver.DeleteNetwork",
    /// Swarm only: allocates a network for all hosts
    AllocateNetwork = "/NetworkDriver.AllocateNetwork",
    /// Swarm only: releases that network
    FreeNetwork = "/NetworkDriver.FreeNetwork",
    /// Creates a container's interface
    CreateEndpoint = "/NetworkDriver.CreateEndpoint",
    /// Removes a container's interface
    DeleteEndpoint = "/NetworkDriver.DeleteEndpoint",
    /// Returns additional data about an interface
    EndpointOperInfo = "/NetworkDriver.EndpointOperInfo",
    /// Returns the name of the interface to move into the container
    Join = "/NetworkDriver.Join",
    /// A container leaves the network
    Leave = "/NetworkDriver.Leave",
    /// Docker discovered another host
    DiscoverNew = "/NetworkDriver.DiscoverNew",
    /// Docker lost another host
    DiscoverDelete = "/NetworkDriver.DiscoverDelete",
    /// Ports of a container are published
    ProgramExternalConnectivity = "/NetworkDriver.ProgramExternalConnectivity",
    /// Ports of a container are no longer published
    RevokeExternalConnectivity = "/NetworkDriver.RevokeExternalConnectivity",
    /// Returns the requirements of the IPAM driver
    IpamGetCapabilities = "/IpamDriver.GetCapabilities",
    /// Returns the names of the address spaces
    GetDefaultAddressSpaces = "/IpamDriver.GetDefaultAddressSpaces",
    /// Allocates a subnet for a network
    RequestPool = "/IpamDriver.RequestPool",
    /// Releases a subnet
    ReleasePool = "/IpamDriver.ReleasePool",
    /// Allocates an address for a container
    RequestAddress = "/IpamDriver.RequestAddress",
    /// Releases an address
    ReleaseAddress = "/IpamDriver.ReleaseAddress",
}

impl Call {
    /// Returns the call with this path; nothing if it is unknown
    pub fn of(path: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|call| call.path() == path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_has_its_own_path() {
        for call in Call::ALL {
            assert_eq!(Call::of(call.path()), Some(*call));
        }
        for path in [
            "",
            "/",
            "/NetworkDriver.Join/",
            "/networkdriver.join",
            "/NetworkDriver.GwAllocCheck",
        ] {
            assert_eq!(Call::of(path), None, "{path}");
        }
    }
}
