//! The range, the default subnet and the addresses of the DNS server, as the options and the host determine them.

pub(crate) mod address_pool;
pub(crate) mod dns_addresses;
pub(crate) mod widening;
