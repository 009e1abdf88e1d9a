//! Numbers with bounds.

/// Returns a parser for numbers from `least` to `most`
pub(crate) fn from_to(least: u16, most: u16) -> impl Fn(&str) -> Result<u16, String> + Clone + Send + Sync {
    move |text| match text.parse() {
        Ok(number) if (least..=most).contains(&number) => Ok(number),
        Ok(_) | Err(_) => Err(format!("expected a number from {least} to {most}")),
    }
}
