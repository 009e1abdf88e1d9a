// Reads, compares and changes the headers of a packet. Nothing here has a state.
//
// No program writes to a packet directly: the kernel would copy the head of every TCP packet before it runs.

enum { ETHERNET = 14, OUTER = 50, IPV4 = 0x0800, IPV6 = 0x86dd, TCP = 6, UDP = 17, VXLAN_FLAGS = 0x0800 };
enum { DONT_FRAGMENT = 0x4000, MORE_FRAGMENTS = 0x2000, FRAGMENT_OFFSET = 0x1fff };
enum { FIN = 1, SYN = 2, RST = 4, ECN = 3, ECT_0 = 2, CONGESTION = 3 };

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
        u16 ports[2], sequence_numbers[4];
        u8 length, flags;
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

enum { FIRST_OUTER_WORD = 3, FIRST_INNER_WORD = 6, FIRST_IP_WORD = 8, END_OF_IPV4_WORDS = 11, END_OF_IPV6_WORDS = 14 };

INLINE int is_ipv4(const union headers *headers)
{
    return headers->type == BIG_ENDIAN(IPV4);
}

// Returns the bits of a word that all packets of a flow share, in little-endian order
//
// These are addresses, ports and the VNI, and the fields that rules usually select or change: DSCP, DF and TTL.
INLINE u64 constant_bits(int word, int has_ipv4, int has_outer)
{
    switch (word) {
    case 3: // Outer checksum, then addresses
    case 5: // Outer checksum of UDP, then VXLAN
        return 0xffffffffffff0000;
    case 4: // Address, source port, destination port, length
        return 0x0000ffff0000ffff;
    case 6: // End of the VNI, then the destination's MAC address
        return has_outer ? -1 : 0xffffffffffff0000;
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

#define ADD_DIFFERENCES(first, end, has_ipv4) \
    UNROLLED for (int word = (first); word < (end); word++) \
        differences |= (one->words[word] ^ other->words[word]) & constant_bits(word, has_ipv4, has_outer)

INLINE int are_of_one_flow(const union headers *one, const union headers *other, int has_outer)
{
    u64 differences = 0;
    ADD_DIFFERENCES(has_outer ? FIRST_OUTER_WORD : FIRST_INNER_WORD, FIRST_IP_WORD, 0);
    if (is_ipv4(one)) {
        ADD_DIFFERENCES(FIRST_IP_WORD, END_OF_IPV4_WORDS, 1);
    } else {
        ADD_DIFFERENCES(FIRST_IP_WORD, END_OF_IPV6_WORDS, 0);
    }
    return !differences;
}

// Headers in a packet are read in units of 16 bits: they have no better alignment, and some verifiers insist on it.
typedef const volatile u16 *in_packet;

// Returns true for a whole VXLAN packet over IPv4, without options; any port if `port` is 0
INLINE int is_vxlan(struct __sk_buff *skb, u16 port)
{
    in_packet frame = (void *)(long)skb->data, end = (void *)(long)skb->data_end;
    return frame + OUTER / 2 <= end && (!port || frame[18] == BIG_ENDIAN(port)) && frame[11] >> 8 == UDP &&
           frame[6] == BIG_ENDIAN(IPV4) && (u8)frame[7] == 0x45 &&
           !(frame[10] & BIG_ENDIAN(MORE_FRAGMENTS | FRAGMENT_OFFSET)) && frame[21] == BIG_ENDIAN(VXLAN_FLAGS);
}

INLINE u64 mix(u64 hash, u64 value)
{
    hash = (hash ^ value) * 0x9e3779b97f4a7c15;
    return hash ^ hash >> 32;
}

INLINE u64 word_at(in_packet at)
{
    return at[0] | (u64)at[1] << 16 | (u64)at[2] << 32 | (u64)at[3] << 48;
}

// Returns a hash of the device, protocol, addresses and ports of the frame at this offset
//
// It is 0 unless the frame is unicast TCP or UDP without tags or options. Of fragments, only the first has ports.
INLINE u64 flow_id(struct __sk_buff *skb, int offset, u64 seed)
{
    in_packet frame = (void *)(long)skb->data + offset, end = (void *)(long)skb->data_end, ports;
    if (frame + 21 > end || frame[0] & 1 || skb->vlan_present)
        return 0;
    u64 hash = seed, protocol;
    u16 type = frame[6];
    if (type == BIG_ENDIAN(IPV4) && (u8)frame[7] == 0x45 && !(frame[10] & BIG_ENDIAN(FRAGMENT_OFFSET))) {
        protocol = frame[11] >> 8;
        hash = mix(hash, word_at(frame + 13));
        ports = frame + 17;
    } else if (type == BIG_ENDIAN(IPV6) && frame + 31 <= end) {
        protocol = (u8)frame[10];
        UNROLLED for (int at = 11; at < 27; at += 4)
            hash = mix(hash, word_at(frame + at));
        ports = frame + 27;
    } else {
        return 0;
    }
    if (protocol != TCP && protocol != UDP)
        return 0;
    return mix(hash, ports[0] | (u64)ports[1] << 16 | protocol << 32 | (u64)skb->ifindex << 40);
}

// Copies the headers of a packet that has a flow id; returns true on success
INLINE int read_headers(struct __sk_buff *skb, union headers *headers, int has_outer)
{
    u64 start = has_outer ? 0 : OUTER, length = skb->len;
    *headers = (union headers){};
    if (length > sizeof(*headers) - start)
        length = sizeof(*headers) - start;
    // The verifier has to see the comparison on the very register that the helper gets.
    asm volatile("" : "+r"(length));
    return length && !skb_load_bytes(skb, 0, (u8 *)headers + start, length);
}

// The fields of the inner packet that differ within a flow, and its protocol
struct packet {
    u32 protocol, flags, ecn, is_fragment;
    // Length of the frame, and of the longest frame after segmentation
    u32 length, size;
    // True if the headers give the right lengths, and if the transport protocol has a checksum
    u32 is_exact, has_checksum;
};

INLINE void describe_transport(struct packet *packet, const union transport *transport, u32 offset, u32 segment)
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
    packet->size = segment ? offset + header + segment : packet->length;
}

INLINE struct packet describe(struct __sk_buff *skb, const union headers *headers, int has_outer)
{
    struct packet packet = { .length = skb->len - (has_outer ? OUTER : 0) };
    if (is_ipv4(headers)) {
        packet.protocol = headers->ipv4.protocol;
        packet.ecn = headers->ipv4.tos & ECN;
        packet.is_fragment = headers->ipv4.fragment & BIG_ENDIAN(MORE_FRAGMENTS);
        packet.is_exact = ETHERNET + BIG_ENDIAN(headers->ipv4.length) == packet.length;
        describe_transport(&packet, &headers->after_ipv4, ETHERNET + sizeof(struct ipv4), skb->gso_size);
    } else {
        u32 offset = ETHERNET + sizeof(struct ipv6);
        packet.protocol = headers->ipv6.protocol;
        packet.ecn = headers->ipv6.class_and_label >> 4 & ECN;
        packet.is_exact = offset + BIG_ENDIAN(headers->ipv6.payload_length) == packet.length;
        describe_transport(&packet, &headers->after_ipv6, offset, skb->gso_size);
    }
    return packet;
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

// Puts the outer headers of an earlier packet before these, with their own lengths, ECN and checksums
INLINE void wrap(union headers *headers, const struct packet *packet, const union headers *earlier)
{
    UNROLLED for (int word = 0; word < FIRST_INNER_WORD; word++)
        headers->words[word] = earlier->words[word];
    headers->vni[1] = earlier->vni[1];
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
// A wrong payload fails the inner checksum in the container, just as it would have failed the outer one.
INLINE int can_unwrap(const union headers *headers, const struct packet *packet)
{
    u32 ip_length = packet->length + OUTER - ETHERNET, outer_ecn = headers->outer_ip.tos & ECN;
    return packet->is_exact && BIG_ENDIAN(headers->outer_ip.length) == ip_length &&
           BIG_ENDIAN(headers->outer_udp.length) == ip_length - sizeof(struct ipv4) &&
           (!outer_ecn || outer_ecn == packet->ecn) && outer_ip_sum(headers) == 0xffff &&
           (!headers->outer_udp.checksum || (packet->has_checksum && outer_udp_sum(headers, packet) == 0xffff));
}

// The amounts by which a translation changes the checksum of TCP or UDP
struct correction {
    u16 addresses, ports;
};

// Gives the inner headers of an IPv4 packet the constant fields of another one
INLINE struct correction translate(union headers *headers, const union headers *model)
{
    u16 addresses = ~fold(sum_of_quads(headers, 19, 21)), ports = ~fold(headers->quads[21]);
    u16 ip_header = ~fold(sum_of_quads(headers, 16, 21));
    UNROLLED for (int word = FIRST_INNER_WORD; word < END_OF_IPV4_WORDS; word++)
        headers->words[word] ^= (headers->words[word] ^ model->words[word]) & constant_bits(word, 1, 0);
    // By the difference, as in RFC 1624, so that a damaged header stays invalid
    headers->ipv4.checksum = ~fold((u16)~headers->ipv4.checksum + ip_header + sum_of_quads(headers, 16, 21));
    return (struct correction){
        .addresses = fold(addresses + sum_of_quads(headers, 19, 21)),
        .ports = fold((u64)ports + headers->quads[21]),
    };
}

// Writes the Ethernet header, after the outer headers if there are any; returns true on success
INLINE int write_ethernet(struct __sk_buff *skb, const union headers *headers, int has_outer)
{
    u32 offset = has_outer ? OUTER : 0;
    return !skb_store_bytes(skb, 0, (u8 *)headers + OUTER - offset, offset + ETHERNET, 0);
}

// Writes all headers up to the ports, and corrects the checksum after them; returns true on success
INLINE int write_translated(struct __sk_buff *skb, const union headers *headers, int has_outer, struct correction by)
{
    u32 offset = has_outer ? OUTER : 0, ports = offset + ETHERNET + sizeof(struct ipv4);
    int is_tcp = headers->ipv4.protocol == TCP;
    u32 checksum = ports + (is_tcp ? 16 : 6), flags = is_tcp ? 0 : BPF_F_MARK_MANGLED_0;
    return !skb_store_bytes(skb, 0, (u8 *)headers + OUTER - offset, ports + 4, 0) &&
           !l4_csum_replace(skb, checksum, 0, by.addresses, flags | BPF_F_PSEUDO_HDR) &&
           !l4_csum_replace(skb, checksum, 0, by.ports, flags);
}
