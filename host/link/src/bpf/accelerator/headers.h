// Reads, compares and changes the headers of a packet. Nothing here has a state.
//
// No program writes to a packet directly: the kernel would copy the head of every TCP packet before it runs.

enum { ETHERNET = 14, OUTER = 50, IPV4 = 0x0800, IPV6 = 0x86dd, ICMP = 1, TCP = 6, UDP = 17, VXLAN_FLAGS = 0x0800 };
enum { DONT_FRAGMENT = 0x4000, MORE_FRAGMENTS = 0x2000, FRAGMENT_OFFSET = 0x1fff };
enum { ICMP_REDIRECT = 5, ICMP_FRAGMENTATION_NEEDED = 0x0304 };
enum { FIN = 1, SYN = 2, RST = 4, ACK = 16, ECN = 3, ECT_0 = 2, CONGESTION = 3 };

struct ipv4 {
    u8 version_and_length, tos;
    u16 length, id, fragment;
    u8 ttl, protocol;
    u16 checksum, addresses[4];
};

struct ipv6 {
    u8 version_and_class, class_and_label;
    u16 label, payload_length;
    u8 protocol, hop_limit;
    u16 addresses[16];
};

struct udp {
    u16 ports[2], length, checksum;
};

union transport {
    struct udp udp;
    struct {
        u16 ports[2];
        u32 sequence, acknowledgment;
        u8 length, flags;
        u16 window;
    } tcp;
};

// The start of a frame. That of a VXLAN packet is at `outer_macs`, any other at `macs`.
union headers {
    struct {
        u16 outer_macs[6], outer_type;
        struct ipv4 outer_ip;
        struct udp outer_udp;
        u16 vxlan_flags[2], vni[2];
        u16 macs[6], type;
        union {
            struct {
                struct ipv4 ipv4;
                union transport after_ipv4;
            };
            struct {
                struct ipv6 ipv6;
                union transport after_ipv6;
            };
        };
    };
    u16 halves[60];
    u32 quads[30];
    u64 words[15];
};

enum { FIRST_INNER_WORD = 6, FIRST_IP_WORD = 8, END_OF_IPV4_WORDS = 11, END_OF_IPV6_WORDS = 14 };

// The constant bits of a flow's headers, from FIRST_INNER_WORD on
struct pattern {
    u64 words[END_OF_IPV6_WORDS - FIRST_INNER_WORD];
};

INLINE int is_ipv4(const union headers *headers)
{
    return headers->type == BIG_ENDIAN(IPV4);
}

// Returns the bits of a word that all packets of a flow share, in little-endian order
//
// These are addresses and ports, and the fields that rules usually select or change: DSCP, DF and TTL.
INLINE u64 constant_bits(int word, int has_ipv4)
{
    switch (word) {
    case 6: // End of the VNI, then the destination's MAC address
        return 0xffffffffffff0000;
    case 8:
        return has_ipv4 ? 0x004000000000fcff : 0xffff00000000c0ff;
    case 9: // IPv4 has its checksum here.
        return has_ipv4 ? 0xffffffff0000ffff : -1;
    case 13: // Ports after IPv6
        return 0xffffffff;
    default:
        return -1;
    }
}

#define FOR_EACH_WORD(has_ipv4) \
    UNROLLED for (int word = FIRST_INNER_WORD; word < ((has_ipv4) ? END_OF_IPV4_WORDS : END_OF_IPV6_WORDS); word++)

INLINE u64 difference(const union headers *headers, const struct pattern *pattern, int word, int has_ipv4)
{
    return (headers->words[word] & constant_bits(word, has_ipv4)) ^ pattern->words[word - FIRST_INNER_WORD];
}

INLINE int matches(const union headers *headers, const struct pattern *pattern)
{
    u64 differences = 0;
    if (is_ipv4(headers)) {
        FOR_EACH_WORD(1) differences |= difference(headers, pattern, word, 1);
    } else {
        FOR_EACH_WORD(0) differences |= difference(headers, pattern, word, 0);
    }
    return !differences;
}

INLINE void record_pattern(struct pattern *pattern, const union headers *headers)
{
    if (is_ipv4(headers)) {
        FOR_EACH_WORD(1) pattern->words[word - FIRST_INNER_WORD] = headers->words[word] & constant_bits(word, 1);
    } else {
        FOR_EACH_WORD(0) pattern->words[word - FIRST_INNER_WORD] = headers->words[word] & constant_bits(word, 0);
    }
}

// Returns true if no router has forwarded the packets of a pattern, provided that they come from Linux
INLINE int has_first_hop_limit(const struct pattern *pattern, int has_ipv4)
{
    const u64 *ip = &pattern->words[FIRST_IP_WORD - FIRST_INNER_WORD];
    return (has_ipv4 ? ip[1] & 0xff : ip[0] >> 56) == 64;
}

// Returns false for a packet that is surely neither ICMP nor UDP to this port; it spares others the copy of headers
INLINE int may_concern_tunnel(struct __sk_buff *skb, u16 port)
{
    // Headers in a packet have only the alignment of 16 bits, and some verifiers insist on it.
    const volatile u16 *frame = (void *)(long)skb->data;
    if (GET(skb, protocol) != BIG_ENDIAN(IPV4))
        return 0;
    // A driver may leave all but the Ethernet header outside the linear data.
    if (frame + 19 > (const u16 *)(long)skb->data_end)
        return 1;
    u32 protocol = frame[11] >> 8;
    return protocol == ICMP || (protocol == UDP && frame[18] == BIG_ENDIAN(port));
}

// Returns true for VXLAN over IPv4 without options, or for its first fragment
INLINE int is_vxlan(const union headers *headers)
{
    return headers->outer_type == BIG_ENDIAN(IPV4) && headers->outer_ip.version_and_length == 0x45 &&
           headers->outer_ip.protocol == UDP && !(headers->outer_ip.fragment & BIG_ENDIAN(FRAGMENT_OFFSET)) &&
           headers->vxlan_flags[0] == BIG_ENDIAN(VXLAN_FLAGS) && !headers->vxlan_flags[1];
}

// Returns true for an ICMP error by which the kernel changes a route
INLINE int changes_route(const union headers *headers)
{
    u16 type_and_code = BIG_ENDIAN(headers->outer_udp.ports[0]);
    return headers->outer_ip.protocol == ICMP &&
           (type_and_code == ICMP_FRAGMENTATION_NEEDED || type_and_code >> 8 == ICMP_REDIRECT);
}

// Returns true for unicast TCP or UDP without options. Of fragments, only the first has ports.
INLINE int is_of_flow(const union headers *headers)
{
    u32 protocol = 0;
    if (headers->type == BIG_ENDIAN(IPV6))
        protocol = headers->ipv6.protocol;
    else if (is_ipv4(headers) && headers->ipv4.version_and_length == 0x45 &&
             !(headers->ipv4.fragment & BIG_ENDIAN(FRAGMENT_OFFSET)))
        protocol = headers->ipv4.protocol;
    return (protocol == TCP || protocol == UDP) && !(headers->macs[0] & 1);
}

INLINE u64 mix(u64 hash, u64 value)
{
    hash = (hash ^ value) * 0x9e3779b97f4a7c15;
    return hash ^ hash >> 32;
}

// Returns a hash of the two IP addresses, or that of a reply
INLINE u64 hash_addresses(const union headers *headers, u64 hash, int of_reply)
{
    if (is_ipv4(headers))
        return mix(hash, headers->quads[19 + of_reply] | (u64)headers->quads[20 - of_reply] << 32);
    UNROLLED for (int word = 0; word < 4; word++)
        hash = mix(hash, headers->words[9 + (word + 2 * of_reply) % 4]);
    return hash;
}

// Copies the headers of a packet without a VLAN tag, wherever the driver has put them; returns true on success
INLINE int read_headers(struct __sk_buff *skb, union headers *headers, int has_outer)
{
    u64 start = has_outer ? 0 : OUTER, length = GET(skb, len);
    *headers = (union headers){};
    if (length > sizeof(*headers) - start)
        length = sizeof(*headers) - start;
    // The verifier has to see the comparison on the very register that the helper gets. Before Linux 6.8, it learns
    // nothing from a test for zero.
    asm volatile("" : "+r"(length));
    return length >= ETHERNET && !GET(skb, vlan_present) && !skb_load_bytes(skb, 0, (u8 *)headers + start, length);
}

// The fields of the inner packet that the programs read, whatever its version of IP
struct packet {
    u32 protocol, ports, flags, ecn, is_fragment;
    // Length of the frame, of the longest frame after segmentation, and of the payload
    u32 length, size, payload;
    // True if the headers give the right lengths, and if the transport protocol has a checksum
    u32 is_exact, has_checksum;
    u32 is_gso;
};

INLINE void describe_transport(struct packet *packet, const union transport *transport, u32 offset, u32 stated_length,
                               u32 segment)
{
    u32 header = sizeof(struct udp);
    packet->has_checksum = 1;
    if (packet->protocol == TCP) {
        header = (transport->tcp.length >> 4) * 4;
        packet->flags = transport->tcp.flags;
    } else {
        packet->has_checksum = transport->udp.checksum;
        packet->is_exact &= offset + BIG_ENDIAN(transport->udp.length) == packet->length;
    }
    packet->is_exact &= stated_length == packet->length;
    packet->is_gso = segment;
    packet->size = segment ? offset + header + segment : packet->length;
    // A card leaves the padding of a short frame, and the header of a very long GSO packet has no length.
    packet->payload = (segment ? packet->length : stated_length) - offset - header;
}

INLINE struct packet describe(struct __sk_buff *skb, const union headers *headers, int has_outer)
{
    struct packet packet = { .length = GET(skb, len) - (has_outer ? OUTER : 0), .is_exact = 1 };
    if (is_ipv4(headers)) {
        packet.protocol = headers->ipv4.protocol;
        packet.ports = headers->quads[21];
        packet.ecn = headers->ipv4.tos & ECN;
        packet.is_fragment = headers->ipv4.fragment & BIG_ENDIAN(MORE_FRAGMENTS);
        describe_transport(&packet, &headers->after_ipv4, ETHERNET + sizeof(struct ipv4),
                           ETHERNET + BIG_ENDIAN(headers->ipv4.length), GET(skb, gso_size));
    } else {
        u32 offset = ETHERNET + sizeof(struct ipv6);
        packet.protocol = headers->ipv6.protocol;
        packet.ports = headers->quads[26];
        packet.ecn = headers->ipv6.class_and_label >> 4 & ECN;
        describe_transport(&packet, &headers->after_ipv6, offset, offset + BIG_ENDIAN(headers->ipv6.payload_length),
                           GET(skb, gso_size));
    }
    return packet;
}

INLINE const union transport *transport_of(const union headers *headers)
{
    return is_ipv4(headers) ? &headers->after_ipv4 : &headers->after_ipv6;
}

// Returns true for a segment that begins or ends a connection
INLINE int is_edge(const struct packet *packet)
{
    return packet->flags & (SYN | FIN | RST);
}

// Returns the sum in ones' complement, from a plain sum of units of 16 or 32 bits
INLINE u16 fold(u64 sum)
{
    sum = (sum & 0xffff) + (sum >> 16);
    sum = (sum & 0xffff) + (sum >> 16);
    sum = (sum & 0xffff) + (sum >> 16);
    return sum + (sum >> 16);
}

INLINE u64 sum_of_quads(const union headers *headers, int first, int end)
{
    u64 sum = 0;
    UNROLLED for (int quad = first; quad < end; quad++)
        sum += headers->quads[quad];
    return sum;
}

// Returns 0xffff if the outer IP header is intact
INLINE u16 outer_ip_sum(const union headers *headers)
{
    return fold(headers->halves[7] + sum_of_quads(headers, 4, 8) + headers->halves[16]);
}

// Returns 0xffff if the outer UDP checksum is right whenever the inner one is
//
// With its checksum, a segment or datagram sums up to the complement of its pseudo header. So the payload need not be
// read, and the inner addresses cancel out. Linux calls this local checksum offload.
INLINE u16 outer_udp_sum(const union headers *headers, const struct packet *packet)
{
    // From the outer addresses to the end of the first eight bytes of the inner IP header
    u64 sum = headers->halves[13] + sum_of_quads(headers, 7, 18) + BIG_ENDIAN(UDP) + headers->outer_udp.length;
    u32 payload = packet->length - ETHERNET - sizeof(struct ipv6);
    if (is_ipv4(headers)) {
        sum += headers->quads[18];
        payload = packet->length - ETHERNET - sizeof(struct ipv4);
    }
    return fold(sum + (u16)~BIG_ENDIAN(payload) + (u16)~BIG_ENDIAN(packet->protocol));
}

// Gives the outer headers of an earlier packet the lengths, ECN and checksums for this one
INLINE void complete_outer(union headers *headers, const struct packet *packet)
{
    // RFC 6040, as Linux follows it
    headers->outer_ip.tos = (headers->outer_ip.tos & ~ECN) | (packet->ecn == CONGESTION ? ECT_0 : packet->ecn);
    headers->outer_ip.length = BIG_ENDIAN(packet->length + OUTER - ETHERNET);
    headers->outer_ip.checksum = 0;
    headers->outer_ip.checksum = ~outer_ip_sum(headers);
    headers->outer_udp.length = BIG_ENDIAN(packet->length + OUTER - ETHERNET - sizeof(struct ipv4));
    if (headers->outer_udp.checksum) {
        headers->outer_udp.checksum = 0;
        headers->outer_udp.checksum = (u16)~outer_udp_sum(headers, packet) ?: 0xffff;
    }
}

// Returns true if the kernel would only remove the outer headers of this packet
//
// A wrong payload fails the inner checksum in the container, just as it would have failed the outer one. GRO has
// checked the segments of a GSO packet, which has no checksum of its own.
INLINE int can_unwrap(const union headers *headers, const struct packet *packet)
{
    u32 ip_length = packet->length + OUTER - ETHERNET, outer_ecn = headers->outer_ip.tos & ECN;
    return packet->is_exact && !packet->is_fragment && !(headers->outer_ip.fragment & BIG_ENDIAN(MORE_FRAGMENTS)) &&
           BIG_ENDIAN(headers->outer_ip.length) == ip_length &&
           BIG_ENDIAN(headers->outer_udp.length) == ip_length - sizeof(struct ipv4) &&
           (!outer_ecn || outer_ecn == packet->ecn) && outer_ip_sum(headers) == 0xffff &&
           (!headers->outer_udp.checksum || packet->is_gso ||
            (packet->has_checksum && outer_udp_sum(headers, packet) == 0xffff));
}

// Writes the Ethernet header, after the outer headers if there are any; returns true on success
INLINE int write_ethernet(struct __sk_buff *skb, const union headers *headers, int has_outer)
{
    u32 offset = has_outer ? OUTER : 0;
    return !skb_store_bytes(skb, 0, (u8 *)headers + OUTER - offset, offset + ETHERNET, 0);
}

INLINE int translate_version(struct __sk_buff *skb, union headers *headers, const struct pattern *after, int has_ipv4)
{
    int first_address = has_ipv4 ? 19 : 18;
    int ports = has_ipv4 ? 21 : 26;
    u16 old_addresses = ~fold(sum_of_quads(headers, first_address, ports));
    u32 old_ports = headers->quads[ports];
    u16 old_ipv4 = ~fold(sum_of_quads(headers, 16, 21));
    FOR_EACH_WORD(has_ipv4) headers->words[word] ^= difference(headers, after, word, has_ipv4);
    if (has_ipv4) {
        // By the difference, as in RFC 1624, so that a damaged header stays invalid
        headers->ipv4.checksum = ~fold((u16)~headers->ipv4.checksum + old_ipv4 + sum_of_quads(headers, 16, 21));
    } else if (skb_store_bytes(skb, ETHERNET, &headers->ipv6, sizeof(struct ipv6), BPF_F_RECOMPUTE_CSUM)) {
        // IPv6 has no checksum that makes up for the change, so the sum that a card has computed must follow it.
        return 0;
    }
    int is_tcp = (has_ipv4 ? headers->ipv4.protocol : headers->ipv6.protocol) == TCP;
    u32 transport = 4 * ports - OUTER;
    u32 checksum = transport + (is_tcp ? 16 : 6);
    u32 flags = is_tcp ? 0 : BPF_F_MARK_MANGLED_0;
    u16 by_addresses = fold(old_addresses + sum_of_quads(headers, first_address, ports));
    u32 new_ports = headers->quads[ports];
    return !skb_store_bytes(skb, 0, headers->macs, transport + sizeof(new_ports), 0) &&
           !l4_csum_replace(skb, checksum, 0, by_addresses, flags | BPF_F_PSEUDO_HDR) &&
           (new_ports == old_ports || !l4_csum_replace(skb, checksum, old_ports, new_ports, flags | sizeof(new_ports)));
}

// Gives a frame without outer headers the fields of a pattern, and corrects its checksums; returns true on success
INLINE int translate(struct __sk_buff *skb, union headers *headers, const struct pattern *after)
{
    return is_ipv4(headers) ? translate_version(skb, headers, after, 1) : translate_version(skb, headers, after, 0);
}
