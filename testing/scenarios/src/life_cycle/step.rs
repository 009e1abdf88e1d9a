//! The steps of a walk, and their text, which a failure prints and `WEAVE_STEPS` takes.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, bail};

/// Defines a number that has a prefix in a text
macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) struct $name(pub(crate) u16);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}{}", $prefix, self.0)
            }
        }

        impl FromStr for $name {
            type Err = Error;

            fn from_str(text: &str) -> Result<Self> {
                let number = text.strip_prefix($prefix).and_then(|number| number.parse().ok());
                number.map(Self).with_context(|| format!("expected {}N, not {text}", $prefix))
            }
        }
    };
}

/// Defines an enum whose values are words in a text
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$value_doc:meta])* $value:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $name {
            $($(#[$value_doc])* $value,)*
        }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$value),*];
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$value => $word,)*
                })
            }
        }

        impl FromStr for $name {
            type Err = Error;

            fn from_str(text: &str) -> Result<Self> {
                let found = Self::ALL.iter().find(|value| value.to_string() == text);
                found.copied().with_context(|| format!("expected one of {:?}, not {text}", [$($word),*]))
            }
        }
    };
}

numbered!(
    /// A host
    HostId,
    "host"
);
numbered!(
    /// A container; its name is no prefix of an id of Docker
    ContainerId,
    "box"
);
numbered!(
    /// A Service
    ServiceId,
    "service"
);

/// The hosts: one with Docker and default options, one with Docker and Services, and one with Services only
pub(crate) const HOSTS: [HostId; 3] = [HostId(1), HostId(2), HostId(3)];

impl HostId {
    pub(crate) const fn has_docker(self) -> bool {
        self.0 <= 2
    }

    /// Returns true if the host has the rules of kube-proxy, and weaved has `--kubernetes`
    pub(crate) const fn has_services(self) -> bool {
        self.0 >= 2
    }

    /// Returns the other hosts
    pub(crate) fn others(self) -> impl Iterator<Item = Self> {
        HOSTS.into_iter().filter(move |other| *other != self)
    }
}

words! {
    /// The way by which a container joins the network
    Way {
        /// `weavectl attach`
        Attach = "attach",
        /// The CNI plugin
        Cni = "cni",
        /// The proxy for Docker
        Proxy = "proxy",
        /// Docker's network `weave`
        Driver = "driver",
        /// A network of the driver with a subnet of its own, as a compose project has
        Project = "project",
        /// The same network, by the calls of podman
        Podman = "podman",
        /// `weavectl attach` with the one reserved address of the walk
        Reserved = "reserved",
    }
}

impl Way {
    /// Returns true for a container in the subnet of the project
    pub(crate) const fn is_of_project(self) -> bool {
        matches!(self, Self::Project | Self::Podman)
    }

    /// Returns true for a container of Docker; each has the restart policy `always`
    pub(crate) const fn is_docker(self) -> bool {
        matches!(self, Self::Proxy | Self::Driver | Self::Project)
    }
}

words! {
    /// A value of the label `app`
    App {
        Web = "web",
        Db = "db",
        Job = "job",
    }
}

words! {
    /// A DNS name that containers share
    Alias {
        Shop = "shop",
        Mail = "mail",
    }
}

words! {
    /// The first use of a container
    Duty {
        /// It has traffic from its start
        Active = "active",
        /// It has none until the next event of a host, so no cache knows it then
        Standby = "standby",
    }
}

words! {
    /// The direction in which a policy isolates
    Direction {
        Ingress = "ingress",
        Egress = "egress",
    }
}

words! {
    /// The ports that a rule allows
    Ports {
        All = "all-ports",
        /// Only TCP to the low port of the servers
        Low = "low-port",
        /// All, and the policy also lists the domain of the outside server; only for egress
        AllAndSite = "and-site",
    }
}

words! {
    /// An event of a container
    ContainerEvent {
        Restart = "restart",
        /// Its process is killed, and nobody tells weaved
        Crash = "crash",
        Remove = "remove",
    }
}

words! {
    /// An event of a host
    HostEvent {
        StopWeaved = "stop-weaved",
        KillWeaved = "kill-weaved",
        StartWeaved = "start-weaved",
        RestartWeaved = "restart-weaved",
        StopAgent = "stop-agent",
        KillAgent = "kill-agent",
        StartAgent = "start-agent",
        CutOff = "cut-off",
        /// The operator does what the status of a host that is cut off advises
        FollowAdvice = "follow-advice",
        Reconnect = "reconnect",
        PowerOff = "power-off",
        /// The power cut has truncated the state file
        DamageState = "damage-state",
        PowerOn = "power-on",
        /// weaved is killed, and launched again without its state directory; the containers go on
        LoseState = "lose-state",
        /// The host is destroyed and removed, and a new one gets its address
        Replace = "replace",
        /// The host is lost for good, and no operator removes it
        Destroy = "destroy",
    }
}

/// The containers and the direction that a policy isolates, which are also its name
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Isolation {
    pub(crate) app: App,
    pub(crate) direction: Direction,
}

/// The connections that a policy allows
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) peer: App,
    pub(crate) ports: Ports,
}

/// A container as it is created
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Spec {
    pub(crate) host: HostId,
    pub(crate) way: Way,
    pub(crate) app: App,
    pub(crate) duty: Duty,
}

/// One thing that a user does, or that happens
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Start(ContainerId, Spec),
    Container(ContainerEvent, ContainerId),
    /// A program in the container removes its IPv4 address and the rules of weaved
    Damage(ContainerId),
    Label(ContainerId, App),
    AddName(ContainerId, Alias),
    RemoveName(ContainerId, Alias),
    ApplyPolicy(HostId, Isolation, Rule),
    DeletePolicy(HostId, Isolation),
    /// Creates a Service with this server, or changes its server
    SetService(ServiceId, ContainerId),
    DeleteService(ServiceId),
    /// The host becomes a router to the outside server, with one source address for the containers of [`App::Web`]
    Advertise(HostId),
    Host(HostEvent, HostId),
    /// Nothing happens for these seconds
    Wait(u16),
}

impl Step {
    /// Returns the container that the step is about
    pub(crate) const fn container(self) -> Option<ContainerId> {
        match self {
            Self::Start(container, _)
            | Self::Container(_, container)
            | Self::Damage(container)
            | Self::Label(container, _)
            | Self::AddName(container, _)
            | Self::RemoveName(container, _)
            | Self::SetService(_, container) => Some(container),
            Self::ApplyPolicy(..)
            | Self::DeletePolicy(..)
            | Self::DeleteService(_)
            | Self::Advertise(_)
            | Self::Host(..)
            | Self::Wait(_) => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(container, Spec { host, way, app, duty }) => {
                write!(f, "start {container} {host} {way} {app} {duty}")
            }
            Self::Container(event, container) => write!(f, "{event} {container}"),
            Self::Damage(container) => write!(f, "damage {container}"),
            Self::Label(container, app) => write!(f, "label {container} {app}"),
            Self::AddName(container, alias) => write!(f, "add-name {container} {alias}"),
            Self::RemoveName(container, alias) => write!(f, "remove-name {container} {alias}"),
            Self::ApplyPolicy(host, Isolation { app, direction }, Rule { peer, ports }) => {
                write!(f, "apply-policy {host} {app} {direction} {peer} {ports}")
            }
            Self::DeletePolicy(host, Isolation { app, direction }) => {
                write!(f, "delete-policy {host} {app} {direction}")
            }
            Self::SetService(service, container) => write!(f, "set-service {service} {container}"),
            Self::DeleteService(service) => write!(f, "delete-service {service}"),
            Self::Advertise(host) => write!(f, "advertise {host}"),
            Self::Host(event, host) => write!(f, "{event} {host}"),
            Self::Wait(seconds) => write!(f, "wait {seconds}"),
        }
    }
}

impl FromStr for Step {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let isolation = |app: &str, direction: &str| {
            anyhow::Ok(Isolation {
                app: app.parse()?,
                direction: direction.parse()?,
            })
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        Ok(match words[..] {
            ["start", container, host, way, app, duty] => {
                let spec = Spec {
                    host: host.parse()?,
                    way: way.parse()?,
                    app: app.parse()?,
                    duty: duty.parse()?,
                };
                Self::Start(container.parse()?, spec)
            }
            ["damage", container] => Self::Damage(container.parse()?),
            ["label", container, app] => Self::Label(container.parse()?, app.parse()?),
            ["add-name", container, alias] => Self::AddName(container.parse()?, alias.parse()?),
            ["remove-name", container, alias] => Self::RemoveName(container.parse()?, alias.parse()?),
            ["apply-policy", host, app, direction, peer, ports] => {
                let rule = Rule {
                    peer: peer.parse()?,
                    ports: ports.parse()?,
                };
                Self::ApplyPolicy(host.parse()?, isolation(app, direction)?, rule)
            }
            ["delete-policy", host, app, direction] => {
                Self::DeletePolicy(host.parse()?, isolation(app, direction)?)
            }
            ["set-service", service, container] => Self::SetService(service.parse()?, container.parse()?),
            ["delete-service", service] => Self::DeleteService(service.parse()?),
            ["advertise", host] => Self::Advertise(host.parse()?),
            ["wait", seconds] => Self::Wait(seconds.parse()?),
            [event, subject] => match subject.parse() {
                Ok(host) => Self::Host(event.parse()?, host),
                Err(_no_host) => Self::Container(event.parse()?, subject.parse()?),
            },
            _ => bail!("unknown words"),
        })
    }
}

/// Parses steps between semicolons
pub(crate) fn parse_list(text: &str) -> Result<Vec<Step>> {
    let texts = text.split(';').map(str::trim).filter(|text| !text.is_empty());
    texts
        .map(|text| text.parse().with_context(|| format!("invalid step {text:?}")))
        .collect()
}

/// Returns the text that [`parse_list`] takes
pub(crate) fn format_list(steps: &[Step]) -> String {
    let texts: Vec<String> = steps.iter().map(Step::to_string).collect();
    texts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::life_cycle::generator::generate;

    #[test]
    fn printed_steps_parse_as_the_same() {
        let steps = generate(1, 300);
        assert_eq!(parse_list(&format_list(&steps)).unwrap(), steps);
    }

    #[test]
    fn error_names_the_invalid_step() {
        let error = parse_list("wait 1; explode host1").unwrap_err();
        assert_eq!(error.to_string(), "invalid step \"explode host1\"");
    }
}
