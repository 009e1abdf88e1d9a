//! Text tables in markdown format.

use std::fmt;

use crate::series::Series;

/// Label of a row, and its value in a round
pub(crate) type Line<T> = (&'static str, fn(&T) -> f64);

/// The results of one run, with their labels
pub(crate) type Figures = Vec<(&'static str, f64)>;

/// A table; all rows have as many cells as the header
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table with a header
    pub fn new<'a>(head: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            rows: vec![head.into_iter().map(str::to_owned).collect()],
        }
    }

    /// Creates a table with a row for each quantity of these rounds; none without rounds
    pub(crate) fn of_rounds<T>(title: &str, rounds: &[T], lines: &[Line<T>]) -> Option<Self> {
        let mut table = Self::new([
            title,
            &format!("median (lowest–highest), rounds: {}", rounds.len()),
        ]);
        for (label, value) in lines {
            let series: Series = rounds.iter().map(value).collect();
            table.row([(*label).to_owned(), series.to_string()]);
        }
        (!rounds.is_empty()).then_some(table)
    }

    /// Creates a table with a column for each run, and one for the last run relative to the first
    pub(crate) fn of_sizes(title: &str, runs: &[(usize, Figures)]) -> Self {
        let sizes = Vec::from_iter(runs.iter().map(|(size, _figures)| size.to_string()));
        let mut table = Self::new(
            [title]
                .into_iter()
                .chain(sizes.iter().map(String::as_str))
                .chain(["ratio"]),
        );
        for (line, (label, first)) in runs
            .first()
            .into_iter()
            .flat_map(|(_size, figures)| figures)
            .enumerate()
        {
            let values = runs.iter().map(|(_size, figures)| figures[line].1);
            let ratio = values
                .clone()
                .next_back()
                .filter(|_last| *first > 0.0)
                .map(|last| last / first);
            let cells = values
                .map(Some)
                .chain([ratio])
                .map(|value| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.2}")));
            table.row([(*label).to_owned()].into_iter().chain(cells));
        }
        table
    }

    /// Adds a row
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Returns the header with the first row of each of these labels; none if it has no such row
    pub(crate) fn excerpt(&self, labels: &[&str]) -> Option<Self> {
        let (header, body) = self.rows.split_first()?;
        let find = |label: &&str| {
            body.iter()
                .find(|row| row.first().is_some_and(|cell| cell == label))
        };
        let rows = Vec::from_iter(
            [header]
                .into_iter()
                .chain(labels.iter().filter_map(find))
                .cloned(),
        );
        (rows.len() > 1).then_some(Self { rows })
    }

    fn widths(&self) -> Vec<usize> {
        let columns = self.rows.first().map_or(0, Vec::len);
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        (0..columns).map(width).collect()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths = self.widths();
        for (index, row) in self.rows.iter().enumerate() {
            for (cell, width) in row.iter().zip(&widths) {
                write!(f, "| {cell:<width$} ")?;
            }
            writeln!(f, "|")?;
            if index == 0 {
                for width in &widths {
                    write!(f, "|{}", "-".repeat(width + 2))?;
                }
                writeln!(f, "|")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_has_width_of_widest_cell() {
        let mut table = Table::new(["a", "bc"]);
        table.row(["def–".to_owned(), "g".to_owned()]);
        assert_eq!(table.to_string(), "| a    | bc |\n|------|----|\n| def– | g  |\n");
    }
}
