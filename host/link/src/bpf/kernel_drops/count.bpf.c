// Counts the packets that the kernel drops, by namespace, device and reason.
//
// count.bpf.o is compiled from this file and committed, so that a build needs no clang. After a change,
// `cargo xtask lint` compiles it and says how to replace the object. The file includes no headers, so the object
// depends only on it and on the compiler.

typedef unsigned int u32;
typedef unsigned long long u64;

// The loader looks up the offsets of these fields in the running kernel (CO-RE).
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct net {
    struct {
        u32 inum;
    } ns;
};

struct net_device {
    int ifindex;
    struct {
        struct net *net;
    } nd_net;
};

struct sk_buff {
    struct net_device *dev;
};
#pragma clang attribute pop

// Constants and helper functions of include/uapi/linux/bpf.h
enum { BPF_ANY = 0, BPF_MAP_TYPE_LRU_HASH = 9 };
static void *(*const map_lookup_elem)(void *map, const void *key) = (void *)1;
static long (*const map_update_elem)(void *map, const void *key, const void *value, u64 flags) = (void *)2;
static long (*const probe_read_kernel)(void *to, u32 size, const void *from) = (void *)113;

// Copies a field from the kernel's memory; false if it cannot be read, as behind a null pointer
#define READ(to, field) (probe_read_kernel(&(to), sizeof(to), &(field)) == 0)

struct key {
    u32 netns;
    u32 device;
    u32 reason;
};

// Number of packets for each key. The loader sets the number of entries.
struct {
    int (*type)[BPF_MAP_TYPE_LRU_HASH];
    struct key *key;
    u64 *value;
} drops __attribute__((section(".maps"), used));

// The arguments of the trace point are the packet, the place in the kernel's code, and the reason.
__attribute__((section("raw_tracepoint/kfree_skb"), used)) int count_drop(u64 *arguments)
{
    struct sk_buff *packet = (struct sk_buff *)arguments[0];
    struct key key = { .reason = arguments[2] };
    struct net_device *device;
    struct net *net;
    if (!READ(device, packet->dev) || !READ(key.device, device->ifindex))
        return 0;
    if (!READ(net, device->nd_net.net) || !READ(key.netns, net->ns.inum))
        return 0;

    u64 one = 1;
    u64 *packets = map_lookup_elem(&drops, &key);
    if (packets)
        __sync_fetch_and_add(packets, one);
    else
        map_update_elem(&drops, &key, &one, BPF_ANY);
    return 0;
}

// The kernel offers probe_read_kernel only to programs under the GPL; this one is available under both licenses.
char LICENSE[] __attribute__((section("license"), used)) = "Dual MIT/GPL";
