// Leases for the way between the switch and the wire: they let packets skip the kernel's VXLAN, IP and outer filter.

// ICMP errors that may have changed a route; the kernel reports no event for those
u32 route_errors;

INLINE u32 hop_epoch(void)
{
    return terms.hop_epoch + route_errors;
}

INLINE int hop_holds(const struct hop *hop, const struct packet *packet, u64 now)
{
    return hop->exit && holds(&hop->lease, packet, hop_epoch(), terms.hop_life, now);
}

INLINE u32 join_halves(const u16 *halves)
{
    return halves[0] | (u32)halves[1] << 16;
}

INLINE struct ends ends_on_wire(const union headers *headers)
{
    const u16 *addresses = headers->outer_ip.addresses;
    return (struct ends){ join_halves(headers->vni), join_halves(addresses), join_halves(addresses + 2) };
}

INLINE int are_same_ends(const struct ends *one, const struct ends *other)
{
    return !((one->vni ^ other->vni) | (one->source ^ other->source) | (one->destination ^ other->destination));
}

// Reads the tunnel key of a frame; returns false unless it has one for IPv4
INLINE int read_tunnel_key(struct __sk_buff *skb, struct ends *ends)
{
    struct bpf_tunnel_key key;
    if (skb_get_tunnel_key(skb, &key, sizeof(key), 0))
        return 0;
    // This helper names the addresses as a receiver would.
    ends->vni = BIG_ENDIAN_32(key.tunnel_id << 8);
    ends->source = BIG_ENDIAN_32(key.remote_ipv4);
    ends->destination = BIG_ENDIAN_32(key.local_ipv4);
    return 1;
}

// Gives a frame the tunnel key of its hop; returns true on success
INLINE int write_tunnel_key(struct __sk_buff *skb, const struct hop *hop)
{
    const union headers *outer = (const void *)hop->outer;
    const struct ends *ends = &hop->route.key.ends;
    // This one names them as a sender would.
    struct bpf_tunnel_key key = {
        .tunnel_id = BIG_ENDIAN_32(ends->vni) >> 8,
        .local_ipv4 = BIG_ENDIAN_32(ends->source),
        .remote_ipv4 = BIG_ENDIAN_32(ends->destination),
        .tunnel_tos = outer->outer_ip.tos,
        .tunnel_ttl = outer->outer_ip.ttl,
    };
    u64 flags = BPF_F_DONT_FRAGMENT | (outer->outer_udp.checksum ? 0 : BPF_F_ZERO_CSUM_TX);
    return !skb_set_tunnel_key(skb, &key, sizeof(key), flags);
}

// Returns the slot of a hop; 0 unless it is admitted
INLINE u32 find_hop(const struct hop_key *key)
{
    u32 *slot = map_lookup_elem(&hop_slots, key);
    return slot ? *slot : 0;
}

INLINE u32 count_hop_candidate(const struct hop_key *key, u64 now)
{
    u64 id = mix(seed, key->device | (u64)key->ends.vni << 32);
    id = mix(id, key->ends.source | (u64)key->ends.destination << 32);
    return count_candidate(mix(id, key->marks.mark | (u64)key->marks.priority << 32), now);
}

INLINE void report_hop(struct passage *passage)
{
    passage->report.subject = NEW_HOP;
    ringbuf_output(&reports, &passage->report, sizeof(passage->report), 0);
}

INLINE void count_skipped(u32 slot, u32 bytes, int skips_switch, int skips_tunnel)
{
    struct skipped *counts = element(&skipped, slot);
    if (counts && skips_switch) {
        counts->the_switch.packets++;
        counts->the_switch.bytes += bytes;
    }
    if (counts && skips_tunnel) {
        counts->the_tunnel.packets++;
        counts->the_tunnel.bytes += bytes;
    }
}

// Kernels differ in whether the last local port is an outer source port too; the first packet that shows it sets this.
enum { LAST_PORT_UNKNOWN, WITHOUT_LAST_PORT, WITH_LAST_PORT } last_port;

// Returns the outer source port that the kernel's VXLAN derives from a packet's hash
INLINE u16 source_port(u32 hash, int has_last_port)
{
    return BIG_ENDIAN(terms.first_port + ((u64)(hash ^ hash << 16) * (terms.ports + has_last_port) >> 32));
}

// Returns true if the programs may send this frame in place of the kernel's VXLAN
INLINE int may_send(struct __sk_buff *skb, const struct hop *hop, const struct packet *packet, u64 now)
{
    u32 hash = GET(skb, hash);
    return hop_holds(hop, packet, now) && (last_port || source_port(hash, 0) == source_port(hash, 1));
}

// Returns true if the kernel has derived this port as the programs would
INLINE int learn_source_port(u16 port, u32 hash)
{
    int fits_without = port == source_port(hash, 0);
    int fits_with = port == source_port(hash, 1);
    if (fits_without != fits_with)
        last_port = fits_with ? WITH_LAST_PORT : WITHOUT_LAST_PORT;
    return fits_without || fits_with;
}

// Returns true if the kernel may give this frame outer headers that allow fragments, which need an IP id each
INLINE int may_be_fragmented(const union headers *headers)
{
    return !is_tunnel_shared && is_ipv4(headers) && !(headers->ipv4.fragment & BIG_ENDIAN(DONT_FRAGMENT));
}

// Returns true for a frame to the address of echoes, for which the tunnel of a bridge has another VNI
INLINE int is_to_echo(const union headers *headers)
{
    // "\x02echo\0", in little-endian order
    return !is_tunnel_shared && headers->words[FIRST_INNER_WORD] >> 16 == 0x006f68636502;
}

// Makes room for outer headers; returns false, with the frame unchanged, if it needs the kernel's VXLAN
INLINE int make_room(struct __sk_buff *skb, const union headers *headers, const struct packet *packet,
                     const struct hop *hop)
{
    const union headers *outer = (const void *)hop->outer;
    u64 room = BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
               BPF_F_ADJ_ROOM_ENCAP_L2(ETHERNET);
    // The helper cannot ask for an outer checksum in each segment of a GSO packet.
    return !packet->is_gso && packet->is_exact && (packet->has_checksum || !outer->outer_udp.checksum) &&
           (packet->size <= FITS_ANY_PATH || !may_be_fragmented(headers)) &&
           !skb_adjust_room(skb, OUTER, BPF_ADJ_ROOM_MAC, room);
}

// Fills that room, and sends the packet to the card
INLINE int send_wrapped(struct __sk_buff *skb, union headers *headers, const struct packet *packet,
                        const struct hop *hop)
{
    UNROLLED for (int word = 0; word < FIRST_INNER_WORD; word++)
        headers->words[word] = hop->outer[word];
    headers->vni[1] = hop->route.ends.vni >> 16;
    headers->outer_udp.ports[0] = source_port(GET(skb, hash), last_port == WITH_LAST_PORT);
    complete_outer(headers, packet);
    if (!write_ethernet(skb, headers, 1))
        return TCX_DROP;
    // The card would prefer the number of a receive queue to the hash. The tunnel clears it too.
    SET(skb, queue_mapping, 0);
    set_marks(skb, &hop->at_exit);
    return redirect(hop->exit, 0);
}

// The flag for IPv6 if the kernel has refused it, as before Linux 6.3
u32 unknown_flags;

// Removes the outer headers but for the Ethernet header; returns false, with the packet unchanged, if it cannot
INLINE int unwrap(struct __sk_buff *skb, const union headers *headers, const struct packet *packet, int is_to_card)
{
    u32 for_ipv6 = is_ipv4(headers) ? 0 : BPF_F_ADJ_ROOM_DECAP_L3_IPV6;
    // A GSO packet has to stay marked as a tunnel's. With BPF_F_ADJ_ROOM_DECAP_L4_UDP, early versions of Linux 7.3 look
    // for its TCP header at the place of the removed UDP header, read far beyond the packet, and crash.
    u32 for_gso = packet->is_gso ? BPF_F_ADJ_ROOM_FIXED_GSO : 0;
    // Without its flag, the packet counts as IPv4 until a device receives it. Only offloads would notice.
    if (for_ipv6 & unknown_flags && (packet->is_gso || is_to_card))
        return 0;
    u32 flags = (for_ipv6 | for_gso) & ~unknown_flags;
    long error = skb_adjust_room(skb, -OUTER, BPF_ADJ_ROOM_MAC, flags);
    if (error == -EINVAL)
        unknown_flags |= for_ipv6;
    return !error;
}

// Lets a frame that takes the kernel's VXLAN get a verdict for its hop. That way has no queue, so none can overtake it.
INLINE void ask_for_sending(struct __sk_buff *skb, const struct packet *packet, const struct hop_key *key, u32 slot,
                            u64 now)
{
    if (!slot) {
        u32 attempts = count_hop_candidate(key, now);
        if (!attempts)
            return;
        if (attempts == MAX_ATTEMPTS)
            report_briefly(NO_HOP, 0);
    }
    struct passage *passage = issue_ticket(skb, slot ? ASKS_HOP : NOMINATES_HOP, now);
    if (!passage)
        return;
    passage->hash = GET(skb, hash);
    passage->hop = slot;
    passage->lease = lease_for(packet, hop_epoch(), terms.hop_life, now);
    passage->report.hop.key = *key;
    passage->report.hop.is_received = 0;
}

// Records how the kernel has sent such a frame
INLINE void note_sent(struct __sk_buff *skb, union headers *headers, struct passage *passage)
{
    struct hop *hop = element(&hops, passage->hop);
    if (!hop)
        return;
    struct hop_route *seen = &passage->report.hop;
    seen->ends = ends_on_wire(headers);
    seen->port = BIG_ENDIAN(headers->outer_udp.ports[1]);
    if (!hop->is_admitted || !are_same_ends(&seen->ends, &hop->route.ends) || seen->port != hop->route.port) {
        // Counters and the test for IPsec belong to one neighbor, so weaved has to admit the hop again.
        hop->exit = 0;
        map_delete_elem(&hop_slots, &seen->key);
        report_hop(passage);
        return;
    }
    // With another port, as after NAT, a flow would take two paths through the underlay.
    int has_usual_port = learn_source_port(headers->outer_udp.ports[0], passage->hash);
    // Other CPUs read these headers meanwhile. That is harmless: they replace the fields that differ between packets.
    headers->outer_ip.tos &= ~ECN;
    UNROLLED for (int word = 0; word < FIRST_INNER_WORD; word++)
        hop->outer[word] = headers->words[word];
    hop->at_exit = marks_of(skb);
    hop->exit = has_usual_port ? GET(skb, ifindex) : 0;
    hop->lease = passage->lease;
}

// Records that the kernel has brought a received packet to the tunnel; returns the slot of its hop, or 0
INLINE u32 note_received(struct __sk_buff *skb, const struct passage *passage)
{
    u32 slot = passage->hop;
    struct hop *hop = element(&hops, slot);
    if (!hop || !hop->is_admitted)
        return 0;
    // Tickets repeat, and a shared tunnel also takes the packets of strangers, which only the switch drops.
    struct ends ends;
    if (is_tunnel_shared && !(read_tunnel_key(skb, &ends) && are_same_ends(&ends, &hop->route.key.ends)))
        return 0;
    if (passage->lease.size) {
        hop->at_exit = marks_of(skb);
        hop->exit = GET(skb, ifindex);
        hop->lease = passage->lease;
    }
    return slot;
}
