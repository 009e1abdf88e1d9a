//! The socket that writes a table, and a locked copy of it if `nft flush ruleset` must not open anything.
//!
//! The table outlasts weaved, and the copy ends with it. Linux has locks from 5.13. Those that outlast their owner,
//! from 6.9, are of no use: a saved ruleset with such a table does not load.

use std::sync::Arc;

use netlink::RequestError;
use netlink::netfilter::nftables::TableFlags;
use netlink::netfilter::{NftBatch, NftOwner};
use nix::errno::Errno;

use super::TableError;
use super::change::Change;
use super::content::Table;
use super::place::{Place, Role};

/// The socket that writes one table and its copy, and holds their locks
#[derive(Debug)]
pub(super) struct Owner {
    socket: Arc<NftOwner>,
    /// The table should have a copy, and the kernel can lock that
    locks: bool,
    /// Content of the copy; none without one, and after a transaction with an unknown result
    copy: Option<Arc<Table>>,
    may_have_copy: bool,
}

impl Owner {
    pub(super) async fn open(place: &Place) -> Result<Self, TableError> {
        let mut owner = Self::unlocked()?;
        if place.role == Role::Lasting {
            let probe = place.copy();
            let mut batch = probe.batch();
            probe.encoder(&mut batch).renew_table(TableFlags::Owner);
            probe.encoder(&mut batch).remove_table();
            owner.locks = match owner.commit(batch).await {
                Err(
                    TableError::Unsupported(Errno::EOPNOTSUPP)
                    | TableError::Refused(RequestError::Kernel(Errno::EINVAL)),
                ) => false,
                probed => probed.map(|()| true)?,
            };
        }
        Ok(owner)
    }

    /// Returns an owner that makes no copy
    pub(super) fn unlocked() -> Result<Self, TableError> {
        Ok(Self {
            socket: Arc::new(NftOwner::open()?),
            locks: false,
            copy: None,
            may_have_copy: false,
        })
    }

    /// Writes the difference from the previous content; returns the number of transactions
    pub(super) async fn change(
        &mut self,
        place: &Place,
        previous: &Table,
        table: &Arc<Table>,
    ) -> Result<usize, TableError> {
        if self.copy.as_deref() != self.keeps_copy(table).then_some(previous) {
            self.replace(place, table).await?;
            return Ok(1);
        }
        let change = Change::between(previous, table);
        let steps = match place.role {
            Role::Lasting | Role::Copy => change.in_steps(),
            // The other tables drop a packet that meets an empty chain, and so need no such care.
            Role::Single | Role::Transient => vec![change],
        };
        let copy = self.copy.take().map(|_content| place.copy());
        let transactions = steps.len();
        for step in steps {
            let places = Vec::from_iter([place].into_iter().chain(&copy).cloned());
            let encode = move |batch: &mut NftBatch| {
                places
                    .iter()
                    .try_for_each(|place| place.encoder(batch).change(&step))
            };
            self.encode_and_commit(place.batch(), encode).await?;
        }
        self.copy = copy.map(|_place| Arc::clone(table));
        Ok(transactions)
    }

    /// Writes the whole table
    ///
    /// A packet can pass the new chains before a transaction and the old ones after it. The copy judges that one.
    pub(super) async fn replace(&mut self, place: &Place, table: &Arc<Table>) -> Result<(), TableError> {
        let copy = self.keeps_copy(table).then_some(table);
        self.commit_with_copy(place.batch(), place, copy).await?;
        let flags = if place.role == Role::Transient {
            TableFlags::Owner
        } else {
            TableFlags::empty()
        };
        let batch = place.batch();
        let place = place.clone();
        let table = Arc::clone(table);
        self.encode_and_commit(batch, move |batch| push(batch, (&place, flags), None, &table))
            .await
    }

    /// Removes the table and its copy
    pub(super) async fn remove(&mut self, place: &Place) -> Result<(), TableError> {
        let mut batch = place.batch();
        place.encoder(&mut batch).remove_table();
        self.commit_with_copy(batch, place, None).await
    }

    pub(super) const fn keeps_copy(&self, table: &Table) -> bool {
        self.locks && !table.only_reports
    }

    async fn commit_with_copy(
        &mut self,
        mut batch: NftBatch,
        place: &Place,
        copy: Option<&Arc<Table>>,
    ) -> Result<(), TableError> {
        let place = place.copy();
        if copy.is_none() && self.may_have_copy {
            place.encoder(&mut batch).remove_table();
        }
        self.may_have_copy |= copy.is_some();
        let previous = self.copy.take();
        let next = copy.cloned();
        let encode = move |batch: &mut NftBatch| {
            next.map_or(Ok(()), |next| {
                push(batch, (&place, TableFlags::Owner), previous.as_deref(), &next)
            })
        };
        self.encode_and_commit(batch, encode).await?;
        (self.copy, self.may_have_copy) = (copy.cloned(), copy.is_some());
        Ok(())
    }

    async fn commit(&self, batch: NftBatch) -> Result<(), TableError> {
        self.encode_and_commit(batch, |_batch| Ok(())).await
    }

    /// Completes a batch on the thread that sends it: the sets of a large network take longer than heartbeats can wait
    async fn encode_and_commit(
        &self,
        mut batch: NftBatch,
        encode: impl FnOnce(&mut NftBatch) -> Result<(), TableError> + Send + 'static,
    ) -> Result<(), TableError> {
        let socket = Arc::clone(&self.socket);
        let commit = move || {
            encode(&mut batch)?;
            Ok(socket.run(&batch)?)
        };
        // Only the end of the runtime cancels the call.
        tokio::task::spawn_blocking(commit)
            .await
            .unwrap_or_else(|_cancelled| Err(RequestError::TimedOut.into()))
    }
}

fn push(
    batch: &mut NftBatch,
    (place, flags): (&Place, TableFlags),
    previous: Option<&Table>,
    table: &Table,
) -> Result<(), TableError> {
    let mut encoder = place.encoder(batch);
    match previous.filter(|previous| previous.has_objects_of(table)) {
        Some(previous) => encoder.change(&Change::between(previous, table)),
        None => {
            encoder.renew_table(flags);
            encoder.fill(table)
        }
    }
}
