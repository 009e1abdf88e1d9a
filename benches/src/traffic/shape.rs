//! The rows of the table: each has its traffic, the options of weaved, and its bounds.

/// A row of the table
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// Name on the command line and in JSON
    pub(crate) name: &'static str,
    pub(super) traffic: Traffic,
    pub(super) hosts: Hosts,
    pub(super) has_policies: bool,
    pub(super) churn: Option<Churn>,
    /// Highest costs relative to flannel's layout
    pub(crate) open_vswitch_bound: Option<f64>,
    pub(crate) bridge_bound: Option<f64>,
}

/// Changes beside the traffic, in each second
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Churn {
    /// Another container gets five new addresses for a domain that its policy lists
    Addresses,
    /// A container starts, and a Service changes
    Pods,
}

/// The part of a shape that is the same in all layouts
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Traffic {
    pub(super) source: Source,
    pub(super) destination: Destination,
    /// The nodes have a set of banned addresses whose elements expire
    pub(super) has_blocklist: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Generator(Pattern),
    Application(Application),
}

/// Requests that this program makes and answers
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pattern {
    /// Each connection has one request in a tick
    Pool {
        connections: usize,
        bytes: usize,
    },
    /// A pool with short requests and long replies
    Downloads {
        connections: usize,
        bytes: usize,
    },
    /// One connection has all requests of a tick
    Busy,
    /// The same over UDP, from another port after half a second
    BusyDatagrams,
    /// A pool that has been silent before each tick
    Burst {
        connections: usize,
    },
    NewConnections,
    /// Datagrams from new ports
    Queries,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Application {
    Nginx,
    Redis,
    Iperf { streams: u8 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Destination {
    /// Each client has one server on the other host
    Direct,
    /// The same, behind a Service
    Service,
    /// Each connection of a client goes to another Service
    ManyServices,
    /// Each client has one server on its own host
    SameHost,
    /// The client is a machine outside, and the first host translates its destination
    Published,
    /// The server is that machine, and the first host masquerades
    Outside,
}

/// The settings at the launch of weaved; shapes that agree in them share their hosts
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hosts {
    pub(super) has_virtio: bool,
    pub(super) has_oldest_kernel: bool,
    pub(super) lacks_accelerator: bool,
    pub(super) is_kubernetes: bool,
}

/// Name of the only shape that the oldest kernel with an accelerator measures
pub(crate) const OF_OLDEST_KERNEL: &str = "pool-on-6.1";

/// Bytes of a short request, and of its reply
pub(super) const SHORT_MESSAGE: usize = 64;
pub(super) const LONG_MESSAGE: usize = 60_000;

/// Returns all shapes, in the order of the table
#[rustfmt::skip]
pub(crate) fn shapes() -> Vec<Shape> {
    use Destination::{Direct, ManyServices, Outside, Published, SameHost, Service};
    let pool_of = |connections, bytes| Source::Generator(Pattern::Pool { connections, bytes });
    let downloads = |connections, bytes| Source::Generator(Pattern::Downloads { connections, bytes });
    let busy = Source::Generator(Pattern::Busy);
    let datagrams = Source::Generator(Pattern::BusyDatagrams);
    let pool = pool_of(500, SHORT_MESSAGE);
    let burst = Source::Generator(Pattern::Burst { connections: 200 });
    let new = Source::Generator(Pattern::NewConnections);
    let dns = Source::Generator(Pattern::Queries);
    let nginx = Source::Application(Application::Nginx);
    let redis = Source::Application(Application::Redis);
    let iperf = |streams| Source::Application(Application::Iperf { streams });
    vec![
        Shape::new("pool", pool, Direct).open_vswitch(0.55).bridge(0.58),
        Shape::new("pool-service", pool, Service).open_vswitch(0.55).bridge(0.58),
        Shape::new("pool-policies", pool, Service).policies().open_vswitch(0.55).bridge(0.58),
        Shape::new(OF_OLDEST_KERNEL, pool, Service).policies().oldest_kernel().open_vswitch(0.62),
        Shape::new("pool-blocklist", pool, Service).policies().blocklist().open_vswitch(0.60).bridge(0.60),
        Shape::new("published", pool, Published).open_vswitch(0.78).bridge(0.88),
        Shape::new("masquerading", pool, Outside).open_vswitch(0.78).bridge(0.88),
        Shape::new("pool-churn", pool, Service).policies().churn(Churn::Pods).open_vswitch(0.65).bridge(0.70),
        Shape::new("pool-domains", pool, Service).policies().churn(Churn::Addresses),
        Shape::new("pool-pairs", pool, ManyServices).policies(),
        Shape::new("local", pool, SameHost).bridge(0.85),
        Shape::new("local-policies", pool, SameHost).policies().open_vswitch(0.85),
        Shape::new("new", new, Service).open_vswitch(1.00).bridge(0.95),
        Shape::new("new-policies", new, Service).policies().open_vswitch(0.87).bridge(1.00),
        Shape::new("dns", dns, Service).open_vswitch(0.85).bridge(0.90),
        Shape::new("dns-policies", dns, Service).policies().open_vswitch(0.82).bridge(0.92),
        Shape::new("busy", busy, Direct).open_vswitch(0.51).bridge(0.53),
        Shape::new("busy-udp", datagrams, Direct).bridge(0.60),
        Shape::new("replies-4k", downloads(400, 4000), Direct).open_vswitch(0.62).bridge(0.62),
        Shape::new("replies-1m", downloads(40, 1_000_000), Direct).open_vswitch(0.68).bridge(0.68),
        Shape::new("large", pool_of(160, LONG_MESSAGE), Direct).open_vswitch(0.75).bridge(0.80),
        Shape::new("virtio", pool_of(200, 1200), Direct).virtio(),
        Shape::new("iperf", iperf(1), Direct).bridge(0.78),
        Shape::new("iperf-8", iperf(8), Direct).bridge(0.78),
        Shape::new("nginx", nginx, Direct).bridge(0.68),
        Shape::new("nginx-policies", nginx, Service).policies(),
        Shape::new("redis", redis, Direct),
        Shape::new("redis-policies", redis, Service).policies(),
        Shape::new("off-pool", pool, Direct).off(),
        Shape::new("off-pool-policies", pool, Service).policies().off(),
        Shape::new("off-200", pool_of(200, SHORT_MESSAGE), Direct).policies().off().open_vswitch(1.30),
        Shape::new("off-burst", burst, Direct).policies().off().open_vswitch(2.0),
        Shape::new("off-new", new, Service).off(),
        Shape::new("off-new-policies", new, Service).policies().off(),
    ]
}

impl Shape {
    /// Returns the description in tables
    pub(crate) fn label(&self) -> String {
        let destination = match self.traffic.destination {
            Destination::Direct => "",
            Destination::Service => ", Service",
            Destination::ManyServices => ", each between another client and Service",
            Destination::SameHost => ", on one host",
            Destination::Published => ", to a published port",
            Destination::Outside => ", leaving by masquerading",
        };
        let conditions = [
            (self.has_policies, ", policies"),
            (self.churn == Some(Churn::Pods), ", churn"),
            (self.churn == Some(Churn::Addresses), ", new addresses"),
            (self.traffic.has_blocklist, ", blocklist"),
            (self.hosts.has_oldest_kernel, ", Linux 6.1"),
            (self.hosts.has_virtio, ", virtio-net"),
            (self.hosts.lacks_accelerator, ", no accelerator"),
        ];
        let mut label = self.traffic.source.label() + destination;
        label.extend(
            conditions
                .into_iter()
                .filter_map(|(holds, text)| holds.then_some(text)),
        );
        label
    }

    /// Returns true if the shape is measured by this kind of clock
    pub(super) const fn suits(&self, counts_instructions: bool) -> bool {
        match self.traffic.source {
            Source::Application(_) => !counts_instructions,
            // The time of a single tick after a pause is mostly that of cold caches.
            Source::Generator(Pattern::Burst { .. }) => counts_instructions,
            Source::Generator(_) => counts_instructions || !self.hosts.has_virtio,
        }
    }

    const fn new(name: &'static str, source: Source, destination: Destination) -> Self {
        Self {
            name,
            traffic: Traffic {
                source,
                destination,
                has_blocklist: false,
            },
            hosts: Hosts {
                has_virtio: false,
                has_oldest_kernel: false,
                lacks_accelerator: false,
                is_kubernetes: matches!(destination, Destination::Service | Destination::ManyServices),
            },
            has_policies: false,
            churn: None,
            open_vswitch_bound: None,
            bridge_bound: None,
        }
    }

    const fn policies(mut self) -> Self {
        self.hosts.is_kubernetes = true;
        self.has_policies = true;
        self
    }

    const fn churn(mut self, churn: Churn) -> Self {
        self.churn = Some(churn);
        self
    }

    const fn blocklist(mut self) -> Self {
        self.traffic.has_blocklist = true;
        self
    }

    const fn oldest_kernel(mut self) -> Self {
        self.hosts.has_oldest_kernel = true;
        self
    }

    const fn virtio(mut self) -> Self {
        self.hosts.has_virtio = true;
        self
    }

    const fn off(mut self) -> Self {
        self.hosts.lacks_accelerator = true;
        self
    }

    const fn open_vswitch(mut self, bound: f64) -> Self {
        self.open_vswitch_bound = Some(bound);
        self
    }

    const fn bridge(mut self, bound: f64) -> Self {
        self.bridge_bound = Some(bound);
        self
    }
}

impl Source {
    fn label(self) -> String {
        match self {
            Self::Generator(Pattern::Pool { connections, bytes }) => match bytes {
                SHORT_MESSAGE => format!("pool of {connections}"),
                _ => format!("pool of {connections}, {} kB", bytes as f64 / 1e3),
            },
            Self::Generator(Pattern::Downloads { connections, bytes }) => {
                format!("pool of {connections}, replies of {} kB", bytes / 1000)
            }
            Self::Generator(Pattern::BusyDatagrams) => "half a second of UDP round trips".to_owned(),
            Self::Generator(Pattern::Busy) => "one busy connection".to_owned(),
            Self::Generator(Pattern::Burst { connections }) => {
                format!("burst of {connections} after a pause")
            }
            Self::Generator(Pattern::NewConnections) => "new connections".to_owned(),
            Self::Generator(Pattern::Queries) => "DNS".to_owned(),
            Self::Application(Application::Nginx) => "nginx, 1,000 paced connections".to_owned(),
            Self::Application(Application::Iperf { streams: 1 }) => "iperf3, one stream".to_owned(),
            Self::Application(Application::Iperf { streams }) => format!("iperf3, {streams} streams"),
            Self::Application(Application::Redis) => "redis, 50 connections".to_owned(),
        }
    }
}
