//! Log targets are an interface: `--log-level` selects by them, and JSON lines name them. A module that moves keeps
//! its target.

use std::borrow::Cow;

use log::{Log, Metadata, Record};

/// Paths of modules, and their targets; the first match counts
const MOVED: &[(&str, &str)] = &[
    ("diagnosis::kernel_drops", "weaved::kernel_drops"),
    ("diagnosis", "weaved::trace"),
    ("dns_server", "weaved::dns_server"),
    ("link::events::changes", "weaved::link_changes"),
    ("link::transient", "weaved::transient"),
    ("weaved::attachments::alias", "weaved::attachments::label"),
    (
        "weaved::attachments::transitions",
        "weaved::attachments::endpoint",
    ),
    ("weaved::routes::peers", "weaved::trace"),
    ("weaved::credentials", "weaved"),
    ("weaved::addresses", "weaved"),
    ("weaved::driver::port_guard", "weaved::container_side::port_guard"),
    ("weaved::driver", "weaved"),
    ("weaved::process", "weaved"),
    ("weaved::reconcile::big_tcp", "weaved::big_tcp"),
    ("weaved::reconcile::host_routes", "weaved::host_routes"),
    ("weaved::start::reset", "weaved::reset"),
    ("weaved::watchers", "weaved"),
    ("weaved::routes", "weaved"),
    ("weaved::status", "weaved::app"),
    ("dataplane::datapath::lifecycle", "weaved::datapath"),
    ("dataplane::ovs", "weaved::datapath"),
    ("dataplane::bridge", "weaved::datapath::bridge"),
    ("dataplane", "weaved"),
    ("link::events::cache", "link::cache"),
    ("netfilter::tables", "weaved::filter"),
    ("netfilter", "weaved"),
    ("service::repairs", "weaved::repairs"),
    ("store", "weaved::store"),
];

/// Makes this the logger of the process
pub(crate) fn install(logger: env_logger::Logger) {
    log::set_max_level(logger.filter());
    log::set_boxed_logger(Box::new(Renaming(logger))).expect("a process has one logger");
}

struct Renaming<L>(L);

impl<L: Log> Log for Renaming<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = target_of(metadata.target());
        self.0.enabled(
            &Metadata::builder()
                .level(metadata.level())
                .target(&target)
                .build(),
        )
    }

    fn log(&self, record: &Record<'_>) {
        let target = target_of(record.target());
        self.0.log(
            &Record::builder()
                .level(record.level())
                .target(&target)
                .args(*record.args())
                .build(),
        );
    }

    fn flush(&self) {
        self.0.flush();
    }
}

fn target_of(module: &str) -> Cow<'_, str> {
    let moved = MOVED.iter().find_map(|(path, target)| {
        let rest = module.strip_prefix(path)?;
        (rest.is_empty() || rest.starts_with("::")).then(|| format!("{target}{rest}"))
    });
    moved.map_or(Cow::Borrowed(module), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use log::{Level, LevelFilter};

    use super::*;

    #[test]
    fn moved_modules_are_selected_by_their_released_targets() {
        let mut logger = env_logger::Builder::new();
        logger
            .filter_level(LevelFilter::Info)
            .filter_module("weaved::sleeve", LevelFilter::Debug);
        let logger = Renaming(logger.build());
        let debugs = |module| logger.enabled(&Metadata::builder().level(Level::Debug).target(module).build());
        assert!(debugs("dataplane::sleeve::receive"));
        assert!(!debugs("store::writer"));
        assert_eq!(target_of("weaved::driver::control_task"), "weaved::control_task");
        assert_eq!(target_of("store"), "weaved::store");
        assert_eq!(target_of("stores::x"), "stores::x");
    }
}
