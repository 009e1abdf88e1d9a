// Leases for one direction of a connection: they let its packets skip the switch, the packet filter and NAT.

// A lease needs a verdict of this age on any flow of its class. That bounds the changes for which no event comes.
#define WITNESS_LIFE SECOND
#define WITNESSES 16384
// A witness is one word, so that no CPU reads half of it: the high bits of its class, then a coarse time.
#define WITNESS_TIME_BITS 40
#define WITNESS_TICK_BITS 20

TABLE(witnesses, ARRAY, 0, WITNESSES, u32, u64);

INLINE u64 witness_at(const struct flow *flow, u64 time)
{
    return (flow->class >> WITNESS_TIME_BITS << WITNESS_TIME_BITS) + (time >> WITNESS_TICK_BITS);
}

// Returns the key of a packet's flow, or of its replies; `port` is 0 for all tunnels
INLINE u64 flow_id(const union headers *headers, const struct packet *packet, u32 port, int of_reply)
{
    u32 ports = of_reply ? packet->ports << 16 | packet->ports >> 16 : packet->ports;
    return mix(hash_addresses(headers, seed, of_reply), ports | (u64)packet->protocol << 32 | (u64)port << 40);
}

INLINE u64 life_of(const struct flow *flow)
{
    u32 course = flow->route.course;
    u64 longest = course == SWITCHED ? terms.switched_life : course == ROUTED ? terms.routed_life : terms.outside_life;
    return flow->life < longest ? flow->life : longest;
}

// Returns true if the last verdict on a flow holds for this packet of it
INLINE int flow_holds(const struct flow *flow, const struct packet *packet, u64 now)
{
    if (flow->passed != flow->awaited || !holds(&flow->lease, packet, terms.flow_epoch, life_of(flow), now))
        return 0;
    if (now - flow->lease.asked >= WITNESS_LIFE) {
        u64 *witness = element(&witnesses, flow->class % WITNESSES);
        if (!witness || witness_at(flow, now) - *witness >= WITNESS_LIFE >> WITNESS_TICK_BITS)
            return 0;
    }
    // Rules against scans select segments without ACK, and weaved does not count those as obstacles.
    return packet->protocol != TCP || packet->flags & ACK;
}

INLINE void count(struct flow *flow, enum way way, u32 bytes)
{
    __sync_fetch_and_add(&flow->counts[way].packets, 1);
    __sync_fetch_and_add(&flow->counts[way].bytes, bytes);
}

// Removes both directions of a connection
INLINE void end_connection(struct flow *flow)
{
    u64 id = flow->route.id;
    u64 twin = flow->route.twin;
    map_delete_elem(&flows, &twin);
    map_delete_elem(&flows, &id);
}

INLINE int send_to_exit(struct __sk_buff *skb, const struct flow *flow)
{
    set_marks(skb, &flow->at_exit);
    return redirect(flow->route.exit, 0);
}

// Repeats the verdict for a frame without outer headers; returns TCX_NEXT, with the frame unchanged, if it cannot
INLINE int repeat(struct __sk_buff *skb, union headers *headers, const struct packet *packet, struct flow *flow,
                  int is_to_tunnel, u64 now)
{
    u32 slot = flow->hop;
    struct hop *hop = element(&hops, slot);
    if (!hop)
        return TCX_NEXT;
    int is_direct = is_to_tunnel && !packet->is_gso && may_send(skb, hop, packet, now);
    int needs_key = is_to_tunnel && is_tunnel_shared;
    // A key has no port, and takes its other fields from a packet that the card has seen.
    int has_key = hop->route.port == vxlan_port && hop->lease.size;
    if (needs_key && !has_key && !(is_direct && packet->is_exact && packet->has_checksum))
        return TCX_NEXT;
    if (flow->route.is_translated && !translate(skb, headers, &flow->route.after))
        return TCX_DROP;
    if (is_direct && make_room(skb, headers, packet, hop)) {
        count(flow, DIRECT, packet->length);
        count_skipped(slot, packet->length, 1, 1);
        return send_wrapped(skb, headers, packet, hop);
    }
    if (needs_key && !(has_key && write_tunnel_key(skb, hop))) {
        // Rare: the kernel has refused the room, as it does for the packets of a container's own tunnel.
        return !flow->route.is_translated || translate(skb, headers, &flow->route.before) ? TCX_NEXT : TCX_DROP;
    }
    count(flow, BY_TUNNEL, packet->length);
    count_skipped(slot, packet->length, 1, 0);
    return send_to_exit(skb, flow);
}

// Returns the lease that a flow gets if this packet passes
//
// A short packet must not take away the size of an earlier one: judged data calls for a judged acknowledgment, after
// which the next data would be too long again.
INLINE struct lease next_lease(const struct flow *flow, const struct packet *packet, u64 now)
{
    u64 life = life_of(flow);
    struct lease next = lease_for(packet, terms.flow_epoch, life, now);
    const struct lease *last = &flow->lease;
    if (flow->passed == flow->awaited && last->epoch == next.epoch && last->size > next.size &&
        now - last->asked < life) {
        next.size = last->size;
        // Without events, only time ends what the longer packet has shown.
        if (life <= SHORT_LEASE)
            next.asked = last->asked;
    }
    // The other fragments have no ports, so the next packet has to follow them.
    if (packet->is_fragment)
        next.size = 0;
    return next;
}

// Ends the last verdict, and lets this packet get the next one
INLINE struct passage *ask(struct __sk_buff *skb, struct flow *flow, const struct packet *packet, u64 now)
{
    count(flow, JUDGED, packet->length);
    struct lease next = next_lease(flow, packet, now);
    struct passage *passage = issue_ticket(skb, ASKS_FLOW, now);
    // Without a ticket, it awaits a number that no packet has.
    flow->awaited = passage ? passage->ticket : 1;
    flow->passed = 0;
    flow->lease = next;
    if (passage)
        passage->report.route.id = flow->route.id;
    return passage;
}

// Gives a packet of a lasting flow a ticket. It is reported only if it passes, so a stranger causes no report.
INLINE struct passage *nominate(struct __sk_buff *skb, const union headers *headers, u64 id, u64 now)
{
    u32 attempts = count_candidate(id, now);
    struct passage *passage = attempts ? issue_ticket(skb, NOMINATES_FLOW, now) : 0;
    if (passage) {
        passage->report.attempts = attempts;
        passage->report.route.id = id;
        record_pattern(&passage->report.route.before, headers);
    }
    return passage;
}

// Open vSwitch remembers the mask of each lookup by the hash, so a new connection would have to try them all.
// In the switch, all connections of two addresses therefore share one. Their first segments have other masks.
INLINE void coarsen_hash(struct __sk_buff *skb, const union headers *headers, const struct packet *packet,
                         struct passage *passage)
{
    passage->hash = get_hash_recalc(skb);
    passage->coarse_hash = hash_addresses(headers, mix(seed, packet->protocol << 8 | (packet->flags & SYN)), 0);
    set_hash(skb, passage->coarse_hash);
}

INLINE void restore_hash(struct __sk_buff *skb, const struct passage *passage)
{
    if (passage->hash && passage->purpose < NOMINATES_HOP)
        set_hash(skb, passage->hash);
}

// For all but VXLAN, a card is one more port.
enum gate { PORT, TUNNEL, CARD };

// Handles a frame that is about to enter the switch or the host; `slot` is the hop by which it has come, or 0
INLINE int enter(struct __sk_buff *skb, enum gate gate, u32 slot)
{
    int is_from_tunnel = gate == TUNNEL;
    union headers headers;
    if (!read_headers(skb, &headers, 0) || !is_of_flow(&headers))
        return TCX_NEXT;
    // Without a hash, each way would compute its own, from the headers that it sees, and choose another queue.
    if (!is_from_tunnel && !GET(skb, hash))
        get_hash_recalc(skb);
    struct packet packet = describe(skb, &headers, 0);
    u64 id = flow_id(&headers, &packet, is_from_tunnel ? 0 : GET(skb, ifindex), 0);
    struct flow *flow = map_lookup_elem(&flows, &id);
    u64 now = ktime_get_ns();
    struct tail *tail = extend_tail(id, &headers, &packet, now);
    struct passage *passage = 0;
    if (is_edge(&packet)) {
        // An admission holds for one entry of conntrack, whatever the other headers of this segment are.
        if (flow)
            end_connection(flow);
        forget_candidate(id);
    } else if (!flow) {
        passage = nominate(skb, &headers, id, now);
    } else if (flow->life) {
        // A first fragment lacks DF, and so differs from its flow.
        int is_usual = !packet.is_fragment && flow->route.entry == GET(skb, ifindex) &&
                       (!is_from_tunnel || flow->hop == slot) && matches(&headers, &flow->route.before);
        if (is_usual && flow_holds(flow, &packet, now)) {
            int action = repeat(skb, &headers, &packet, flow, !is_from_tunnel && flow->route.is_to_tunnel, now);
            if (action != TCX_NEXT) {
                note_gap(tail);
                return action;
            }
        }
        if (now < flow->expiry && (packet.is_fragment || matches(&headers, &flow->route.before)))
            passage = ask(skb, flow, &packet, now);
        else
            end_connection(flow);
    }
    if (passage) {
        passage->hop = slot;
        passage->report.route.is_from_tunnel = is_from_tunnel;
        passage->report.route.course = gate == CARD ? FROM_OUTSIDE : SWITCHED;
    }
    // Most packets on a card are for the host, and pass no program that would restore their hash.
    if (gate != CARD && is_tunnel_shared && terms.coarsens_hashes && !packet.is_fragment) {
        passage = passage ?: issue_ticket(skb, KEEPS_HASH, now);
        if (passage)
            coarsen_hash(skb, &headers, &packet, passage);
    }
    return TCX_NEXT;
}

INLINE void report_flow(struct __sk_buff *skb, const union headers *headers, const struct packet *packet,
                        struct passage *passage, enum gate gate)
{
    int is_to_tunnel = gate == TUNNEL;
    struct route *route = &passage->report.route;
    struct hop *arrival = element(&hops, passage->hop);
    record_pattern(&route->after, headers);
    route->twin = flow_id(headers, packet, is_to_tunnel ? 0 : GET(skb, ifindex), 1);
    route->entry = passage->device;
    route->exit = GET(skb, ifindex);
    route->card = arrival ? arrival->route.key.device : 0;
    route->is_to_tunnel = is_to_tunnel;
    route->is_translated = !matches(headers, &route->before);
    // The first word has the destination's MAC address.
    int is_routed = route->before.words[0] != route->after.words[0];
    if (route->course != FROM_OUTSIDE)
        route->course = gate == CARD ? TO_OUTSIDE : is_routed ? ROUTED : SWITCHED;
    passage->report.subject = NEW_FLOW;
    if (ringbuf_output(&reports, &passage->report, sizeof(passage->report), 0))
        repeat_nomination(route->id);
}

// Records how a frame with a ticket leaves the switch; `slot` is the hop by which it goes on, or 0
INLINE void leave(struct __sk_buff *skb, const union headers *headers, const struct packet *packet,
                  struct passage *passage, enum gate gate, u32 slot)
{
    int is_to_tunnel = gate == TUNNEL;
    // A ticket survives a container that forwards the packet, and whose rules a lease would skip.
    u32 arrived_on = GET(skb, ingress_ifindex);
    if (terms.switch_device && arrived_on != passage->device && arrived_on != terms.switch_device)
        return;
    int has_tunnel = is_to_tunnel || passage->report.route.is_from_tunnel;
    if (!is_to_tunnel)
        slot = passage->hop;
    // With a shared tunnel, only the hop tells who the neighbor is.
    if (packet->is_fragment || (is_tunnel_shared && has_tunnel && !slot))
        return;
    if (passage->purpose == NOMINATES_FLOW)
        return report_flow(skb, headers, packet, passage, gate);
    struct flow *flow = map_lookup_elem(&flows, &passage->report.route.id);
    if (!flow || !flow->lease.size)
        return;
    if (flow->route.entry != passage->device || flow->route.exit != GET(skb, ifindex) ||
        !matches(headers, &flow->route.after))
        return end_connection(flow);
    if (packet->protocol == TCP) {
        // The tail of one direction alone cannot tell whether its segments are answered.
        struct flow *twin = map_lookup_elem(&flows, &flow->route.twin);
        if (!twin)
            return;
        // Conntrack shortens each timeout until it sees the window open, and weaved cannot make it forget that.
        if (!transport_of(headers)->tcp.window || !life_of(twin)) {
            twin->passed = 0;
            return;
        }
        flow->is_to_endpoint = gate == PORT && has_first_hop_limit(&twin->route.before, is_ipv4(headers));
    }
    if (flow->awaited != passage->ticket)
        return;
    flow->hop = slot;
    flow->at_exit = marks_of(skb);
    flow->passed = passage->ticket;
    u64 *witness = element(&witnesses, flow->class % WITNESSES);
    if (witness)
        *witness = witness_at(flow, flow->lease.asked);
}

// Takes the ticket of a frame that leaves the switch; returns its passage if it is about a flow
INLINE struct passage *redeem(struct __sk_buff *skb)
{
    struct passage *passage = passage_of(skb);
    if (!passage)
        return 0;
    SET(skb, tc_index, 0);
    restore_hash(skb, passage);
    if (passage->purpose == NOMINATES_HOP && passage->report.hop.is_received)
        report_hop(passage);
    return passage->purpose == NOMINATES_FLOW || passage->purpose == ASKS_FLOW ? passage : 0;
}
