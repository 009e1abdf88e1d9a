// Keeps the order of received packets, which have three ways: at once to their port, through the CPU's backlog to the
// tunnel, and through the kernel's VXLAN, which has a queue of its own.
//
// A packet takes a shorter way only if the longer ones have none of its *lane*: that is all traffic between two
// stations on one CPU. If the last packet of a lane is lost, the next one takes the long way, and clears the lane.

// mod.rs has this too.
#define LANES_PER_CPU 256

struct lane {
    // Ticket of the last packet that went to the kernel's VXLAN; 0 once it has arrived
    u32 in_kernel;
    // Serial numbers of the last packet that entered the backlog, and of the last that has left it
    u16 queued, dequeued;
};

TABLE(lanes, ARRAY, 0, BY_LOADER, u32, struct lane);

INLINE u32 lane_index(const union headers *headers)
{
    u64 stations = mix(headers->words[FIRST_INNER_WORD] >> 16, headers->words[FIRST_INNER_WORD + 1]);
    return get_smp_processor_id() * LANES_PER_CPU + (stations >> 56) % LANES_PER_CPU;
}

INLINE int has_backlog(const struct lane *lane)
{
    return lane->queued != lane->dequeued;
}

// Lets a frame arrive on its tunnel through the backlog
//
// It loses its tunnel key there. The mark carries its hop, since a ticket can be overwritten, and the frame with it.
INLINE int enqueue(struct __sk_buff *skb, struct lane *lane, u32 index, u32 slot, u32 tunnel)
{
    lane->queued = (lane->queued + 1) & SERIAL;
    SET(skb, tc_index, UNWRAPPED | lane->queued);
    SET(skb, mark, (index << HOP_BITS | slot) ^ (u32)(seed >> 32));
    return redirect(tunnel, BPF_F_INGRESS);
}

// Makes such a frame look as if the kernel had received it; returns the slot of its hop, or 0 for any other frame
INLINE u32 dequeue(struct __sk_buff *skb)
{
    // A class of traffic control can have the same number. With the seed, a mark of others hardly names a lane.
    if ((GET(skb, tc_index) & KIND) != UNWRAPPED)
        return 0;
    u32 mark = GET(skb, mark) ^ (u32)(seed >> 32);
    u32 slot = mark % HOPS;
    struct lane *lane = element(&lanes, mark >> HOP_BITS);
    struct hop *hop = element(&hops, slot);
    if (!lane || !hop || !hop->route.is_received)
        return 0;
    lane->dequeued = GET(skb, tc_index) & SERIAL;
    SET(skb, tc_index, 0);
    set_marks(skb, &hop->at_exit);
    // Without a key, the switch drops the frame.
    return !is_tunnel_shared || write_tunnel_key(skb, hop) ? slot : 0;
}
