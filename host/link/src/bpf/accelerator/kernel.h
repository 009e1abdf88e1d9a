// The types, constants and helper functions of include/uapi/linux/bpf.h that the accelerator uses

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

#define INLINE static inline __attribute__((always_inline))
#define MAP __attribute__((section(".maps"), used))
#define PROGRAM __attribute__((section("classifier"), used))
#define UNROLLED _Pragma("unroll")
#define BIG_ENDIAN(number) __builtin_bswap16(number)
#define BIG_ENDIAN_32(number) __builtin_bswap32(number)

struct __sk_buff {
    u32 len, pkt_type, mark, queue_mapping, protocol, vlan_present, vlan_tci, vlan_proto, priority;
    u32 ingress_ifindex, ifindex, tc_index, cb[5], hash, tc_classid, data, data_end;
    u32 unused[23];
    u32 gso_size;
};

// The verifier wants a constant offset in each access to the context, but clang may keep a field's address in a register.
#define FIELD(field) "i"(__builtin_offsetof(struct __sk_buff, field))
#define GET(skb, field)                                                               \
    ({                                                                                \
        u64 value;                                                                    \
        asm volatile("%0 = *(u32 *)(%1 + %2)" : "=r"(value) : "r"(skb), FIELD(field)); \
        (u32) value;                                                                  \
    })
#define SET(skb, field, value) asm volatile("*(u32 *)(%0 + %1) = %2" : : "r"(skb), FIELD(field), "r"((u64)(value)))

struct bpf_tunnel_key {
    u32 tunnel_id, remote_ipv4, rest_of_ipv6[3];
    u8 tunnel_tos, tunnel_ttl;
    u16 tunnel_ext;
    u32 tunnel_label, local_ipv4, rest_of_local_ipv6[3];
};

struct bpf_xfrm_state {
    u32 unused[7];
};

enum { BPF_MAP_TYPE_HASH = 1, BPF_MAP_TYPE_ARRAY = 2, BPF_MAP_TYPE_PERCPU_ARRAY = 6, BPF_MAP_TYPE_RINGBUF = 27 };
enum { BPF_F_NO_PREALLOC = 1 };
enum { TCX_NEXT = -1, TCX_DROP = 2 };
enum { PACKET_HOST = 0 };
enum { EINVAL = 22 };
enum { BPF_F_INGRESS = 1 };
enum { BPF_F_RECOMPUTE_CSUM = 1, BPF_F_PSEUDO_HDR = 1 << 4, BPF_F_MARK_MANGLED_0 = 1 << 5 };
enum { BPF_F_ZERO_CSUM_TX = 1 << 1, BPF_F_DONT_FRAGMENT = 1 << 2 };
enum {
    BPF_ADJ_ROOM_MAC = 1,
    BPF_F_ADJ_ROOM_FIXED_GSO = 1,
    BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 = 1 << 1,
    BPF_F_ADJ_ROOM_ENCAP_L4_UDP = 1 << 4,
    BPF_F_ADJ_ROOM_ENCAP_L2_ETH = 1 << 6,
    BPF_F_ADJ_ROOM_DECAP_L3_IPV6 = 1 << 8,
};
#define BPF_F_ADJ_ROOM_ENCAP_L2(length) ((u64)(length) << 56)

static void *(*const map_lookup_elem)(void *map, const void *key) = (void *)1;
static long (*const map_delete_elem)(void *map, const void *key) = (void *)3;
static u64 (*const ktime_get_ns)(void) = (void *)5;
static u32 (*const get_smp_processor_id)(void) = (void *)8;
static long (*const skb_store_bytes)(void *skb, u32 offset, const void *from, u32 length, u64 flags) = (void *)9;
static long (*const l4_csum_replace)(void *skb, u32 offset, u64 from, u64 to, u64 flags) = (void *)11;
static long (*const skb_get_tunnel_key)(void *skb, void *key, u32 size, u64 flags) = (void *)20;
static long (*const skb_set_tunnel_key)(void *skb, void *key, u32 size, u64 flags) = (void *)21;
static long (*const redirect)(u32 device, u64 flags) = (void *)23;
static long (*const skb_load_bytes)(void *skb, u32 offset, void *to, u64 length) = (void *)26;
static u32 (*const get_hash_recalc)(void *skb) = (void *)34;
static long (*const set_hash)(void *skb, u32 hash) = (void *)48;
static long (*const skb_adjust_room)(void *skb, int change, u32 mode, u64 flags) = (void *)50;
static long (*const skb_get_xfrm_state)(void *skb, u32 index, void *state, u32 size, u64 flags) = (void *)66;
static long (*const ringbuf_output)(void *map, void *data, u64 size, u64 flags) = (void *)130;
