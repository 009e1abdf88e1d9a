//! `tcpdump` and `tshark`: captured packets.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use crate::command::{Background, run_here};
use crate::namespace::Namespace;
use crate::wait::{PATIENCE, wait_until};

/// Time without new data after which the capture file is considered complete
const QUIET: Duration = Duration::from_millis(200);

static FILES: AtomicU32 = AtomicU32::new(0);

/// A running capture
#[derive(Debug)]
pub struct Capturing {
    tcpdump: Background,
    file: PathBuf,
}

/// Captures packets of a device that match the filter; returns once the capture is active
pub fn start(namespace: &Namespace, device: &str, filter: &str, directory: &Path) -> Result<Capturing> {
    begin(namespace, device, &[], filter, directory)
}

/// Captures only incoming packets of a device
pub fn start_incoming(
    namespace: &Namespace,
    device: &str,
    filter: &str,
    directory: &Path,
) -> Result<Capturing> {
    begin(namespace, device, &["-Q", "in"], filter, directory)
}

/// Captures on all devices, also on later ones; a small `longest` packet lets the kernel buffer many of them
pub(super) fn start_on_all_devices(
    namespace: &Namespace,
    longest: usize,
    filter: &str,
    directory: &Path,
) -> Result<Capturing> {
    begin(
        namespace,
        "any",
        &["-s", &longest.to_string(), "-B", "4096"],
        filter,
        directory,
    )
}

fn begin(
    namespace: &Namespace,
    device: &str,
    options: &[&str],
    filter: &str,
    directory: &Path,
) -> Result<Capturing> {
    let file = directory.join(format!("capture-{}.pcap", FILES.fetch_add(1, Ordering::Relaxed)));
    let path = file.to_str().context("a path that is no text")?;
    // -Z root: the directory of the file belongs to root. --immediate-mode and -U: no buffering.
    let mut line = vec![
        "tcpdump",
        "-i",
        device,
        "-w",
        path,
        "-U",
        "--immediate-mode",
        "-Z",
        "root",
        "-s",
        "0",
        "-B",
        "16384",
    ];
    line.extend(options);
    line.extend(filter.split_whitespace());
    let tcpdump = namespace.start(&line)?;
    wait_until("tcpdump captures", PATIENCE, || {
        Ok(tcpdump.complained().contains("listening on"))
    })
    .with_context(|| tcpdump.complained())?;
    Ok(Capturing { tcpdump, file })
}

impl Capturing {
    /// Returns the frames written so far
    pub fn frames_so_far(&self) -> Result<Vec<Vec<u8>>> {
        frames(&self.file)
    }

    /// Stops the capture once all packets so far are in the file
    pub fn stop(self) -> Result<Capture> {
        // On exit, tcpdump discards packets that it has not read from the kernel yet.
        let until = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
        let mut last_growth = (0, Instant::now());
        wait_until("tcpdump has written everything", PATIENCE, || {
            let bytes = fs::read(&self.file)?;
            if bytes.len() != last_growth.0 {
                last_growth = (bytes.len(), Instant::now());
            }
            let is_later = parse(&bytes)?.last().is_some_and(|record| record.at > until);
            // On a busy machine the file also rests while tcpdump waits for a CPU or for the disk.
            let state = super::cpu::state_of(i32::try_from(self.tcpdump.pid())?)?;
            Ok(is_later || (last_growth.1.elapsed() > QUIET && !matches!(state, 'R' | 'D')))
        })?;
        let finished = self.tcpdump.stop(Signal::SIGINT)?;
        ensure!(finished.status.success(), "{finished}");
        Ok(Capture { file: self.file })
    }
}

/// Captured packets
#[derive(Debug, Clone)]
pub struct Capture {
    file: PathBuf,
}

impl Capture {
    /// Returns the frames, as on the wire
    pub fn frames(&self) -> Result<Vec<Vec<u8>>> {
        frames(&self.file)
    }

    /// Returns true if one of the frames contains these bytes
    pub fn contains(&self, wanted: &[u8]) -> Result<bool> {
        let found = |frame: &Vec<u8>| frame.windows(wanted.len()).any(|part| part == wanted);
        Ok(self.frames()?.iter().any(found))
    }

    /// Returns the output of `tcpdump`, a line for each frame; UDP payloads are decoded as VXLAN
    pub fn as_vxlan(&self) -> Result<Vec<String>> {
        let path = self.file.to_str().context("a path that is no text")?;
        let text = run_here(&["tcpdump", "-nn", "-T", "vxlan", "-r", path])?.ok()?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Returns the output of `tshark` for these fields, a row for each frame that matches its display filter; UDP to
    /// `vxlan_port` is decoded as VXLAN; its start takes seconds in a guest
    pub fn fields(&self, vxlan_port: u16, filter: &str, names: &[&str]) -> Result<Vec<Vec<String>>> {
        let path = self.file.to_str().context("a path that is no text")?;
        let decode = format!("udp.port=={vxlan_port},vxlan");
        let mut line = vec![
            "tshark",
            "-n",
            "-r",
            path,
            "-d",
            &decode,
            "-T",
            "fields",
            "-E",
            "separator=|",
        ];
        if !filter.is_empty() {
            line.extend(["-Y", filter]);
        }
        line.extend(names.iter().flat_map(|name| ["-e", name]));
        let text = run_here(&line)?.ok()?;
        Ok(text
            .lines()
            .map(|row| row.split('|').map(str::to_owned).collect())
            .collect())
    }
}

/// A frame, and its time since 1970
#[derive(Debug, PartialEq, Eq)]
struct Record {
    at: Duration,
    frame: Vec<u8>,
}

fn frames(file: &Path) -> Result<Vec<Vec<u8>>> {
    let read = || parse(&fs::read(file)?);
    let records = read().with_context(|| format!("cannot read {}", file.display()))?;
    Ok(records.into_iter().map(|record| record.frame).collect())
}

/// Parses a pcap file: a header of 24 bytes, then 16 bytes before each frame, with its time in microseconds and its
/// length
///
/// An incomplete frame at the end is ignored.
fn parse(bytes: &[u8]) -> Result<Vec<Record>> {
    ensure!(
        bytes.starts_with(&[0xd4, 0xc3, 0xb2, 0xa1]),
        "not a little-endian pcap file"
    );
    let mut rest = bytes.get(24..).context("no header")?;
    let mut records = Vec::new();
    while let Some((head, tail)) = rest.split_first_chunk::<16>() {
        let word = |index: usize| {
            let bytes = head.as_chunks().0.get(index).copied();
            u32::from_le_bytes(bytes.unwrap_or_default())
        };
        let Some((frame, next)) = tail.split_at_checked(word(2) as usize) else {
            break;
        };
        records.push(Record {
            at: Duration::from_secs(word(0).into()) + Duration::from_micros(word(1).into()),
            frame: frame.to_vec(),
        });
        rest = next;
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_complete_frames_and_ignores_truncated_one() {
        let mut file = vec![0; 24];
        file[..4].copy_from_slice(&[0xd4, 0xc3, 0xb2, 0xa1]);
        for frame in [&b"abc"[..], b"defg"] {
            file.extend([1, 0, 0, 0, 2, 0, 0, 0]);
            file.extend((frame.len() as u32).to_le_bytes());
            file.extend((frame.len() as u32).to_le_bytes());
            file.extend(frame);
        }
        let record = |frame: &[u8]| Record {
            at: Duration::from_micros(1_000_002),
            frame: frame.to_vec(),
        };
        assert_eq!(parse(&file).unwrap(), [record(b"abc"), record(b"defg")]);
        assert_eq!(parse(&file[..file.len() - 1]).unwrap(), [record(b"abc")]);
        assert!(parse(b"pcapng").is_err());
    }
}
