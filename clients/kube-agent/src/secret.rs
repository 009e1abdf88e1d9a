//! The Secret of the password, as a volume.
//!
//! A variable cannot tell a Secret that lacks its key from no Secret, and does not follow a Secret that comes later.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use zeroize::Zeroizing;

/// Directory in which the pod has the keys of the Secret as files
pub(crate) const DIRECTORY: &str = "/etc/weave-secret";

const KEY: &str = "weave-passwd";

/// Returns the password; none without a Secret
///
/// A pod keeps what it has read, as it keeps a variable: after a failed update, it has to go on with the old password.
pub(crate) fn password(directory: &Path) -> Result<Option<Zeroizing<String>>> {
    let bytes = Zeroizing::new(fs::read(directory.join(KEY)).unwrap_or_default());
    if !bytes.trim_ascii().is_empty() {
        let text = options::password::file_text(&bytes).context("the password in the Secret is no text")?;
        return Ok(Some(Zeroizing::new(text)));
    }
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // kubelet keeps its own entries under such names.
    let mut keys: Vec<String> = names.filter(|name| !name.starts_with("..")).collect();
    if keys.is_empty() {
        return Ok(None);
    }
    keys.sort();
    bail!(
        "the Secret has no password under its key, which is {KEY} unless the chart's password.key names another; \
         its keys are {}; create it with --from-file {KEY}=FILE",
        keys.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_without_its_key_is_an_error_and_no_secret_is_none() {
        let volume = tempfile::tempdir().unwrap();
        let volume = volume.path();
        fs::create_dir(volume.join("..data")).unwrap();
        assert_eq!(password(volume).unwrap(), None);
        for (key, text) in [("password", "Zq7"), (KEY, "\n")] {
            fs::write(volume.join(key), text).unwrap();
            let error = password(volume).unwrap_err().to_string();
            assert!(
                error.contains("keys are password") && !error.contains("Zq7"),
                "{error}"
            );
        }
        fs::write(volume.join(KEY), "Zq7").unwrap();
        assert_eq!(password(volume).unwrap(), Some("Zq7".to_owned().into()));
    }
}
