// Sends the frames of busy flows from one port of a bridge to another, past the bridge and the packet filter.
//
// The programs decide nothing. They repeat for LIFETIME what the bridge and the filter did with the flow's last frame:
//
//   from_port ──(no recent verdict)──► bridge, packet filter ──► to_port: records the verdict if nothing has changed
//       └───────(recent verdict)───────────────────────────────► the same port
//
// `cargo xtask lint` compiles this file and says how to replace the committed object. It includes no headers.

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

#define INLINE static inline __attribute__((always_inline))
#define MAP __attribute__((section(".maps"), used))
#define PROGRAM __attribute__((section("classifier"), used))

// Types, constants and helper functions of include/uapi/linux/bpf.h
struct __sk_buff {
    u32 len, pkt_type, mark, queue_mapping, protocol, vlan_present, vlan_tci, vlan_proto, priority;
    u32 ingress_ifindex, ifindex, tc_index, cb[5], hash, tc_classid, data, data_end;
};
enum { BPF_MAP_TYPE_HASH = 1, BPF_MAP_TYPE_PERCPU_ARRAY = 6, BPF_MAP_TYPE_RINGBUF = 27 };
enum { BPF_F_NO_PREALLOC = 1, TCX_NEXT = -1 };
static void *(*const map_lookup_elem)(void *map, const void *key) = (void *)1;
static long (*const map_delete_elem)(void *map, const void *key) = (void *)3;
static u64 (*const ktime_get_ns)(void) = (void *)5;
static long (*const redirect)(u32 device, u64 flags) = (void *)23;
static long (*const ringbuf_output)(void *map, void *data, u64 size, u64 flags) = (void *)130;

enum { TCP = 6, UDP = 17, FIN = 1, SYN = 2, RST = 4 };

#define SECOND 1000000000ull
// Validity of a verdict, and so the longest delay of any change of rules, stations or paths
#define LIFETIME (SECOND / 100)
// Frames in a second from which a flow gains by verdicts
#define BUSY 128
// Number of flows that each CPU counts at a time
#define CANDIDATES 1024

// accelerator.rs has the layouts of the key and the flow as well.
union key {
    struct {
        u32 port;
        u16 macs[6];
        // Source and destination; those of IPv4 take the first 8 bytes
        u16 addresses[16];
        u16 ports[2];
        u8 protocol, version;
    };
    u64 words[7];
};

struct flow {
    // Port of the destination, set by weaved
    u64 port;
    // Time of the last verdict, and the header of its frame
    u64 judged, header;
    u64 packets, bytes;
};

// The parts of a frame that rules select or change
struct frame {
    union key key;
    // DSCP and TTL
    u64 header;
    // Mark and priority
    u64 marks;
};

// The frame that is on its way through the bridge, which forwards without leaving the CPU
struct passage {
    struct frame frame;
    // 0 if there is none
    u64 since;
};

struct candidate {
    u64 since;
    u32 hash, frames;
};

// The flows that weaved has admitted. The loader sets the number of entries.
struct {
    int (*type)[BPF_MAP_TYPE_HASH];
    int (*map_flags)[BPF_F_NO_PREALLOC];
    union key *key;
    struct flow *value;
} flows MAP;

struct {
    int (*type)[BPF_MAP_TYPE_PERCPU_ARRAY];
    int (*max_entries)[1];
    u32 *key;
    struct passage *value;
} passages MAP;

struct {
    int (*type)[BPF_MAP_TYPE_PERCPU_ARRAY];
    int (*max_entries)[CANDIDATES];
    u32 *key;
    struct candidate *value;
} candidates MAP;

// Keys of busy flows that are not admitted, or not to their present port
struct {
    int (*type)[BPF_MAP_TYPE_RINGBUF];
    int (*max_entries)[1 << 16];
} reports MAP;

// Copies in units of 16 bits: headers have no better alignment, and some verifiers insist on it.
#define COPY(to, from, count) \
    _Pragma("unroll") for (int at = 0; at < (count); at++) (to)[at] = ((volatile u16 *)(from))[at]

// Reads unicast TCP and UDP without tags, options or fragments; returns the flags of TCP, or -1 for any other frame
// Senders and GRO leave the headers in the linear part of a packet.
INLINE int parse(struct __sk_buff *skb, u32 port, struct frame *frame)
{
    union key *key = &frame->key;
    if (skb->vlan_present)
        return -1;
    u8 *ethernet = (u8 *)(long)skb->data, *end = (u8 *)(long)skb->data_end, *ip = ethernet + 14, *transport;
    if (ip + 28 > end || ethernet[0] & 1)
        return -1;
    if (ethernet[12] == 0x08 && ethernet[13] == 0x00 && ip[0] == 0x45 && !(ip[6] & 0x3f) && !ip[7]) {
        frame->header = (ip[1] >> 2) << 8 | ip[8];
        key->protocol = ip[9];
        COPY(key->addresses, ip + 12, 4);
        transport = ip + 20;
    } else if (ethernet[12] == 0x86 && ethernet[13] == 0xdd && ip[0] >> 4 == 6 && ip + 48 <= end) {
        frame->header = ((ip[0] & 15) << 2 | ip[1] >> 6) << 8 | ip[7];
        key->protocol = ip[6];
        COPY(key->addresses, ip + 8, 16);
        transport = ip + 40;
    } else {
        return -1;
    }
    key->port = port;
    key->version = ip[0] >> 4;
    COPY(key->macs, ethernet, 6);
    COPY(key->ports, transport, 2);
    frame->marks = (u64)skb->mark << 32 | skb->priority;
    if (key->protocol == TCP && transport + 14 <= end)
        return transport[13];
    return key->protocol == UDP ? 0 : -1;
}

INLINE void count(struct flow *flow, struct __sk_buff *skb)
{
    __sync_fetch_and_add(&flow->packets, 1);
    __sync_fetch_and_add(&flow->bytes, skb->len);
}

// Reports a flow at its frame number BUSY in a second. Flows that share a candidate take turns.
INLINE void nominate(union key *key, u64 now)
{
    u64 hash = 0;
#pragma unroll
    for (int at = 0; at < 7; at++)
        hash = (hash ^ hash >> 32 ^ key->words[at]) * 0x9e3779b97f4a7c15ull;
    u32 slot = (hash >> 32) % CANDIDATES;
    struct candidate *candidate = map_lookup_elem(&candidates, &slot);
    if (!candidate)
        return;
    if (now - candidate->since > SECOND)
        *candidate = (struct candidate){ .since = now, .hash = hash };
    if (candidate->hash == (u32)hash && ++candidate->frames == BUSY)
        ringbuf_output(&reports, key, sizeof(*key), 0);
}

PROGRAM int from_port(struct __sk_buff *skb)
{
    u32 first = 0;
    struct passage *passage = map_lookup_elem(&passages, &first);
    if (!passage)
        return TCX_NEXT;
    passage->since = 0;

    struct frame frame = {};
    int flags = parse(skb, skb->ifindex, &frame);
    // Conntrack has to see the beginning and the end of a connection.
    if (flags < 0 || flags & (FIN | RST))
        return TCX_NEXT;
    struct flow *flow = map_lookup_elem(&flows, &frame.key);
    if (flags & SYN) {
        // The admission was for an earlier connection.
        if (flow)
            map_delete_elem(&flows, &frame.key);
        return TCX_NEXT;
    }
    u64 now = ktime_get_ns();
    if (flow && now - flow->judged < LIFETIME && flow->header == frame.header) {
        count(flow, skb);
        return redirect(flow->port, 0);
    }
    *passage = (struct passage){ frame, now };
    return TCX_NEXT;
}

PROGRAM int to_port(struct __sk_buff *skb)
{
    u32 first = 0;
    struct passage *passage = map_lookup_elem(&passages, &first);
    if (!passage || !passage->since)
        return TCX_NEXT;

    struct frame frame = {};
    if (parse(skb, skb->ingress_ifindex, &frame) < 0)
        return TCX_NEXT;
    u64 changes = (frame.header ^ passage->frame.header) | (frame.marks ^ passage->frame.marks);
#pragma unroll
    for (int at = 0; at < 7; at++)
        changes |= frame.key.words[at] ^ passage->frame.key.words[at];
    if (changes)
        return TCX_NEXT;

    struct flow *flow = map_lookup_elem(&flows, &frame.key);
    if (flow && flow->port == skb->ifindex) {
        flow->header = frame.header;
        flow->judged = passage->since;
        count(flow, skb);
    } else {
        nominate(&frame.key, passage->since);
    }
    return TCX_NEXT;
}

char LICENSE[] __attribute__((section("license"), used)) = "Apache-2.0";
