//! A record of the calls of a node's network plugins.

use anyhow::Result;

use crate::topology::Host;

/// Last plugin of the list; a runtime stops at the first one that fails
const LAST: &str = "/opt/cni/bin/bandwidth";

/// Puts a script that notes each command in the place of the plugin `$last`
const RECORD: &str = r#"mkdir -p /run/recorded; cp -f "$last" /run/recorded/plugin; : >/run/recorded/calls
printf '%s\n' '#!/bin/sh' 'echo "$CNI_COMMAND" >>/run/recorded/calls' 'exec /run/recorded/plugin' >/run/recorded/script
chmod +x /run/recorded/script
mount --bind /run/recorded/script "$last""#;

/// The calls that have passed all other plugins of a node; recorded until the drop
#[derive(Debug)]
pub struct PluginCalls<'a>(&'a Host);

impl<'a> PluginCalls<'a> {
    /// Starts the record. No pod of the network may start meanwhile: its image has no shell for the script.
    pub fn record(node: &'a Host) -> Result<Self> {
        node.sh(&format!("last={LAST}\n{RECORD}"))?;
        Ok(Self(node))
    }

    /// Returns true if a call had this command, such as `STATUS`
    pub fn include(&self, command: &str) -> Result<bool> {
        let calls = self.0.sh("cat /run/recorded/calls")?;
        Ok(calls.lines().any(|call| call == command))
    }
}

impl Drop for PluginCalls<'_> {
    fn drop(&mut self) {
        let _best_effort = self.0.sh(&format!("umount --lazy {LAST}"));
    }
}
