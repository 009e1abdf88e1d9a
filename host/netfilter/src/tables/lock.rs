//! Writes the tables that `nft flush ruleset` must not remove.
//!
//! | Linux | the table | its copy |
//! |---|---|---|
//! | from 6.9 | is locked, and outlasts weaved | is in force while the table is replaced |
//! | from 5.13 | outlasts weaved | is locked, and so ends with weaved |
//! | older | outlasts weaved | – |

use std::io;
use std::sync::Arc;

use link::{NftBatch, NftOwner};

use super::content::Table;
use super::netlink::{self, OWNER, PERSIST};
use super::place::Place;

/// The socket that writes one table and its copy, and holds their locks
#[derive(Debug)]
pub(super) struct Lock {
    owner: Arc<NftOwner>,
    /// The flags for a lock that the kernel knows
    flags: i32,
    /// Content of the copy; none without one, and after a transaction with an unknown result
    copy: Option<Arc<Table>>,
    may_have_copy: bool,
}

impl Lock {
    pub(super) async fn open(place: &Place) -> io::Result<Self> {
        Self::with_first_of(&[OWNER | PERSIST, OWNER], place).await
    }

    /// Returns a lock with the first flags that the kernel knows
    pub(super) async fn with_first_of(flags: &[i32], place: &Place) -> io::Result<Self> {
        let mut lock = Self {
            owner: Arc::new(NftOwner::open()?),
            flags: 0,
            copy: None,
            may_have_copy: false,
        };
        let probe = place.copy();
        for &flags in flags {
            let mut batch = probe.batch();
            netlink::renew(&mut batch, &probe.name, flags);
            netlink::remove(&mut batch, &probe.name);
            match lock.commit(batch).await {
                Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EINVAL)) => {
                    continue;
                }
                probed => probed?,
            }
            lock.flags = flags;
            break;
        }
        Ok(lock)
    }

    /// Returns true if no other program can change the table itself
    pub(super) const fn holds_table(&self) -> bool {
        self.flags & PERSIST != 0
    }

    /// Writes the difference from the previous content; returns the number of transactions
    pub(super) async fn change(
        &mut self,
        place: &Place,
        previous: &Table,
        table: &Arc<Table>,
    ) -> io::Result<usize> {
        let prepared = previous.prepared_for(table).map(Arc::new);
        let mut previous = previous;
        for next in prepared.iter().chain([table]) {
            let mut batch = place.batch();
            push(&mut batch, (place, self.own_flags()), Some(previous), next)?;
            self.commit_with_copy(batch, place, self.keeps_copy(table).then_some(next))
                .await?;
            previous = next;
        }
        Ok(prepared.iter().len() + 1)
    }

    /// Writes the whole table
    ///
    /// A packet can pass the new chains before a transaction and the old ones after it. The copy judges that one.
    pub(super) async fn replace(&mut self, place: &Place, table: &Arc<Table>) -> io::Result<()> {
        let copy = (self.flags != 0 && !table.only_reports).then_some(table);
        self.commit_with_copy(place.batch(), place, copy).await?;
        let mut batch = place.batch();
        push(&mut batch, (place, self.own_flags()), None, table)?;
        self.commit(batch).await?;
        self.commit_with_copy(place.batch(), place, self.keeps_copy(table).then_some(table))
            .await
    }

    /// Removes the table and its copy
    pub(super) async fn remove(&mut self, place: &Place) -> io::Result<()> {
        let mut batch = place.batch();
        netlink::remove(&mut batch, &place.name);
        self.commit_with_copy(batch, place, None).await
    }

    const fn own_flags(&self) -> i32 {
        if self.holds_table() { self.flags } else { 0 }
    }

    fn keeps_copy(&self, table: &Table) -> bool {
        self.flags == OWNER && !table.only_reports
    }

    async fn commit_with_copy(
        &mut self,
        mut batch: NftBatch,
        place: &Place,
        copy: Option<&Arc<Table>>,
    ) -> io::Result<()> {
        let place = place.copy();
        match (copy, self.copy.take()) {
            (Some(copy), previous) => push(&mut batch, (&place, OWNER), previous.as_deref(), copy)?,
            (None, _) if self.may_have_copy => netlink::remove(&mut batch, &place.name),
            (None, _) => {}
        }
        self.may_have_copy |= copy.is_some();
        self.commit(batch).await?;
        (self.copy, self.may_have_copy) = (copy.cloned(), copy.is_some());
        Ok(())
    }

    async fn commit(&self, batch: NftBatch) -> io::Result<()> {
        let owner = Arc::clone(&self.owner);
        tokio::task::spawn_blocking(move || owner.commit(&batch)).await?
    }
}

fn push(
    batch: &mut NftBatch,
    (place, flags): (&Place, i32),
    previous: Option<&Table>,
    table: &Table,
) -> io::Result<()> {
    let previous = previous.filter(|previous| previous.has_objects_of(table));
    let changes = previous.map(|previous| place.changes(previous, table));
    let commands = changes.unwrap_or_else(|| {
        netlink::renew(batch, &place.name, flags);
        place.filling(table)
    });
    netlink::push(batch, &commands)
}
