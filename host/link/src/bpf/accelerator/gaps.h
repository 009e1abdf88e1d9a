// Keeps conntrack's long timeout for a TCP connection of which it misses segments.
//
// Conntrack shortens the timeout to five minutes while it has seen data, but not the acknowledgment of exactly that
// data. So that acknowledgment is judged too. Where that is not possible, weaved gets a report, and corrects the entry.
//
// Once conntrack has missed data and also the data that answers it, each segment acknowledges more than it knows of.
// It lets those pass, and concludes nothing from them: the connection is *settled*.

// Bytes after which conntrack's sequence numbers are discarded: half of what makes a reset seem invalid
#define OUTDATED_BITS 30

INLINE u32 acknowledgment_of(const union headers *headers)
{
    return BIG_ENDIAN_32(transport_of(headers)->tcp.acknowledgment);
}

// Returns true if conntrack may miss this segment, and notes that it does
INLINE int allow_gap(struct flow *flow, const union headers *headers, const struct packet *packet)
{
    struct gaps *gaps = &flow->gaps;
    u64 bytes = flow->counts[BY_TUNNEL].bytes + flow->counts[DIRECT].bytes;
    if ((bytes ^ (bytes + packet->length)) >> OUTDATED_BITS && !report_briefly(GAP, flow->route.id))
        return 0;
    if (gaps->is_settled)
        return 1;
    u32 acknowledgment = acknowledgment_of(headers);
    int pays = gaps->is_owing && (int)(acknowledgment - gaps->owed) >= 0;
    if (pays && !packet->payload && acknowledgment == gaps->owed && transport_of(headers)->tcp.window)
        return 0;
    // After missed data, conntrack would also doubt a reset, and lead the port's next connection to the old backend.
    int opens_gap = packet->payload && !gaps->has_gap;
    if ((pays || opens_gap) && !report_briefly(GAP, flow->route.id))
        return 0;
    if (pays)
        gaps->is_owing = 0;
    if (opens_gap) {
        gaps->has_gap = 1;
        gaps->acknowledged = acknowledgment;
    }
    gaps->is_settled = gaps->has_gap && acknowledgment != gaps->acknowledged;
    return 1;
}

// Notes a segment that conntrack has seen; returns false if it also has to see the next ones, in both directions
INLINE int note_judged(struct flow *flow, struct flow *twin, const union headers *headers, const struct packet *packet)
{
    struct gaps *gaps = &flow->gaps;
    if ((int)(acknowledgment_of(headers) - gaps->owed) >= 0)
        gaps->is_owing = 0;
    // One direction alone can be mistaken, by data that has crossed on the wire.
    if (gaps->is_settled && twin->gaps.is_settled)
        return 1;
    gaps->is_settled = 0;
    twin->gaps.is_settled = 0;
    if (gaps->has_gap) {
        // Its sequence number tells conntrack of the missed data, whose acknowledgment may be gone.
        gaps->has_gap = !report_briefly(GAP, flow->route.id);
    } else if (packet->payload) {
        twin->gaps.owed = BIG_ENDIAN_32(transport_of(headers)->tcp.sequence) + packet->payload;
        twin->gaps.is_owing = 1;
    }
    // A closed window also shortens the timeout, and weaved cannot correct that: only a later segment does.
    return transport_of(headers)->tcp.window != 0;
}
