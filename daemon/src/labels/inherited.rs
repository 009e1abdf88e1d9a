//! The labels that release 0.3.0 has stored without their writer.
//!
//! Docker and podman never change the labels of a container. So stored labels are an administrator's exactly if the
//! runtime tells others: weave-docker does so at its start, and podman at the next start of the container.

use api::{Labels, NAMESPACE_FROM_LABEL};
use endpoints::{Record, Records};
use store::{Slot, Store, StoreError};

use super::kept::KeptLabels;
use crate::registry::{is_of_podman, record};

/// Keeps the labels of the containers of CNI and podman, whose records end with their next stop
pub(crate) fn inherit_labels(store: &Store) -> Result<(), StoreError> {
    // Release 0.4.0 knows the writers too, and has this value once a container of podman has started.
    let is_later_state = store
        .value::<serde::de::IgnoredAny>(Slot::KNOWN_NETWORKS)?
        .is_some();
    let is_migrated = is_later_state || store.value(Slot::KNOWS_LABEL_WRITERS)? == Some(true);
    let kept_labels = KeptLabels::read(store)?;
    for mut record in store.attachments::<Record>()? {
        let is_of_plugin = record.network.is_some() && record.pod.is_none();
        // After a way back, 0.3.0 may have written a record again, and knew nothing of its kept labels.
        let is_of_0_3_0 = record.labels.administrator.is_none() && (!is_migrated || kept_labels.has(&record));
        if is_of_plugin && is_of_0_3_0 {
            record.labels.administrator = without_writer(&record).cloned();
            kept_labels.keep(&record, &Records::default(), store);
            kept_labels.set_inherited(&record, true, store);
            record::write(&record, store).later();
        }
    }
    if !is_migrated {
        store.put(Slot::KNOWS_LABEL_WRITERS, &true).later();
    }
    Ok(())
}

/// Settles the writer for a record that had no id of Docker, before it gets the labels that weave-docker has `told`
pub(super) fn settle_for_docker(record: &mut Record, told: &Labels) {
    if let Some(stored) = without_writer(record).filter(|stored| !are_alike(stored, told)) {
        log::info!(
            "container {} has other labels than in Docker, and keeps them",
            record.id
        );
        record.labels.administrator = Some(stored.clone());
    }
}

/// Settles the writer of labels that [`inherit_labels`] has kept, before the record gets those that were `told`
pub(super) fn settle_for_plugin(record: &mut Record, told: &Labels) {
    // Without podman, no runtime tells labels. The client then means to replace them, as with 0.3.0.
    let is_replacement = !is_of_podman(record);
    record
        .labels
        .administrator
        .take_if(|inherited| is_replacement || are_alike(inherited, told));
}

fn without_writer(record: &Record) -> Option<&Labels> {
    let labels = record.labels.runtime.as_ref()?;
    (!labels.is_empty() && record.labels.administrator.is_none()).then_some(labels)
}

/// Compares labels without the mark that later releases add
fn are_alike(one: &Labels, other: &Labels) -> bool {
    let is_own = |(key, _value): &(&String, &String)| *key != NAMESPACE_FROM_LABEL;
    one.iter().filter(is_own).eq(other.iter().filter(is_own))
}

#[cfg(test)]
mod tests {
    use endpoints::InterfaceId;

    use super::*;

    fn app(name: &str) -> Labels {
        Labels::from([("app".to_owned(), name.to_owned())])
    }

    fn stored_record() -> Record {
        let mut record = Record::new(InterfaceId::of("db".parse().unwrap()));
        record.labels.runtime = Some(app("db"));
        record
    }

    #[test]
    fn labels_that_differ_from_those_of_docker_are_an_administrators() {
        let mut marked = app("db");
        marked.insert(NAMESPACE_FROM_LABEL.to_owned(), "image".to_owned());
        for (told, expected) in [
            (app("db"), None),
            (marked, None),
            (Labels::new(), Some(app("db"))),
        ] {
            let mut record = stored_record();
            settle_for_docker(&mut record, &told);
            assert_eq!(record.labels.administrator, expected, "{told:?}");
        }
    }

    #[test]
    fn labels_of_a_plugin_outlast_the_container_unless_they_are_the_runtimes() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let mut record = stored_record();
        record.network = Some("podman:shop".parse().unwrap());
        record::write(&record, &store).later();
        inherit_labels(&store).unwrap();
        let kept = KeptLabels::read(&store).unwrap();

        for (network, told, expected) in [
            ("podman:shop", "db", None),
            ("podman:shop", "web", Some(app("db"))),
            ("weave", "web", None),
        ] {
            record.network = Some(network.parse().unwrap());
            kept.restore(&mut record);
            settle_for_plugin(&mut record, &app(told));
            assert_eq!(record.labels.administrator, expected, "{told}");
        }
        assert!(kept.set_inherited(&record, false, &store));
        assert!(
            !KeptLabels::read(&store)
                .unwrap()
                .set_inherited(&record, false, &store)
        );
    }

    #[test]
    fn labels_from_the_time_of_a_downgrade_replace_the_kept_ones() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let mut record = stored_record();
        record.network = Some("podman:shop".parse().unwrap());
        for name in ["first", "second"] {
            record.labels.runtime = Some(app(name));
            record::write(&record, &store).later();
            inherit_labels(&store).unwrap();
        }
        KeptLabels::read(&store).unwrap().restore(&mut record);
        assert_eq!(record.labels.administrator, Some(app("second")));
    }
}
