//! The configuration file of this host.

use std::fs::File;
use std::path::Path;
use std::sync::LazyLock;

use options::{CONF_VARIABLE, ConfFile};

static FILE: LazyLock<ConfFile> =
    LazyLock::new(|| ConfFile::load(std::env::var_os(CONF_VARIABLE), |path| File::open(path)));

/// Returns the file; only commands about settings report its problems
pub(crate) fn file() -> &'static ConfFile {
    &FILE
}

/// Returns the socket of a weaved without `--socket`
pub(crate) fn socket() -> &'static Path {
    Path::new(file().settings().text("socket").unwrap_or(api::DEFAULT_SOCKET))
}
