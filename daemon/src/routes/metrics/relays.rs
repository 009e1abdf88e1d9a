//! Metrics of the routes to peers, and of the kernel's part in them.

use api::{RelayCause, StatusReport};

use super::families::Families;

pub(super) fn add(families: &mut Families, status: &StatusReport, kernel_share: Option<f64>) {
    let (router, paths) = (&status.router, &status.router.direct_paths);
    let relayed: usize = paths.relayed.values().sum();
    let direct = router.peers.total.saturating_sub(1 + relayed + paths.on_demand);
    let routes = [
        ("direct", direct),
        ("on_demand", paths.on_demand),
        ("relayed", relayed),
    ];
    families.gauges(
        "weave_routes",
        "Other peers by the route of frames to them.",
        routes.map(|(route, count)| ([("route", route)], count as f64)),
    );
    families.gauges(
        "weave_relayed_peers",
        "Peers whose frames pass a relay, by the cause.",
        RelayCause::ALL.iter().map(|cause| {
            let count = paths.relayed.get(cause).copied().unwrap_or_default();
            ([("cause", cause.id())], count as f64)
        }),
    );
    families.gauge(
        "weave_max_direct_paths",
        "Maximum number of direct paths on demand.",
        paths.limit as f64,
    );
    families.gauge(
        "weave_kernel_share_ratio",
        "Share of the bytes to and from neighbors in the last minute that the kernel forwarded; 1 without traffic.",
        kernel_share.unwrap_or(1.0),
    );
}
