// The maps and settings that the programs share with weaved. layout.rs has the same structs.

#define SECOND 1000000000ull

// Stands for a number of entries that the loader sets
#define BY_LOADER 1

#define TABLE(name, kind, flags, entries, Key, Value) \
    struct {                                          \
        int (*type)[BPF_MAP_TYPE_##kind];             \
        int (*map_flags)[flags];                      \
        int (*max_entries)[entries];                  \
        Key *key;                                     \
        Value *value;                                 \
    } name MAP

INLINE void *element(void *array, u32 index)
{
    return map_lookup_elem(array, &index);
}

// The loader sets these.
const volatile u64 seed = 0;
const volatile u16 vxlan_port = 0;
// True if one VXLAN device serves all neighbors, so that a packet needs a tunnel key
const volatile u8 is_tunnel_shared = 0;

// The conditions of all leases, which only weaved writes
struct terms {
    // Time up to which weaved vouches for the epochs. After it, the programs leave all packets alone.
    u64 deadline;
    // Longest leases in nanoseconds; 0 if the way must see each packet
    u64 hop_life, switched_life, routed_life, outside_life;
    u32 hop_epoch, flow_epoch;
    // Index of the host's own device on the switch; 0 if it is not known
    u32 switch_device;
    // The range from which the kernel takes outer source ports
    u32 first_port, ports;
    // True if only the packets of busy flows may skip anything
    u16 serves_only_busy;
    // True if the switch keeps a cache by `skb->hash`, and its exits have the programs
    u16 coarsens_hashes;
};

volatile struct terms terms __attribute__((section(".data"))) = {};

// A verdict
struct lease {
    // Time at which the judged packet entered, and the epoch then; so no lease outlives a change that it raced with
    u64 asked;
    u32 epoch;
    // Size up to which it holds, since a longer packet may not fit the path
    u32 size;
};

struct marks {
    u32 mark, priority;
};

// The fields that name both ends of a VXLAN packet, as on the wire
struct ends {
    u32 vni, source, destination;
};

struct hop_key {
    // The tunnel of sent packets, or the card of received ones
    u32 device;
    // Zeros for packets that are sent by the tunnel of one neighbor
    struct ends ends;
    struct marks marks;
};

// The way between the switch and the wire, to or from one neighbor
struct hop_route {
    struct hop_key key;
    struct ends ends;
    u16 port, is_received;
};

struct hop {
    // weaved sets these two, and the programs the rest.
    struct hop_route route;
    u32 is_admitted;
    // The card of sent packets, or the tunnel of received ones; 0 if the programs cannot do what the kernel did
    u32 exit;
    struct marks at_exit;
    struct lease lease;
    // Outer headers of the judged packet, if it was sent
    u64 outer[FIRST_INNER_WORD];
};

// The host itself forwards a flow to a Service, and any between the switch and a card.
enum course { SWITCHED, ROUTED, FROM_OUTSIDE, TO_OUTSIDE };

// The way of one direction of a connection through the switch
struct route {
    // Keys of this flow, and of the one that its replies would have
    u64 id, twin;
    // Indexes of the ports or cards by which it enters and leaves, and of the card on which its VXLAN arrives, if any
    u32 entry, exit, card;
    u8 is_from_tunnel, is_to_tunnel, is_translated, course;
    struct pattern before, after;
};

enum way { JUDGED, BY_TUNNEL, DIRECT, WAYS };

struct count {
    u64 packets, bytes;
};

struct flow {
    // weaved sets these four, and the programs the rest.
    struct route route;
    // Longest lease; 0 while weaved asks conntrack, and after a refusal
    u64 life;
    // Equal for all flows in this direction between one client and one port of a server
    u64 class;
    // Time after which it has to be admitted again
    u64 expiry;
    struct lease lease;
    // Ticket of the last judged packet, and the same again once it has passed. Until then, none may overtake it.
    u16 awaited, passed;
    // Slot of its hop; 0 for none
    u16 hop;
    // True if its receiver is the container at its exit, and not some machine behind that
    u16 is_to_endpoint;
    struct marks at_exit;
    struct count counts[WAYS];
};

// The last packets of one direction of a connection. A later weaved knows this map by its sizes, so they have to change
// with the meaning of a field.
struct tail {
    // Keys of its flow and of the twin, and the time of the last packet
    u64 id, twin, time;
    // The highest sequence number after any data, and fields of the last segment
    u32 end, acknowledgment;
    u16 window;
    u8 has_segment, has_data, repetitions;
    // Packets that have skipped conntrack, up to FIRST_GAP
    u8 gaps;
    u8 is_reset, is_reopened;
    // Only weaved reads these.
    u64 patience;
    struct pattern headers;
};

// The packets of a hop that have skipped a part of the host
struct skipped {
    struct count the_switch, the_tunnel;
};

enum subject { NEW_FLOW, NEW_HOP, GAP, NO_HOP };

struct report {
    // `attempts` counts the nominations in a row.
    u32 subject, attempts;
    union {
        struct route route;
        struct hop_route hop;
    };
};

#define HOP_BITS 12
#define HOPS (1 << HOP_BITS)

TABLE(flows, HASH, BPF_F_NO_PREALLOC, BY_LOADER, u64, struct flow);
TABLE(tails, HASH, BPF_F_NO_PREALLOC, BY_LOADER, u64, struct tail);
TABLE(hop_slots, HASH, BPF_F_NO_PREALLOC, HOPS, struct hop_key, u32);
// Slot 0 is never admitted.
TABLE(hops, ARRAY, 0, HOPS, u32, struct hop);
TABLE(skipped, PERCPU_ARRAY, 0, HOPS, u32, struct skipped);

struct {
    int (*type)[BPF_MAP_TYPE_RINGBUF];
    int (*max_entries)[1 << 17];
} reports MAP;

// Sends a report of which only the start counts; returns true on success
INLINE int report_briefly(enum subject subject, u64 id)
{
    u64 report[] = { subject, id };
    return !ringbuf_output(&reports, report, sizeof(report), 0);
}
