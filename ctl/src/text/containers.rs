//! `weavectl ps`.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

pub(crate) use api::short_id;
use api::{Attachment, InterfaceLabels, Labels, PeerRef};
use serde::Serialize;

use super::Table;
use super::networks::joined;
use crate::exit::clean;
use crate::print::Format;

/// A container, with its host in a list of all hosts
#[derive(Debug, Serialize)]
pub(crate) struct ContainerRow {
    #[serde(flatten)]
    pub(crate) container: Attachment,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer: Option<PeerRef>,
    /// None for a pod, and for a container of another host
    #[serde(flatten)]
    pub(crate) labels: Option<RowLabels>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reservation: Option<RowReservation>,
    /// Names of its networks, only for the wide form
    #[serde(skip)]
    pub(crate) networks: BTreeSet<String>,
}

/// The reservation of one of its addresses
#[derive(Debug, Serialize)]
pub(crate) struct RowReservation {
    pub(crate) name: String,
    pub(crate) muted: bool,
}

/// The labels of a container
#[derive(Debug, Serialize)]
pub(crate) struct RowLabels {
    /// The labels in force; none while the runtime has yet to tell them
    labels: Option<Labels>,
    runtime_labels: Option<Labels>,
    administrator_labels: Option<Labels>,
}

impl From<&InterfaceLabels> for RowLabels {
    fn from(labels: &InterfaceLabels) -> Self {
        Self {
            labels: labels.effective().cloned(),
            runtime_labels: labels.runtime.clone(),
            administrator_labels: labels.administrator.clone(),
        }
    }
}

impl RowLabels {
    fn text(&self) -> String {
        let Some(labels) = &self.labels else {
            return "(unknown)".to_owned();
        };
        let pairs: Vec<String> = labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let writer = if self.administrator_labels.is_some() {
            " (administrator)"
        } else {
            ""
        };
        clean(format!("{}{writer}", pairs.join(",")).trim_start())
    }
}

impl From<Attachment> for ContainerRow {
    fn from(container: Attachment) -> Self {
        Self {
            container,
            peer: None,
            labels: None,
            reservation: None,
            networks: BTreeSet::new(),
        }
    }
}

/// Prints a row for each container, with or without a header; the wide form also has whole ids, the devices on the
/// host, the labels, and the networks
pub(crate) struct Containers<'a>(pub(crate) &'a [ContainerRow], pub(crate) bool, pub(crate) Format);

impl Display for Containers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(rows, has_header, format) = *self;
        let is_wide = format == Format::Wide;
        let Some(first) = rows.first() else {
            return Ok(());
        };
        let header = ["NAME", "CONTAINER", "MAC", "ADDRESSES"];
        let mut table = if has_header {
            Table::new(header)
        } else {
            Table::plain()
        };
        for ContainerRow { container, .. } in rows {
            let addresses: Vec<String> = container.addresses.iter().map(ToString::to_string).collect();
            table.row([
                clean(&container.all_names().join(",")),
                match is_wide {
                    true => container.container.to_string(),
                    false => short_id(container.container.as_str()).to_owned(),
                },
                container.mac.to_string(),
                addresses.join(" "),
            ]);
        }
        let mut column = |header: &str, cell: fn(&ContainerRow) -> Option<String>| {
            let cells = rows.iter().map(|row| cell(row).unwrap_or_default());
            table.column(has_header.then(|| header.to_owned()).into_iter().chain(cells));
        };
        if first.peer.is_some() {
            column("HOST", |row| Some(row.peer.as_ref()?.nickname.to_string()));
        } else if is_wide {
            column("DEVICE", |row| {
                Some(row.container.host_interface.as_ref()?.to_string())
            });
            if rows.iter().any(|row| row.labels.is_some()) {
                column("LABELS", |row| row.labels.as_ref().map(RowLabels::text));
            }
        }
        if rows.iter().any(|row| row.reservation.is_some()) {
            column("RESERVATION", |row| {
                let RowReservation { name, muted } = row.reservation.as_ref()?;
                Some(clean(name) + if *muted { " (muted)" } else { "" })
            });
        }
        if rows.iter().any(|row| !row.networks.is_empty()) {
            column("NETWORKS", |row| Some(clean(&joined(&row.networks))));
        }
        write!(f, "{table}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_containers_with_addresses() {
        let containers: [Attachment; 3] = serde_json::from_value(serde_json::json!([
            {
                "container": "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
                "names": ["web", "www"], "mac": "02:00:00:00:00:01", "addresses": ["10.32.0.1/12", "10.48.0.1/24"],
            },
            { "container": "c1", "mac": "02:00:00:00:00:02", "addresses": ["10.32.0.2/12"] },
            { "container": "a-rather-long-name", "mac": "02:00:00:00:00:03", "addresses": [] },
        ]))
        .unwrap();
        assert_eq!(
            Containers(&containers.map(Into::into), true, Format::Text).to_string(),
            "\
NAME     CONTAINER           MAC                ADDRESSES
web,www  0123456789ab        02:00:00:00:00:01  10.32.0.1/12 10.48.0.1/24
-        c1                  02:00:00:00:00:02  10.32.0.2/12
-        a-rather-long-name  02:00:00:00:00:03  -
"
        );
    }

    #[test]
    fn prints_the_labels_in_force_with_their_writer() {
        let app = |value: &str| Some(Labels::from([("app".to_owned(), value.to_owned())]));
        for (runtime, administrator, expected) in [
            (None, None, "(unknown)"),
            (app("web"), None, "app=web"),
            (app("web"), app("db"), "app=db (administrator)"),
            (app("web"), Some(Labels::new()), "(administrator)"),
        ] {
            let labels = InterfaceLabels::new("veth1".parse().unwrap(), runtime, administrator);
            assert_eq!(RowLabels::from(&labels).text(), expected);
        }
    }
}
