//! The VXLAN header (RFC 7348 section 5), for datagrams that weaved sends itself.

use model::Vni;

/// Length of the header
pub(super) const HEADER: usize = 8;
/// Flags of a header with a network identifier
const FLAGS: u32 = 0x0800_0000;

/// Returns the header of a frame with this network identifier
pub(super) fn header(vni: Vni) -> [u8; HEADER] {
    let words = u64::from(FLAGS) << 32 | u64::from(u32::from(vni) << 8);
    words.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_has_the_network_identifier_in_bytes_4_to_6() {
        assert_eq!(
            header(Vni::truncated(0x0012_3456)),
            [0x08, 0, 0, 0, 0x12, 0x34, 0x56, 0]
        );
    }
}
