// Records the last packets of each tracked connection that has had leases.
//
// Conntrack sees only some of them, and once it has missed data in both directions, it learns nothing from later
// segments. So weaved sets the timeout from this record when the connection has fallen silent. A tail outlasts its flow.

// Skipped segments after which conntrack's conclusions from the first ones are outdated
#define FIRST_GAP 8
// Bytes after which they are discarded again: half of what makes a reset seem invalid
#define OUTDATED_BITS 30
// TCP repeats an unanswered segment within two minutes.
#define LONGEST_BACKOFF (128 * SECOND)

INLINE int is_after(u32 sequence, u32 other)
{
    return (int)(sequence - other) > 0;
}

// Counts a segment that says nothing new, unless the other end has spoken since the last one
INLINE u8 count_repetition(const struct tail *tail, u64 now)
{
    const struct tail *twin = map_lookup_elem(&tails, &tail->twin);
    if ((twin && twin->time > tail->time) || now - tail->time > LONGEST_BACKOFF)
        return 0;
    return tail->repetitions + (tail->repetitions < 255);
}

// Conntrack doubts a reset that follows a gap, so this applies its test to all segments
INLINE void note_reset(struct tail *tail, u32 sequence)
{
    const struct tail *twin = map_lookup_elem(&tails, &tail->twin);
    if (sequence == tail->end || (twin && sequence == twin->acknowledgment))
        tail->is_reset = 1;
}

INLINE void note_segment(struct tail *tail, const union transport *segment, u32 payload, u64 now)
{
    u32 end = BIG_ENDIAN_32(segment->tcp.sequence) + payload;
    u32 acknowledgment = BIG_ENDIAN_32(segment->tcp.acknowledgment);
    int advances = !tail->has_segment || is_after(end, tail->end);
    int is_news = advances || acknowledgment != tail->acknowledgment || segment->tcp.window != tail->window;
    tail->repetitions = is_news ? 0 : count_repetition(tail, now);
    if (advances) {
        if (tail->has_segment && (end ^ tail->end) >> OUTDATED_BITS)
            report_briefly(GAP, tail->id);
        tail->end = end;
    }
    tail->acknowledgment = acknowledgment;
    tail->window = segment->tcp.window;
    tail->has_data = payload != 0;
    tail->has_segment = 1;
}

// Records a packet that enters the switch or skips it; returns its tail, if any
INLINE struct tail *extend_tail(u64 id, const union headers *headers, const struct packet *packet, u64 now)
{
    struct tail *tail = map_lookup_elem(&tails, &id);
    if (!tail)
        return 0;
    // An unanswered SYN does not renew the entry of an earlier connection.
    if (packet->flags & SYN) {
        tail->is_reopened = 1;
        return 0;
    }
    // With the handshake, conntrack has begun anew.
    if (tail->is_reopened) {
        u64 twin = tail->twin;
        map_delete_elem(&tails, &twin);
        map_delete_elem(&tails, &id);
        return 0;
    }
    if (packet->flags & RST)
        note_reset(tail, BIG_ENDIAN_32(transport_of(headers)->tcp.sequence));
    else if (packet->protocol == TCP)
        note_segment(tail, transport_of(headers), packet->payload, now);
    tail->time = now;
    // If there is no room for a report, the next sweep finds the tail.
    if (is_edge(packet))
        report_briefly(GAP, id);
    return tail;
}

// Notes that conntrack has missed that packet
INLINE void note_gap(struct tail *tail)
{
    if (tail && tail->gaps < FIRST_GAP && ++tail->gaps == FIRST_GAP && tail->has_segment)
        report_briefly(GAP, tail->id);
}
