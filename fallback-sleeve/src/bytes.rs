//! Copies and comparisons for each segment. The packages link musl, whose functions are slow for such short slices.

/// Length of the pieces of a copy; the compiler copies each through registers
const PIECE: usize = 64;

/// Copies a slice to another one of the same length
#[inline]
pub(crate) fn copy(to: &mut [u8], from: &[u8]) {
    let (Some(to_last), Some(last)) = (to.last_chunk_mut::<PIECE>(), from.last_chunk()) else {
        return to.copy_from_slice(from);
    };
    // It overlaps the piece before it.
    *to_last = *last;
    for (to, from) in to.as_chunks_mut::<PIECE>().0.iter_mut().zip(from.as_chunks().0) {
        *to = *from;
        // Otherwise the optimizer turns the loop into a call of memcpy.
        std::hint::black_box(());
    }
}

/// Compares two fields of headers
#[inline]
pub(crate) fn are_equal(one: Option<&[u8]>, other: Option<&[u8]>) -> bool {
    let (Some(one), Some(other)) = (one, other) else {
        return false;
    };
    let (words, rest) = one.as_chunks::<4>();
    let (other_words, other_rest) = other.as_chunks::<4>();
    one.len() == other.len()
        && words.iter().zip(other_words).all(|(a, b)| a == b)
        && rest.iter().zip(other_rest).all(|(a, b)| a == b)
}
