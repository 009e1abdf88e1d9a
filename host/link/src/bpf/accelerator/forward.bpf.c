// Sends the packets of busy flows past the switch, the packet filter and the kernel's VXLAN.
//
// The programs decide nothing. One packet of a flow gets a ticket and takes the usual way. If it comes out as weaved
// has admitted, the programs do the same to the next packets for LIFETIME:
//
//   from_port ─► switch, filter, NAT ─► to_tunnel ─► VXLAN, IP, filter ─► to_card
//       ├─ by the tunnel: GSO ──────────────┘                                │
//       └─ directly ─────────────────────────────────────────────────────────┘
//
//   from_card ─► IP, filter, VXLAN ─► from_tunnel ─► switch, filter, NAT ─► to_port
//       │                                  └─ by the tunnel: GSO ──────────────┤
//       └─ directly ───────────────────────────────────────────────────────────┘
//
// The ticket is the packet's `tc_index`, which survives queues and NAT, and which no rule reads.
// `cargo xtask lint` compiles this file and says how to replace the committed object.

#include "kernel.h"

#include "headers.h"

#define SECOND 1000000000ull
// Validity of a verdict, and so the longest delay of any change of rules, stations or paths
#define LIFETIME (SECOND / 100)
// Packets in a second from which a flow gains by verdicts
#define BUSY 128
// Packets of a flow before the clock is read for it
#define UNTIMED 8
// Shortest time between two reports of a flow
#define REPORT_INTERVAL (SECOND / 4)
// Number of flows that each CPU counts at a time
#define CANDIDATES 1024
// Number of classes of ids; mod.rs has it too
#define CLASSES 8192
// Number of tickets that can be on their way
#define PASSAGES 1024

// Values of `tc_index`: the bit that all tickets have, and a packet that the card's program has counted already
enum { TICKET = 0x8000, COUNTED = 0x10 };

// The loader sets these.
const volatile u64 seed = 0;
const volatile u16 vxlan_port = 0;
// True if one VXLAN device serves all neighbors, so that a packet needs a tunnel key
const volatile u8 is_tunnel_shared = 0;

// The way of a flow through the host. layout.rs has this struct and the next two as well.
struct route {
    u64 id;
    // Indexes of the device on which its packets first appear, and of the port by which they leave the switch
    u32 entry, exit;
    u8 is_from_card, is_to_tunnel, is_translated;
    union headers before, after;
};

enum way { JUDGED, BY_TUNNEL, DIRECT, WAYS };

struct count {
    u64 packets, bytes;
};

struct marks {
    u32 mark, priority;
};

struct flow {
    // weaved sets the route, and the programs all the rest.
    struct route route;
    struct count counts[WAYS];
    // Time at which the last judged packet entered
    u64 asked;
    // Index of the tunnel that has received it
    u32 tunnel;
    // Index of the card between which and the port its successors may go directly; 0 for none
    u32 card;
    // Its headers as they were sent
    union headers sent;
    // Its size, since a verdict says nothing about longer packets
    u32 size;
    // Its ticket, and the same again once it has passed. Until then, no packet may overtake it.
    u16 awaited, passed;
    // The same for the last packet that was received by the tunnel
    u16 queued, dequeued;
    // True once the route or the connection is another one than weaved has admitted
    u16 is_void;
    // True if the last judged packet is a reset
    u16 is_reset;
    struct marks at_exit, at_card;
    // The addresses that the switch has given a shared tunnel; NAT may have changed those that were sent
    u32 local, remote;
};

enum purpose { NOMINATED, ASKING, CLEARED };

// The packet with a ticket. Only a nominated one has a whole route.
// The entry of an asking one is the card from which its successors may go directly.
struct passage {
    struct route route;
    u16 ticket, purpose;
};

struct candidate {
    u64 since, reported;
    u32 id, packets;
};

// The flows that weaved has admitted, by their ids. The loader sets the number of entries.
struct {
    int (*type)[BPF_MAP_TYPE_HASH];
    int (*map_flags)[BPF_F_NO_PREALLOC];
    u64 *key;
    struct flow *value;
} flows MAP;

// The number of these flows in each class of ids. Most other packets are spared the search, which costs ten times more.
struct {
    int (*type)[BPF_MAP_TYPE_ARRAY];
    int (*max_entries)[CLASSES];
    u32 *key;
    u32 *value;
} classes MAP;

struct {
    int (*type)[BPF_MAP_TYPE_ARRAY];
    int (*max_entries)[PASSAGES];
    u32 *key;
    struct passage *value;
} passages MAP;

struct {
    int (*type)[BPF_MAP_TYPE_PERCPU_ARRAY];
    int (*max_entries)[CANDIDATES];
    u32 *key;
    struct candidate *value;
} candidates MAP;

// Routes of busy flows that are not admitted
struct {
    int (*type)[BPF_MAP_TYPE_RINGBUF];
    int (*max_entries)[1 << 17];
} reports MAP;

u64 issued_tickets;

INLINE struct passage *issue_ticket(struct __sk_buff *skb, u64 id, enum purpose purpose, int is_from_card)
{
    u16 ticket = __sync_fetch_and_add(&issued_tickets, 1) | TICKET;
    u32 slot = ticket % PASSAGES;
    struct passage *passage = map_lookup_elem(&passages, &slot);
    if (!passage)
        return 0;
    passage->ticket = ticket;
    passage->purpose = purpose;
    passage->route.id = id;
    passage->route.is_from_card = is_from_card;
    skb->tc_index = ticket;
    return passage;
}

INLINE struct passage *passage_of(struct __sk_buff *skb)
{
    u32 ticket = skb->tc_index, slot = ticket % PASSAGES;
    if (!(ticket & TICKET))
        return 0;
    struct passage *passage = map_lookup_elem(&passages, &slot);
    return passage && passage->ticket == ticket ? passage : 0;
}

// Counts a packet of a flow that is not admitted; returns true if it is due for a report
//
// Flows that share a candidate cancel each other's packets, so the busier one wins.
INLINE int is_busy(u64 id)
{
    u32 slot = (id >> 32) % CANDIDATES;
    struct candidate *candidate = map_lookup_elem(&candidates, &slot);
    if (!candidate)
        return 0;
    if (candidate->id != (u32)id) {
        if (candidate->packets > 1)
            candidate->packets--;
        else
            candidate->id = id;
        return 0;
    }
    u32 packets = ++candidate->packets;
    if (packets == UNTIMED)
        candidate->since = ktime_get_ns();
    if (packets < UNTIMED + BUSY)
        return 0;
    u64 now = ktime_get_ns();
    candidate->packets = UNTIMED - 1;
    if (now - candidate->since > SECOND || now - candidate->reported < REPORT_INTERVAL)
        return 0;
    candidate->reported = now;
    return 1;
}

// Gives a packet of a busy flow a ticket. It is reported only if it passes, so a stranger causes no report.
INLINE int nominate(struct __sk_buff *skb, u64 id, int is_from_card)
{
    struct passage *passage = is_busy(id) ? issue_ticket(skb, id, NOMINATED, is_from_card) : 0;
    if (passage) {
        passage->route.entry = skb->ifindex;
        passage->route.exit = 0;
        if (!read_headers(skb, &passage->route.before, is_from_card))
            passage->ticket = 0;
    }
    return TCX_NEXT;
}

INLINE void count(struct flow *flow, enum way way, u32 bytes)
{
    __sync_fetch_and_add(&flow->counts[way].packets, 1);
    __sync_fetch_and_add(&flow->counts[way].bytes, bytes);
}

// Ends the last verdict, and lets this packet get the next one
INLINE int ask(struct __sk_buff *skb, struct flow *flow, u32 size, u64 now, int is_from_card)
{
    struct passage *passage = issue_ticket(skb, flow->route.id, ASKING, is_from_card);
    if (!passage)
        return TCX_NEXT;
    flow->passed = 0;
    flow->awaited = skb->tc_index;
    flow->asked = now;
    flow->size = size;
    flow->card = 0;
    // Only the kernel can tell a packet that IPsec has decrypted from a forged one in the clear.
    struct bpf_xfrm_state state;
    passage->route.entry = is_from_card && skb_get_xfrm_state(skb, 0, &state, sizeof(state), 0) ? skb->ifindex : 0;
    return TCX_NEXT;
}

INLINE int send_to(struct __sk_buff *skb, u32 device, const struct marks *marks)
{
    skb->mark = marks->mark;
    skb->priority = marks->priority;
    return redirect(device, 0);
}

// Sends a frame without outer headers to the port by which its flow leaves the switch
INLINE int send_to_exit(struct __sk_buff *skb, union headers *headers, const struct flow *flow)
{
    if (flow->route.is_translated && !write_translated(skb, headers, 0, translate(headers, &flow->route.after)))
        return TCX_DROP;
    return send_to(skb, flow->route.exit, &flow->at_exit);
}

// Tells the shared tunnel to make the same outer headers as last time; returns true on success
INLINE int set_tunnel_key(struct __sk_buff *skb, const struct flow *flow)
{
    const union headers *sent = &flow->sent;
    struct bpf_tunnel_key key = {
        .tunnel_id = BIG_ENDIAN(sent->vni[0]) << 8 | BIG_ENDIAN(sent->vni[1]) >> 8,
        .local_ipv4 = flow->local,
        .remote_ipv4 = flow->remote,
        .tunnel_tos = sent->outer_ip.tos & ~ECN,
        .tunnel_ttl = sent->outer_ip.ttl,
    };
    u64 flags = BPF_F_DONT_FRAGMENT | (sent->outer_udp.checksum ? 0 : BPF_F_ZERO_CSUM_TX);
    // A key has no port.
    return flow->card && sent->outer_udp.ports[1] == BIG_ENDIAN(vxlan_port) &&
           !skb_set_tunnel_key(skb, &key, sizeof(key), flags);
}

// Repeats the verdict for a frame from a port
INLINE int send(struct __sk_buff *skb, union headers *headers, const struct packet *packet, struct flow *flow)
{
    u64 room = BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
               BPF_F_ADJ_ROOM_ENCAP_L2(ETHERNET);
    u32 card = flow->card;
    // The helper cannot ask for an outer checksum in each segment of a GSO packet.
    if (card && !skb->gso_size && packet->is_exact && (packet->has_checksum || !flow->sent.outer_udp.checksum) &&
        !skb_adjust_room(skb, OUTER, BPF_ADJ_ROOM_MAC, room)) {
        count(flow, DIRECT, packet->length);
        int is_written;
        if (flow->route.is_translated) {
            struct correction correction = translate(headers, &flow->route.after);
            wrap(headers, packet, &flow->sent);
            is_written = write_translated(skb, headers, 1, correction);
        } else {
            wrap(headers, packet, &flow->sent);
            is_written = write_ethernet(skb, headers, 1);
        }
        return is_written ? send_to(skb, card, &flow->at_card) : TCX_DROP;
    }
    if (is_tunnel_shared && flow->route.is_to_tunnel && !set_tunnel_key(skb, flow))
        return TCX_NEXT;
    count(flow, BY_TUNNEL, packet->length);
    return send_to_exit(skb, headers, flow);
}

// Repeats the verdict for a VXLAN packet
INLINE int receive(struct __sk_buff *skb, union headers *headers, const struct packet *packet, struct flow *flow)
{
    u64 room = is_ipv4(headers) ? 0 : BPF_F_ADJ_ROOM_DECAP_L3_IPV6;
    // A GSO packet would keep the type of a tunnel's, which misleads a card that it reaches later.
    if (flow->card && !skb->gso_size && flow->queued == flow->dequeued && can_unwrap(headers, packet) &&
        !skb_adjust_room(skb, -OUTER, BPF_ADJ_ROOM_MAC, room)) {
        count(flow, DIRECT, packet->length);
        if (!flow->route.is_translated && !write_ethernet(skb, headers, 0))
            return TCX_DROP;
        return send_to_exit(skb, headers, flow);
    }
    if (flow->tunnel && issue_ticket(skb, flow->route.id, CLEARED, 1))
        flow->queued = skb->tc_index;
    return TCX_NEXT;
}

INLINE int enter(struct __sk_buff *skb, int is_from_card)
{
    u64 id = flow_id(skb, is_from_card ? OUTER : 0, seed);
    if (!id)
        return TCX_NEXT;
    u32 class = id % CLASSES, *admitted = map_lookup_elem(&classes, &class);
    struct flow *flow = admitted && *admitted ? map_lookup_elem(&flows, &id) : 0;
    union headers headers;
    if (!flow || flow->is_void || flow->route.entry != skb->ifindex || !read_headers(skb, &headers, is_from_card) ||
        !are_of_one_flow(&headers, &flow->route.before, is_from_card))
        return nominate(skb, id, is_from_card);

    struct packet packet = describe(skb, &headers, is_from_card);
    if (packet.flags & SYN) {
        flow->is_void = 1;
        flow->is_reset = 0;
        return TCX_NEXT;
    }
    u64 now = ktime_get_ns();
    // Conntrack has to see the end of a connection, and all fragments of a packet. Their verdicts hold for no other.
    int is_special = packet.flags & (FIN | RST) || packet.is_fragment;
    if (!is_special && flow->passed == flow->awaited && now - flow->asked < LIFETIME && packet.size <= flow->size) {
        int action = is_from_card ? receive(skb, &headers, &packet, flow) : send(skb, &headers, &packet, flow);
        if (action != TCX_NEXT || skb->tc_index & TICKET)
            return action;
    }
    count(flow, JUDGED, packet.length);
    flow->is_reset = packet.flags & RST;
    return ask(skb, flow, is_special ? 0 : packet.size, now, is_from_card);
}

// Completes the route of a nominated packet; returns true if the programs could repeat it
INLINE int complete_route(struct __sk_buff *skb, struct route *route, int is_to_tunnel)
{
    if (!read_headers(skb, &route->after, 0))
        return 0;
    route->is_translated = !are_of_one_flow(&route->before, &route->after, 0);
    if (route->is_translated && !(is_ipv4(&route->before) && is_ipv4(&route->after)))
        return 0;
    route->exit = skb->ifindex;
    route->is_to_tunnel = is_to_tunnel;
    return 1;
}

INLINE int leave(struct __sk_buff *skb, int is_to_tunnel)
{
    struct passage *passage = passage_of(skb);
    if (!passage || !flow_id(skb, 0, seed))
        return TCX_NEXT;
    if (passage->purpose == NOMINATED) {
        // For a shared tunnel, only the card's program can tell whether anything can be repeated.
        if (complete_route(skb, &passage->route, is_to_tunnel) && !(is_to_tunnel && is_tunnel_shared))
            ringbuf_output(&reports, &passage->route, sizeof(passage->route), 0);
        return TCX_NEXT;
    }
    struct flow *flow = map_lookup_elem(&flows, &passage->route.id);
    union headers headers;
    if (!flow || !read_headers(skb, &headers, 0))
        return TCX_NEXT;
    if (flow->route.exit != skb->ifindex || !are_of_one_flow(&headers, &flow->route.after, 0)) {
        flow->is_void = 1;
    } else if (flow->awaited == skb->tc_index) {
        struct bpf_tunnel_key key;
        if (is_to_tunnel && is_tunnel_shared) {
            if (skb_get_tunnel_key(skb, &key, sizeof(key), 0))
                return TCX_NEXT;
            // The helper names the addresses as a receiver would.
            flow->local = key.remote_ipv4;
            flow->remote = key.local_ipv4;
        }
        flow->at_exit = (struct marks){ skb->mark, skb->priority };
        flow->dequeued = flow->queued;
        flow->passed = skb->tc_index;
    }
    return TCX_NEXT;
}

PROGRAM int from_port(struct __sk_buff *skb)
{
    skb->tc_index = 0;
    return enter(skb, 0);
}

PROGRAM int to_port(struct __sk_buff *skb)
{
    return leave(skb, 0);
}

PROGRAM int to_tunnel(struct __sk_buff *skb)
{
    return leave(skb, 1);
}

PROGRAM int from_tunnel(struct __sk_buff *skb)
{
    if (skb->tc_index == COUNTED)
        return TCX_NEXT;
    struct passage *passage = passage_of(skb);
    if (!passage || !passage->route.is_from_card) {
        // Without a program on the card, the tunnel of one neighbor is a port like any other.
        skb->tc_index = 0;
        return is_tunnel_shared ? TCX_NEXT : enter(skb, 0);
    }
    struct flow *flow = passage->purpose == NOMINATED ? 0 : map_lookup_elem(&flows, &passage->route.id);
    union headers headers;
    if (!flow || !read_headers(skb, &headers, 0) || !are_of_one_flow(&headers, &flow->route.before, 0))
        return TCX_NEXT;
    if (passage->purpose == ASKING) {
        flow->tunnel = skb->ifindex;
        if (flow->awaited == skb->tc_index)
            flow->card = passage->route.entry;
        return TCX_NEXT;
    }
    if (flow->tunnel != skb->ifindex)
        return TCX_NEXT;
    flow->dequeued = skb->tc_index;
    skb->tc_index = 0;
    count(flow, BY_TUNNEL, skb->len);
    return send_to_exit(skb, &headers, flow);
}

PROGRAM int from_card(struct __sk_buff *skb)
{
    if (!is_vxlan(skb, vxlan_port) || skb->pkt_type != PACKET_HOST)
        return TCX_NEXT;
    skb->tc_index = COUNTED;
    return enter(skb, 1);
}

PROGRAM int to_card(struct __sk_buff *skb)
{
    struct passage *passage = passage_of(skb);
    if (!passage)
        return TCX_NEXT;
    u32 ticket = skb->tc_index;
    skb->tc_index = 0;
    union headers headers;
    // Packets that may be fragmented on their way need an IP id each.
    if (!is_vxlan(skb, 0) || !flow_id(skb, OUTER, seed) || !read_headers(skb, &headers, 1) ||
        !(headers.outer_ip.fragment & BIG_ENDIAN(DONT_FRAGMENT)))
        return TCX_NEXT;
    if (passage->purpose == NOMINATED) {
        if (is_tunnel_shared && passage->route.exit && passage->route.is_to_tunnel)
            ringbuf_output(&reports, &passage->route, sizeof(passage->route), 0);
        return TCX_NEXT;
    }
    struct flow *flow = map_lookup_elem(&flows, &passage->route.id);
    if (!flow || !flow->route.is_to_tunnel || flow->passed != ticket ||
        !are_of_one_flow(&headers, &flow->route.after, 0))
        return TCX_NEXT;
    // The counters of a flow belong to one neighbor.
    if (flow->sent.outer_type && !are_of_one_flow(&headers, &flow->sent, 1)) {
        flow->is_void = 1;
        return TCX_NEXT;
    }
    flow->sent = headers;
    flow->at_card = (struct marks){ skb->mark, skb->priority };
    flow->card = skb->ifindex;
    return TCX_NEXT;
}

char LICENSE[] __attribute__((section("license"), used)) = "Apache-2.0";
