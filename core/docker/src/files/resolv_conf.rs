//! `/etc/resolv.conf`: DNS servers of a container.

use std::net::{IpAddr, Ipv4Addr};

use super::marked::{original, replace_added};
use crate::create::Dns;
use crate::dockerd::Resolver;

/// Docker's own resolver, in user-defined networks
const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Keywords
const SERVER: &str = "nameserver";
const SEARCH: &str = "search";
const DOMAIN: &str = "domain";

/// Reason for keeping the file unchanged
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unchanged {
    /// The container uses Docker's resolver, whose upstream servers are set at the container's creation
    #[error("the container uses Docker's own resolver; create it with `docker run $(weavectl dns-args)`")]
    DockerResolver,
}

/// Sets the DNS server and the search domain; returns nothing if the file already contains the server
///
/// The previous servers are commented out, because some programs query all servers at once and use the first reply.
/// `keeps_search` leaves the search domains unchanged.
///
/// # Errors
///
/// If the file has to stay unchanged.
pub fn with_dns(text: &str, dns: &Dns, keeps_search: bool) -> Result<Option<String>, Unchanged> {
    let before = original(text);
    let servers: Vec<IpAddr> = values(&before, SERVER)
        .filter_map(|value| value.parse().ok())
        .collect();
    if servers.contains(&IpAddr::V4(DOCKER_RESOLVER)) {
        return Err(Unchanged::DockerResolver);
    }
    if servers.contains(&IpAddr::V4(dns.server)) {
        return Ok(None);
    }
    let mut lines = vec![format!("{SERVER} {}", dns.server)];
    if !keeps_search {
        let mut domains = vec![dns.domain()];
        for domain in search(&before) {
            if domain != "." && !domains.contains(&domain) {
                domains.push(domain);
            }
        }
        lines.push(format!("{SEARCH} {}", domains.join(" ")));
    }
    let after = replace_added(&before, &lines, |line| {
        let is_search = || value(line, SEARCH).is_some() || value(line, DOMAIN).is_some();
        value(line, SERVER).is_some() || (!keeps_search && is_search())
    });
    Ok((after != text).then_some(after))
}

/// Resolver settings of the host, which Docker gives to containers that have none of their own
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Site {
    search: Vec<String>,
    options: Vec<String>,
}

impl Site {
    /// Returns the settings of dockerd, and for the rest those in the text of the host's file
    pub fn of(text: &str, dockerd: &Resolver) -> Self {
        let line = |keyword: &str, words: &[String]| Self::parse(&format!("{keyword} {}", words.join(" ")));
        let mut site = Self::parse(text);
        if !dockerd.search.is_empty() {
            site.search = line(SEARCH, &dockerd.search).search;
        }
        if !dockerd.options.is_empty() {
            site.options = line("options", &dockerd.options).options;
        }
        site
    }

    /// Reads the host's file
    pub fn parse(text: &str) -> Self {
        let is_plain = |word: &&str| {
            word.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte))
        };
        let options = values(text, "options").flat_map(|line| line.split_whitespace().take_while(is_plain));
        Self {
            search: search(text)
                .take_while(is_plain)
                .filter(|domain| *domain != ".")
                .map(str::to_owned)
                .collect(),
            options: options.map(str::to_owned).collect(),
        }
    }

    /// Returns these search domains, followed by those of the host
    pub fn search_after(&self, mut domains: Vec<String>) -> Vec<String> {
        let others: Vec<_> = self
            .search
            .iter()
            .filter(|domain| !domains.contains(domain))
            .cloned()
            .collect();
        domains.extend(others);
        domains
    }

    /// Returns the options of the host, with one that puts the search domains first
    ///
    /// With Docker's `ndots:0`, its resolver answers a short name with the containers of this host alone.
    pub fn options(&self) -> Vec<String> {
        let mut options: Vec<String> = self
            .options
            .iter()
            .filter(|it| *it != "ndots:0")
            .cloned()
            .collect();
        if !options.iter().any(|option| option.starts_with("ndots:")) {
            options.push("ndots:1".to_owned());
        }
        options
    }
}

/// Returns the search domains: those of the last line with the keyword
fn search(text: &str) -> impl Iterator<Item = &str> {
    let domains = |line| value(line, SEARCH).or_else(|| value(line, DOMAIN));
    let last = text.lines().filter_map(domains).next_back();
    last.unwrap_or_default().split_whitespace()
}

fn values<'a>(text: &'a str, keyword: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| value(line, keyword))
}

/// Returns the value in a line that begins with a keyword
fn value<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let rest = line.strip_prefix(keyword)?;
    rest.starts_with([' ', '\t']).then(|| rest.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extends_the_settings_of_the_host() {
        for (text, search, options) in [
            ("", "weave.local", "ndots:1"),
            ("search .\noptions ndots:0", "weave.local", "ndots:1"),
            (
                "domain a\r\nsearch b.test weave.local # c\r\noptions edns0\r\n",
                "weave.local b.test",
                "edns0 ndots:1",
            ),
            (
                "options rotate\noptions ndots:3 $(x)",
                "weave.local",
                "rotate ndots:3",
            ),
        ] {
            let site = Site::parse(text);
            assert_eq!(
                site.search_after(vec!["weave.local".to_owned()]).join(" "),
                search
            );
            assert_eq!(site.options().join(" "), options);
        }
    }

    fn dns() -> Dns {
        Dns {
            server: [172, 17, 0, 1].into(),
            domain: "weave.local.".to_owned(),
        }
    }

    #[test]
    fn replaces_servers_and_keeps_the_rest() {
        struct Case {
            before: &'static str,
            keeps_search: bool,
            after: &'static str,
        }
        for Case {
            before,
            keeps_search,
            after,
        } in [
            Case {
                before: "nameserver 8.8.8.8\nnameserver 8.8.4.4\nsearch example.com example.org\noptions ndots:1\n",
                keeps_search: false,
                after: "# begin: by weavectl attach\nnameserver 172.17.0.1\nsearch weave.local example.com example.org\n\
                 # end: by weavectl attach\n\
                 # weavectl attach set aside: nameserver 8.8.8.8\n\
                 # weavectl attach set aside: nameserver 8.8.4.4\n\
                 # weavectl attach set aside: search example.com example.org\noptions ndots:1\n",
            },
            Case {
                before: "search example.com\nnameserver\t8.8.8.8",
                keeps_search: true,
                after: "# begin: by weavectl attach\nnameserver 172.17.0.1\n# end: by weavectl attach\n\
                 search example.com\n# weavectl attach set aside: nameserver\t8.8.8.8",
            },
            Case {
                before: "",
                keeps_search: false,
                after: "# begin: by weavectl attach\nnameserver 172.17.0.1\nsearch weave.local\n# end: by weavectl attach\n",
            },
            Case {
                before: "# Generated\n\ndomain example.com\n",
                keeps_search: false,
                after: "# begin: by weavectl attach\nnameserver 172.17.0.1\nsearch weave.local example.com\n\
                 # end: by weavectl attach\n# Generated\n\n\
                 # weavectl attach set aside: domain example.com\n",
            },
        ] {
            let changed = with_dns(before, &dns(), keeps_search);
            assert_eq!(changed.as_ref().unwrap().as_deref(), Some(after));
            assert_eq!(with_dns(after, &dns(), keeps_search), Ok(None), "a second time");
            assert_eq!(original(after), before);
        }
    }

    #[test]
    fn replaces_server_of_an_earlier_call() {
        let once = with_dns("nameserver 8.8.8.8\n", &dns(), false).unwrap().unwrap();
        let other = Dns {
            server: [172, 18, 0, 1].into(),
            ..dns()
        };
        let twice = with_dns(&once, &other, false).unwrap().unwrap();
        assert_eq!(twice, once.replace("172.17.0.1", "172.18.0.1"));
        assert_eq!(original(&twice), "nameserver 8.8.8.8\n");
    }

    #[test]
    fn keeps_file_with_same_server_or_docker_resolver() {
        let own = "search weave.local\nnameserver 172.17.0.1\n";
        assert_eq!(with_dns(own, &dns(), false), Ok(None));
        let dockers = "nameserver 127.0.0.11\noptions ndots:0\n";
        assert_eq!(with_dns(dockers, &dns(), false), Err(Unchanged::DockerResolver));
    }
}
