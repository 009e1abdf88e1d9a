//! The steps of the [life cycle](endpoints::life_cycle) that refuse a request, or end an endpoint.

use api::{ApiError, ErrorKind};
use endpoints::life_cycle::{Ending, Event, Phase, Refusal};
use store::Written;

use super::{Attachments, InterfaceId, Record, not_attached};

/// Result of an event
#[derive(Debug)]
pub(super) struct Advanced {
    /// The caller makes the interface as this phase requires
    pub(super) next: Phase,
    /// Removal of the record from the disk, if it has ended
    pub(super) erased: Option<Written>,
}

impl Attachments {
    /// Like [`Self::advance`], for a caller that does not wait for the disk; returns the next phase
    ///
    /// A runtime that gets an error repeats the request forever, and the next start detects a removed device.
    pub(super) async fn handle(&self, id: &InterfaceId, event: Event) -> Result<Phase, ApiError> {
        let Advanced { next, erased } = self.advance(id, event).await?;
        if let Some(erased) = erased {
            erased.later();
        }
        Ok(next)
    }

    /// Refuses an event, or removes what it ends; needs the interface's lock
    pub(super) async fn advance(&self, id: &InterfaceId, event: Event) -> Result<Advanced, ApiError> {
        let record = self.record(id);
        let transition = Phase::of(record.as_ref()).handle(event);
        let transition = transition.map_err(|refusal| refused(id, refusal))?;
        if transition.deletes_interface {
            self.delete_interface(id, record.as_ref()).await?;
        }
        let mut erased = None;
        if let Some(record) = &record
            && let Some(ending) = transition.ending
        {
            if ending == Ending::Release
                && let Some(owner) = record.owner()
                && self.is_last_of_its_owner(record)
            {
                self.0.labels.forget(&owner);
            }
            erased = Some(self.0.registry.remove(record));
            match ending {
                Ending::Hold => self.end(record).await,
                Ending::Release => self.0.network.forget(&id.key()).await,
            }
        }
        let next = transition.next;
        Ok(Advanced { next, erased })
    }

    fn is_last_of_its_owner(&self, record: &Record) -> bool {
        let is_sibling = |other: &Record| other.id != record.id && other.owner() == record.owner();
        !self.records().iter().any(is_sibling)
    }

    /// Deletes an interface, if it exists, wherever its other end is
    pub(super) async fn delete_interface(
        &self,
        id: &InterfaceId,
        record: Option<&Record>,
    ) -> Result<(), ApiError> {
        let host_if = record.map_or_else(|| id.host_end(), |record| record.host_if.clone());
        match (self.0.links.delete(&host_if).await, record) {
            (Ok(_existed), Some(_)) => log::info!("container {id} has left"),
            (Ok(_existed), None) => {}
            (Err(error), Some(_)) => {
                let text = format!("cannot remove {host_if} of container {id}: {error}");
                return Err(ApiError::new(ErrorKind::Internal, text));
            }
            (Err(error), None) => log::warn!("cannot remove {host_if}: {error}"),
        }
        Ok(())
    }
}

fn refused(id: &InterfaceId, refusal: Refusal) -> ApiError {
    match refusal {
        Refusal::NotAttached => not_attached(id),
        Refusal::NotStarted | Refusal::Muted => {
            ApiError::new(ErrorKind::Conflict, format!("container {id} {refusal}"))
        }
        Refusal::Exists => {
            let text = format!(
                "container {id} has the interface {} already; remove it first",
                id.name
            );
            ApiError::new(ErrorKind::Conflict, text)
        }
    }
}
