//! Findings that stop a first launch, and that may appear on a member at any time.

use ipnetwork::Ipv4Network;

use super::Check;
use super::facts::Facts;

pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let ipam = facts.status.as_ref().and_then(|status| status.ipam.as_ref());
    let routes = ipam.map(|ipam| routes_into(ipam.range, facts.overlapping_route.as_ref()));
    Vec::from_iter(routes)
}

/// Judges the routes of this host into the range, as a VPN or DHCP may add them
fn routes_into(range: Ipv4Network, route: Option<&(Ipv4Network, String)>) -> Check {
    let id = "range_routes";
    let Some((network, device)) = route else {
        return Check::ok(id, format!("no route of this host overlaps {range}"));
    };
    Check::warning(
        id,
        format!(
            "the route to {network} via {device} overlaps the range {range}: containers reach each other, but not \
             the hosts of that network that have addresses in the range; narrow the route if there are none"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Outcome;

    #[test]
    fn warns_about_a_route_into_the_range() {
        let range = "10.32.0.0/12".parse().unwrap();
        assert_eq!(routes_into(range, None).outcome, Outcome::Ok);
        let found = routes_into(range, Some(&("10.0.0.0/8".parse().unwrap(), "tun0".to_owned())));
        assert_eq!(found.outcome, Outcome::Warning);
        assert!(
            found
                .message
                .starts_with("the route to 10.0.0.0/8 via tun0 overlaps")
        );
    }
}
