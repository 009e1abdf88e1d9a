//! Selection and order of the addresses in a reply.
//!
//! Addresses in the client's own subnets come first: it reaches them without a router, and perhaps no others. The
//! order within both groups is random.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use rand::Rng;
use rand::seq::index;
use smallvec::SmallVec;

/// Address of a name, with its number of entries
type CountedAddress = (Ipv4Addr, u32);

/// Ranges of a name's addresses; nearly every client is in one subnet
type Parts<'a> = SmallVec<&'a [CountedAddress], 3>;

/// Draws up to `room` addresses from the sorted addresses of a name
pub(super) fn draw(
    sorted: &[CountedAddress],
    subnets: &[Ipv4Network],
    room: usize,
    rng: &mut impl Rng,
) -> Vec<Ipv4Addr> {
    let (near, far) = split(sorted, subnets);
    let mut drawn = Vec::new();
    for parts in [near, far] {
        let all = parts
            .iter()
            .fold(0, |sum: usize, part| sum.saturating_add(part.len()));
        let amount = all.min(room.saturating_sub(drawn.len()));
        // Draws only as many as fit, of possibly thousands.
        let picked = index::sample(rng, all, amount).into_iter();
        drawn.extend(picked.filter_map(|index| nth(&parts, index)));
    }
    drawn
}

/// Returns the addresses inside the subnets, and the others
fn split<'a>(sorted: &'a [CountedAddress], subnets: &[Ipv4Network]) -> (Parts<'a>, Parts<'a>) {
    let mut subnets: SmallVec<Ipv4Network, 3> = subnets.into();
    subnets.sort_unstable_by_key(|subnet| subnet.network());
    let (mut near, mut far) = (Parts::new(), Parts::new());
    let mut rest = sorted;
    for subnet in subnets {
        let (before, from) = rest.split_at(rest.partition_point(|(address, _)| *address < subnet.network()));
        let end = from.partition_point(|(address, _)| *address <= subnet.broadcast());
        let (inside, after) = from.split_at(end);
        far.push(before);
        near.push(inside);
        rest = after;
    }
    far.push(rest);
    (near, far)
}

/// Returns the address at an index into the concatenated ranges
fn nth(parts: &Parts<'_>, mut index: usize) -> Option<Ipv4Addr> {
    for part in parts {
        if let Some((address, _entries)) = part.get(index) {
            return Some(*address);
        }
        index = index.saturating_sub(part.len());
    }
    None
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn addresses_in_client_subnets_come_first_in_random_order() {
        let of = |third: u8| (1..=4).map(move |last| Ipv4Addr::new(10, 32, third, last));
        let sorted: Vec<CountedAddress> = (0..4).flat_map(of).map(|address| (address, 1)).collect();
        for (subnets, near) in [
            (&[][..], &[][..]),
            (&["10.40.0.0/16"], &[]),
            (&["10.32.2.9/24"], &[2]),
            (&["10.32.3.1/24", "10.32.0.1/24"], &[0, 3]),
            (&["10.32.0.1/23", "10.32.1.1/24", "10.32.1.1/24"], &[0, 1]),
            (&["10.32.0.0/12"], &[0, 1, 2, 3]),
        ] {
            let subnets: Vec<Ipv4Network> = subnets.iter().map(|subnet| subnet.parse().unwrap()).collect();
            let near: BTreeSet<Ipv4Addr> = near.iter().copied().flat_map(of).collect();
            for room in [0, 1, 3, 5, 16, 100] {
                let mut firsts = BTreeSet::new();
                for seed in 0..64 {
                    let drawn = draw(&sorted, &subnets, room, &mut StdRng::seed_from_u64(seed));
                    assert_eq!(drawn.len(), room.min(sorted.len()), "{subnets:?}");
                    let once: BTreeSet<Ipv4Addr> = drawn.iter().copied().collect();
                    assert_eq!(once.len(), drawn.len(), "{drawn:?}");
                    let first = drawn.iter().take(near.len());
                    assert!(
                        first.clone().all(|address| near.contains(address)),
                        "{subnets:?}: {drawn:?}"
                    );
                    firsts.extend(drawn.first().copied());
                }
                let kinds = if near.is_empty() { sorted.len() } else { near.len() };
                assert_eq!(firsts.len(), if room == 0 { 0 } else { kinds }, "{subnets:?}");
            }
        }
    }
}
