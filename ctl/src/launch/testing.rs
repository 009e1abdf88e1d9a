//! Helpers for tests of launches.

use std::path::Path;

use anyhow::Result;
use options::{ConfFile, Layer, Source};

use super::args::LaunchArgs;
use super::record::Record;
use super::settings::{Settings, Sources};

/// Returns the settings of a launch with these arguments on a new host
pub(super) fn settings(args: &[&str]) -> Result<Settings> {
    later_settings(args, "", None, false)
}

/// Returns the settings of a launch or, if it `repeats`, of a restart, after one that wrote the file `last`
pub(super) fn later_settings(
    args: &[&str],
    file: &str,
    last: Option<&str>,
    repeats: bool,
) -> Result<Settings> {
    let file = ConfFile::parse(Path::new("/c"), file.as_bytes());
    let last = last
        .map(|text| Record::parse(text, file.settings()))
        .transpose()?;
    Settings::new(Sources {
        given: &Layer::from_args::<LaunchArgs>(args, &Source::Flag)?,
        socket: Path::new(api::DEFAULT_SOCKET),
        file: &file,
        last: last.as_ref(),
        repeats,
    })
}
