// Leases, and the tickets by which a packet obtains one.
//
// A ticket is the packet's `tc_index`, which survives queues and NAT, and which no rule reads.

// Longest lease where weaved cannot learn of each change; terms.rs has it too
#define SHORT_LEASE (SECOND / 100)
// Size of a frame that fits each path: with the outer headers, it is below the kernel's lowest path MTU
#define FITS_ANY_PATH 512
// Number of tickets that can be on their way
#define PASSAGES 2048

// `tc_index` has a kind and a serial number. The highest bit belongs to the programs of release 0.4.0, which run beside
// these after a downgrade.
enum { KIND = 0xe000, SERIAL = 0x1fff, TICKET = 0x4000, UNWRAPPED = 0x2000 };

enum purpose { KEEPS_HASH, NOMINATES_FLOW, ASKS_FLOW, NOMINATES_HOP, ASKS_HOP };

// The packet with a ticket
struct passage {
    u16 ticket, purpose;
    // Its own hash; for a packet in the switch, 0 unless it has a coarse one there
    u32 hash;
    u32 coarse_hash;
    // Index of the device on which it got the ticket
    u32 device;
    u32 hop, lane;
    // The lease that its hop gets if it passes
    struct lease lease;
    // Complete for a nomination; a packet that asks for its flow has only the id
    struct report report;
};

// All programs use this map, and a later weaved knows them by its name.
TABLE(weaved_passages, ARRAY, 0, PASSAGES, u32, struct passage);

u64 issued_tickets;

INLINE struct passage *issue_ticket(struct __sk_buff *skb, enum purpose purpose, u64 now)
{
    if (now > terms.deadline)
        return 0;
    u16 ticket = (__sync_fetch_and_add(&issued_tickets, 1) & SERIAL) | TICKET;
    struct passage *passage = element(&weaved_passages, ticket % PASSAGES);
    if (!passage)
        return 0;
    passage->ticket = ticket;
    passage->purpose = purpose;
    passage->hash = 0;
    passage->device = GET(skb, ifindex);
    SET(skb, tc_index, ticket);
    return passage;
}

INLINE struct passage *passage_of(struct __sk_buff *skb)
{
    u32 ticket = GET(skb, tc_index);
    if ((ticket & KIND) != TICKET)
        return 0;
    struct passage *passage = element(&weaved_passages, ticket % PASSAGES);
    return passage && passage->ticket == ticket ? passage : 0;
}

INLINE int holds(const struct lease *lease, const struct packet *packet, u32 epoch, u64 life, u64 now)
{
    return lease->epoch == epoch && packet->size <= lease->size && now - lease->asked < life && now < terms.deadline;
}

// Returns the lease that a packet asks for
INLINE struct lease lease_for(const struct packet *packet, u32 epoch, u64 life, u64 now)
{
    // With a long lease, weaved has read the rules, and none of them depends on the length.
    u32 size = life > SHORT_LEASE && packet->size < FITS_ANY_PATH ? FITS_ANY_PATH : packet->size;
    return (struct lease){ .asked = now, .epoch = epoch, .size = size };
}

INLINE struct marks marks_of(struct __sk_buff *skb)
{
    return (struct marks){ GET(skb, mark), GET(skb, priority) };
}

INLINE void set_marks(struct __sk_buff *skb, const struct marks *marks)
{
    SET(skb, mark, marks->mark);
    SET(skb, priority, marks->priority);
}
