// Sends packets past the switch, the packet filter and the kernel's VXLAN.
//
// The programs decide nothing. One packet gets a ticket and takes the usual way. If it comes out as weaved has
// admitted, the programs do the same to later ones while that *lease* holds. There are two kinds, in a row:
//
//   from_port ─► switch, filter, NAT ─► to_tunnel ─► VXLAN, IP, filter ─► to_card
//       └─── flow: one connection ─────────┴─── hop: one neighbor ───────────┘
//
//   from_card ─► IP, filter, VXLAN ─► from_tunnel ─► switch, filter, NAT ─► to_port
//       └─── hop ────────────────────────┴─── flow ────────────────────────────┘
//
// A flow to a published port begins at from_card, and one that the host masquerades ends at to_card.
//
// `cargo xtask lint` compiles this file and says how to replace the committed object.

#include "kernel.h"

#include "headers.h"
#include "tables.h"
#include "tickets.h"

#include "candidates.h"
#include "hops.h"
#include "tails.h"

#include "flows.h"
#include "lanes.h"

PROGRAM int weaved_from_port(struct __sk_buff *skb)
{
    SET(skb, tc_index, 0);
    return enter(skb, PORT, 0);
}

INLINE int leave_by(struct __sk_buff *skb, enum gate gate)
{
    struct passage *passage = redeem(skb);
    union headers headers;
    if (passage && read_headers(skb, &headers, 0) && is_of_flow(&headers)) {
        struct packet packet = describe(skb, &headers, 0);
        leave(skb, &headers, &packet, passage, gate, 0);
    }
    return TCX_NEXT;
}

PROGRAM int weaved_to_port(struct __sk_buff *skb)
{
    return leave_by(skb, PORT);
}

// A packet that the host routes keeps its ticket, and has its own hash while it is outside the switch.
PROGRAM int weaved_from_switch(struct __sk_buff *skb)
{
    struct passage *passage = passage_of(skb);
    if (passage)
        restore_hash(skb, passage);
    return TCX_NEXT;
}

PROGRAM int weaved_to_switch(struct __sk_buff *skb)
{
    struct passage *passage = passage_of(skb);
    // Its second pass has other masks than its first.
    if (passage && passage->hash && passage->purpose < NOMINATES_HOP)
        set_hash(skb, ~passage->coarse_hash);
    return TCX_NEXT;
}

PROGRAM int weaved_to_tunnel(struct __sk_buff *skb)
{
    struct passage *passage = redeem(skb);
    union headers headers;
    struct hop_key key = { .device = GET(skb, ifindex), .marks = marks_of(skb) };
    if (!read_headers(skb, &headers, 0) || !is_of_flow(&headers) || is_to_echo(&headers) ||
        (is_tunnel_shared && !read_tunnel_key(skb, &key.ends)))
        return TCX_NEXT;
    struct packet packet = describe(skb, &headers, 0);
    u32 slot = find_hop(&key);
    if (passage)
        leave(skb, &headers, &packet, passage, TUNNEL, slot);
    struct hop *hop = element(&hops, slot);
    if (!hop || packet.is_fragment)
        return TCX_NEXT;
    // As the kernel's VXLAN does it, while the inner headers come first
    get_hash_recalc(skb);
    u64 now = ktime_get_ns();
    if (!may_send(skb, hop, &packet, now)) {
        if (!may_be_fragmented(&headers))
            ask_for_sending(skb, &packet, &key, slot, now);
    } else if (!terms.serves_only_busy && make_room(skb, &headers, &packet, hop)) {
        count_skipped(slot, packet.length, 0, 1);
        return send_wrapped(skb, &headers, &packet, hop);
    }
    return TCX_NEXT;
}

PROGRAM int weaved_to_card(struct __sk_buff *skb)
{
    // A packet that a tunnel has wrapped has arrived on no device.
    if (terms.outside_life && GET(skb, ingress_ifindex) == terms.switch_device)
        return leave_by(skb, CARD);
    struct passage *passage = passage_of(skb);
    // The card may also serve another network, whose tickets have the same numbers.
    if (!passage || passage->purpose < NOMINATES_HOP || passage->report.hop.is_received || passage->hash != GET(skb, hash))
        return TCX_NEXT;
    SET(skb, tc_index, 0);
    union headers headers;
    if (read_headers(skb, &headers, 1) && is_vxlan(&headers) && is_of_flow(&headers) &&
        headers.outer_ip.fragment == BIG_ENDIAN(DONT_FRAGMENT))
        note_sent(skb, &headers, passage);
    return TCX_NEXT;
}

INLINE struct hop_key key_of_arrival(struct __sk_buff *skb, const union headers *headers)
{
    const struct ipv4 *outer = &headers->outer_ip;
    // A received packet has no priority; its place takes the other fields that rules may select, and the last router.
    u32 fields = (outer->tos & ~ECN) << 24 | outer->ttl << 16 | (outer->fragment & BIG_ENDIAN(DONT_FRAGMENT));
    fields ^= mix(seed, headers->outer_macs[3] | (u64)headers->quads[2] << 16);
    return (struct hop_key){ GET(skb, ifindex), ends_on_wire(headers), { GET(skb, mark), fields } };
}

// Returns the slot of a received packet's hop; its flow, if any, saves the search
INLINE u32 hop_of_arrival(const struct hop_key *key, const struct flow *flow)
{
    u32 slot = flow ? flow->hop : 0;
    const struct hop *hop = element(&hops, slot);
    if (hop && hop->is_admitted && hop->route.key.device == key->device && hop->route.key.marks.mark == key->marks.mark &&
        hop->route.key.marks.priority == key->marks.priority && are_same_ends(&hop->route.key.ends, &key->ends))
        return slot;
    return find_hop(key);
}

// Leaves a received packet to the kernel's VXLAN, with a ticket that keeps its lane behind it
INLINE struct passage *receive_in_kernel(struct __sk_buff *skb, struct lane *lane, u32 index, u32 slot, u64 now)
{
    struct passage *passage = issue_ticket(skb, ASKS_HOP, now);
    // Without a ticket, the lane awaits a number that no packet has.
    lane->in_kernel = passage ? passage->ticket : 1;
    if (passage) {
        passage->hop = slot;
        passage->lane = index;
        passage->lease.size = 0;
        passage->report.hop.is_received = 1;
    }
    return passage;
}

// Lets such a packet get a verdict for its hop
INLINE void ask_for_receiving(struct __sk_buff *skb, const struct packet *packet, const struct hop_key *key,
                              struct passage *passage, u64 now)
{
    // Only the kernel can tell a packet that IPsec has decrypted from a forged one in the clear.
    struct bpf_xfrm_state state;
    if (!skb_get_xfrm_state(skb, 0, &state, sizeof(state), 0))
        return;
    if (passage->hop) {
        passage->lease = lease_for(packet, hop_epoch(), terms.hop_life, now);
    } else if (!is_edge(packet) && count_hop_candidate(key, now)) {
        passage->purpose = NOMINATES_HOP;
        passage->report.hop.key = *key;
        passage->report.hop.ends = key->ends;
        passage->report.hop.port = vxlan_port;
    }
}

// Returns true for VXLAN to the network's port, with its headers
INLINE int is_for_tunnel(struct __sk_buff *skb, union headers *headers)
{
    if (!may_concern_tunnel(skb, vxlan_port) || !read_headers(skb, headers, 1))
        return 0;
    if (changes_route(headers))
        route_errors++;
    return is_vxlan(headers) && headers->outer_udp.ports[1] == BIG_ENDIAN(vxlan_port);
}

// Stands for no action: the packet is not for the tunnel
#define PLAIN (TCX_NEXT - 1)

INLINE int receive(struct __sk_buff *skb)
{
    union headers headers;
    if (!is_for_tunnel(skb, &headers))
        return PLAIN;
    SET(skb, tc_index, 0);
    u32 index = lane_index(&headers);
    struct lane *lane = element(&lanes, index);
    if (!lane)
        return TCX_NEXT;
    struct hop_key key = key_of_arrival(skb, &headers);
    u64 now = ktime_get_ns();
    if (!is_of_flow(&headers)) {
        // This may be a later fragment of a flow's packet.
        if (is_ipv4(&headers) || headers.type == BIG_ENDIAN(IPV6))
            receive_in_kernel(skb, lane, index, find_hop(&key), now);
        return TCX_NEXT;
    }
    struct packet packet = describe(skb, &headers, 1);
    u64 id = flow_id(&headers, &packet, 0, 0);
    struct flow *flow = is_edge(&packet) ? 0 : map_lookup_elem(&flows, &id);
    u32 slot = hop_of_arrival(&key, flow);
    struct hop *hop = element(&hops, slot);
    if (!hop)
        return TCX_NEXT;
    int has_lease = hop_holds(hop, &packet, now);
    if (has_lease && !lane->in_kernel && can_unwrap(&headers, &packet)) {
        int is_direct = flow && flow->hop == slot && flow->route.entry == hop->exit && !has_backlog(lane) &&
                        matches(&headers, &flow->route.before) && flow_holds(flow, &packet, now);
        // A GSO packet keeps the type of a tunnel's, which would mislead a card that it reaches later.
        int may_unwrap = packet.is_gso ? is_direct && flow->is_to_endpoint : is_direct || !terms.serves_only_busy;
        if (may_unwrap && unwrap(skb, &headers, &packet, is_direct && flow->route.course == TO_OUTSIDE)) {
            count_skipped(slot, packet.length, is_direct, 1);
            if (!is_direct)
                return write_ethernet(skb, &headers, 0) ? enqueue(skb, lane, index, slot, hop->exit) : TCX_DROP;
            count(flow, DIRECT, packet.length);
            note_gap(extend_tail(id, &headers, &packet, now));
            int is_written = flow->route.is_translated ? translate(skb, &headers, &flow->route.after)
                                                       : write_ethernet(skb, &headers, 0);
            return is_written ? send_to_exit(skb, flow) : TCX_DROP;
        }
    }
    struct passage *passage = receive_in_kernel(skb, lane, index, slot, now);
    if (passage && !has_lease)
        ask_for_receiving(skb, &packet, &key, passage, now);
    return TCX_NEXT;
}

PROGRAM int weaved_from_card(struct __sk_buff *skb)
{
    if (GET(skb, pkt_type) != PACKET_HOST)
        return TCX_NEXT;
    int action = receive(skb);
    if (action != PLAIN)
        return action;
    return terms.outside_life ? enter(skb, CARD, 0) : TCX_NEXT;
}

PROGRAM int weaved_from_tunnel(struct __sk_buff *skb)
{
    u32 slot = dequeue(skb);
    struct passage *passage = passage_of(skb);
    if (passage && passage->purpose >= NOMINATES_HOP && passage->report.hop.is_received) {
        u32 index = passage->lane;
        struct lane *lane = element(&lanes, index);
        if (lane && lane->in_kernel == GET(skb, tc_index))
            lane->in_kernel = 0;
        if (passage->purpose == NOMINATES_HOP) {
            // Open vSwitch has yet to check the sender, so the report waits until the frame leaves it.
            if (is_tunnel_shared)
                return TCX_NEXT;
            report_hop(passage);
        }
        SET(skb, tc_index, 0);
        slot = note_received(skb, passage);
        if (slot && lane && has_backlog(lane))
            return enqueue(skb, lane, index, slot, GET(skb, ifindex));
    } else if (passage) {
        // Over a veth, a ticket can come from another namespace.
        SET(skb, tc_index, 0);
    }
    return enter(skb, TUNNEL, slot);
}

char LICENSE[] __attribute__((section("license"), used)) = "Apache-2.0";
