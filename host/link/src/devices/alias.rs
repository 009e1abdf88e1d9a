//! The alias of a device: free text that the kernel keeps, and that `ip link` shows.

use model::IfName;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use crate::devices::links::Links;
use crate::error::NetlinkError;

impl Links {
    /// Maximum length of an alias in bytes: the kernel's limit includes the terminating zero
    pub const MAX_ALIAS: usize = 254;

    /// Sets the alias of a device
    pub async fn set_alias(&self, name: &IfName, alias: String) -> Result<(), NetlinkError> {
        let mut message = LinkMessage::default();
        message.attributes = vec![
            LinkAttribute::IfName(name.to_string()),
            LinkAttribute::IfAlias(alias),
        ];
        self.set(message).await
    }

    /// Returns the alias of a device, if both exist
    pub async fn alias(&self, name: &IfName) -> Result<Option<String>, NetlinkError> {
        let found = self.link_message(name).await?;
        let mut attributes = found.into_iter().flat_map(|message| message.attributes);
        Ok(attributes.find_map(|attribute| {
            let LinkAttribute::IfAlias(alias) = attribute else {
                return None;
            };
            Some(alias)
        }))
    }
}
