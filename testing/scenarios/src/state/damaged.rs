//! A damaged state is refused with a message, also where redb panics and the program cannot unwind.

use std::fs;

use anyhow::{Result, ensure};
use lab::topology::Lab;
use lab::weave::Launch;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "state-damaged",
    "a launch with invalid pages in the state names the file, and leaves it unchanged",
    act,
);

const PAGE: usize = 4096;

fn act(lab: &mut Lab) -> Result<()> {
    let [host, _other] = lab.hosts_on_segment(["host1", "host2"])?;
    host.launch(&Launch::plain())?;
    host.stop()?;
    let path = host.state_dir().join("weaved.redb");
    let mut bytes = fs::read(&path)?;
    // Each page after the header starts with its type.
    for page in bytes.chunks_mut(PAGE).skip(1) {
        page[0] = 0xff;
    }
    fs::write(&path, &bytes)?;
    let message = host.try_launch(&Launch::plain())?.refused()?;
    let expected = "weaved.redb cannot be used; move it away to start afresh: its pages are invalid";
    ensure!(message.contains(expected), "{message}");
    ensure!(fs::read(&path)? == bytes, "the file was changed");
    Ok(())
}
