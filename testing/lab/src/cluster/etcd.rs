//! The database of a cluster, and its backup.

use anyhow::Result;
use nix::sys::signal::Signal;

use super::{Cluster, PATIENCE};

const OPTIONS: &str = "--data-dir=/run/etcd --unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 \
    --advertise-client-urls=http://127.0.0.1:2379";

impl Cluster {
    /// Saves a snapshot of the database
    pub fn save_etcd(&self) -> Result<()> {
        self.sh("etcdctl snapshot save etcd.snapshot").map(drop)
    }

    /// Returns to that snapshot, also with the revision; of the other programs, only the API server starts again
    pub fn restore_etcd(&mut self) -> Result<()> {
        self.kill_api_server()?;
        self.others.remove(0).end(Signal::SIGKILL, PATIENCE)?;
        self.sh("rm -r /run/etcd; etcdctl snapshot restore etcd.snapshot --data-dir /run/etcd")?;
        self.start_etcd()?;
        self.start_api_server()
    }

    /// Starts it as the first of the other services
    pub(super) fn start_etcd(&mut self) -> Result<()> {
        self.others.insert(0, self.serve("etcd", OPTIONS)?);
        Ok(())
    }
}
