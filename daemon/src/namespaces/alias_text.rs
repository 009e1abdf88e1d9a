//! JSON that has to fit into the alias of a device.

use link::Links;
use serde::Serialize;

/// Returns the JSON of a value, after as few of these cuts as make it fit
pub(crate) fn fitting<T: Serialize>(mut value: T, cuts: &[fn(&mut T)]) -> Option<String> {
    let mut cuts = cuts.iter();
    loop {
        let text = serde_json::to_string(&value).ok()?;
        if text.len() <= Links::MAX_ALIAS {
            return Some(text);
        }
        let cut = cuts.next()?;
        cut(&mut value);
    }
}
