// Decides when a flow or a hop has lasted long enough to be worth an admission.

#define CANDIDATES 65536
// Packets before a nomination: a request on a connection of its own has fewer
#define DUE 6
// The same within a second, if only busy flows are served
#define BUSY 128

// Times here are in ticks of about 17 ms.
#define TICK_BITS 24
enum { MINIMUM_AGE = 2, FIRST_PAUSE = 8, ONE_SECOND = 60, TURN = 4 * ONE_SECOND, MAX_ATTEMPTS = 4 };

struct candidate {
    u16 tag;
    // Ticks of the first counted packet, and of the last one
    u16 since, seen;
    u8 packets, attempts;
};

TABLE(candidates, ARRAY, 0, CANDIDATES, u32, struct candidate);

// Counts a packet; returns the number of this attempt if it should be nominated, or else 0
INLINE u32 count_candidate(u64 id, u64 now)
{
    struct candidate *candidate = element(&candidates, id % CANDIDATES);
    if (!candidate)
        return 0;
    u16 tick = now >> TICK_BITS;
    u16 tag = id >> 48;
    int is_recent = (u16)(tick - candidate->seen) < TURN;
    if (candidate->tag != tag) {
        // A flow keeps its place until its nomination, so equally active ones take turns. Of two newcomers that
        // alternate, one has to win.
        if (is_recent && (candidate->packets > 1 || (candidate->packets && candidate->tag < tag)) &&
            !(terms.serves_only_busy && (u16)(tick - candidate->since) > ONE_SECOND))
            return 0;
        *candidate = (struct candidate){ .tag = tag, .since = tick, .seen = tick, .packets = 1 };
        return 0;
    }
    candidate->seen = tick;
    if (!is_recent)
        candidate->attempts = 0;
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

// Frees the place of a connection that begins or ends
INLINE void forget_candidate(u64 id)
{
    struct candidate *candidate = element(&candidates, id % CANDIDATES);
    if (candidate && candidate->tag == (u16)(id >> 48))
        *candidate = (struct candidate){};
}
