// Decides when a flow or a hop has lasted long enough to be worth an admission.

#define CANDIDATES 65536
// Packets before a nomination: a request on a connection of its own has fewer
#define DUE 6
// The same within a second, if only busy flows are served
#define BUSY 128

// Times here are in ticks of about 17 ms.
#define TICK_BITS 24
enum { MINIMUM_AGE = 2, FIRST_PAUSE = 8, ONE_SECOND = 60, TURN = 4 * ONE_SECOND, FORGOTTEN = 30 * ONE_SECOND };
#define MAX_ATTEMPTS 4

struct candidate {
    u16 tag;
    // Ticks of the first counted packet, and of the last one
    u16 since, seen;
    u8 packets, attempts;
};

TABLE(candidates, ARRAY, 0, CANDIDATES, u32, struct candidate);

// Returns true if a candidate holds against the packet of a rival with this tag
INLINE int keeps_place(const struct candidate *candidate, u16 tag, u64 now)
{
    u16 tick = now >> TICK_BITS;
    u16 silence = tick - candidate->seen;
    if (!candidate->packets || (terms.serves_only_busy && (u16)(tick - candidate->since) > ONE_SECOND))
        return 0;
    // An active one stays until its nomination, so that equals take turns. Of two newcomers, one has to win.
    if (silence < TURN)
        return candidate->packets > 1 || candidate->tag < tag;
    // A silent one has ended, or is very slow. It yields to one packet in four, which gives both a chance.
    return silence < FORGOTTEN && mix(seed, now) % 4;
}

// Counts a packet; returns the number of this attempt if it should be nominated, or else 0
INLINE u32 count_candidate(u64 id, u64 now)
{
    struct candidate *candidate = element(&candidates, id % CANDIDATES);
    if (!candidate)
        return 0;
    u16 tick = now >> TICK_BITS;
    u16 tag = id >> 48;
    if (candidate->tag != tag) {
        if (keeps_place(candidate, tag, now))
            return 0;
        *candidate = (struct candidate){ .tag = tag, .since = tick, .seen = tick, .packets = 1 };
        return 0;
    }
    if ((u16)(tick - candidate->seen) >= TURN)
        candidate->attempts = 0;
    candidate->seen = tick;
    u16 age = tick - candidate->since;
    u32 due = terms.serves_only_busy ? BUSY : DUE;
    if (candidate->packets < due - 1) {
        candidate->packets++;
        if (terms.serves_only_busy && age > ONE_SECOND) {
            candidate->packets = 1;
            candidate->since = tick;
        }
        return 0;
    }
    // Most nominations that fail once fail again, such as those of flows to the host.
    u32 attempts = candidate->attempts;
    if (age < (attempts ? FIRST_PAUSE << (attempts - 1) : MINIMUM_AGE))
        return 0;
    candidate->packets = 0;
    candidate->since = tick;
    return candidate->attempts = attempts < MAX_ATTEMPTS ? attempts + 1 : attempts;
}

// Lets the next packet repeat a nomination for whose report there was no room. The connections of a large pool are due
// together, and would be so again after the next count.
INLINE void repeat_nomination(u64 id)
{
    struct candidate *candidate = element(&candidates, id % CANDIDATES);
    if (candidate && candidate->tag == (u16)(id >> 48)) {
        candidate->packets = DUE - 1;
        candidate->attempts = 0;
    }
}

// Frees the place of a connection that begins or ends
INLINE void forget_candidate(u64 id)
{
    struct candidate *candidate = element(&candidates, id % CANDIDATES);
    if (candidate && candidate->tag == (u16)(id >> 48))
        *candidate = (struct candidate){};
}
