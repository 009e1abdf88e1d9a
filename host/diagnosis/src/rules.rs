//! Counters of packet filter rules, which show the rules that drop a probe.

use link::NetnsRef;
use model::Mac;
use netfilter::filter;

use super::Tracer;
use super::watch::Counters;

impl Tracer {
    /// Returns the counters of this host, and of those of its containers that have one of these MAC addresses
    pub(super) async fn rule_counters(&self, ends: [Mac; 2]) -> Counters {
        let counters = filter::dropped_by_rules().await.into_iter();
        let mut all: Counters = counters
            .map(|((program, rule), packets)| ((program.to_owned(), rule), packets))
            .collect();
        let containers = self.parts.attachments().into_iter();
        for container in containers.filter(|container| ends.contains(&container.mac)) {
            let netns = container.netns.map(|path| NetnsRef::Path(path.into()).open());
            let Some(Ok(netns)) = netns else { continue };
            // A program runs in the namespace of the thread that starts it.
            let count = || tokio::runtime::Handle::current().block_on(filter::dropped_by_rules());
            let counters = netns.run(count).await.unwrap_or_default();
            all.extend(counters.into_iter().map(|((program, rule), packets)| {
                let place = format!("{program} in container {}", container.container);
                ((place, rule), packets)
            }));
        }
        all
    }
}
