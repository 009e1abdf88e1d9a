//! Text of `config`.

use std::fmt::{self, Display};

use serde::Serialize;

use super::table::Table;
use crate::exit::clean;

/// An option with the value in force
#[derive(Debug, Serialize)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) source: String,
}

pub(crate) struct SettingsTable<'a>(pub(crate) &'a [Setting]);

impl Display for SettingsTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Values come last, because some are long.
        let mut table = Table::new(["SETTING", "SOURCE", "VALUE"]);
        for setting in self.0 {
            table.row([&setting.name, &setting.source, &setting.value].map(|cell| clean(cell)));
        }
        table.fmt(f)
    }
}
