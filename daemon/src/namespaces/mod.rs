//! Work inside the network namespaces of this host and its containers.

pub(crate) mod alias_text;
pub(crate) mod fences;
pub(crate) mod namespace;
