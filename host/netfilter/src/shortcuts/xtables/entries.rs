//! Translates a table of iptables-legacy, which is one array of entries, into chains of steps.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use libc::IFNAMSIZ;

use super::extensions::{Extension, equals};
use crate::filter::Family;
use crate::filter::legacy::split_entries;
use crate::shortcuts::bits::Bits;
use crate::shortcuts::obstacle::Cause;
use crate::shortcuts::packet::Packet;
use crate::shortcuts::rule::{Field, Set, Step, Verdict};
use crate::shortcuts::walk::{Rules, TableSource};

/// The names of the base chains, by their hooks
pub(super) const BASE_CHAINS: [&str; 5] = ["PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"];

// linux/netfilter/x_tables.h; any verdict from 0 is the offset of an entry
const DROP: i32 = -libc::NF_DROP - 1;
const QUEUE: i32 = -libc::NF_QUEUE - 1;
const RETURN: i32 = -libc::NF_REPEAT - 1;
/// Size of `xt_entry_match` and `xt_entry_target`
const EXTENSION_HEADER_BYTES: usize = 32;
const INVERTS_INPUT: u8 = 0x01;
const INVERTS_OUTPUT: u8 = 0x02;
const INVERTS_PROTOCOL: u8 = 0x40;

/// Offsets and flags of `ipt_entry` or `ip6t_entry`, which begin with the addresses and their masks
struct Format {
    devices_at: usize,
    protocol_at: usize,
    flags_at: usize,
    target_offset_at: usize,
    matches_at: usize,
    goto_flag: u8,
    fragment_flag: u8,
}

const IPV4: Format = Format {
    devices_at: 16,
    protocol_at: 80,
    flags_at: 82,
    target_offset_at: 88,
    matches_at: 112,
    goto_flag: 2,
    fragment_flag: 1,
};
const IPV6: Format = Format {
    devices_at: 64,
    protocol_at: 128,
    flags_at: 131,
    target_offset_at: 140,
    matches_at: 168,
    goto_flag: 4,
    fragment_flag: 0,
};

#[derive(Debug)]
pub(super) struct LegacyChains {
    title: String,
    chains: BTreeMap<String, Rules>,
}

impl LegacyChains {
    /// `hooks` has the number of each hook, and the offset of its chain
    pub(super) fn parse(title: &str, family: Family, hooks: &[(usize, usize)], bytes: &[u8]) -> Option<Self> {
        let mut names =
            BTreeMap::from_iter(hooks.iter().map(|&(hook, at)| (at, BASE_CHAINS[hook].to_owned())));
        let mut entries = Vec::new();
        let mut offset = 0;
        for bytes in split_entries(family, bytes)? {
            let entry = Entry::parse(family, bytes)?;
            // Such an entry names the chain that follows it.
            if entry.target.name == "ERROR" {
                names.insert(offset + bytes.len(), text(entry.target.options).into_owned());
            } else {
                entries.push((offset, entry));
            }
            offset += bytes.len();
        }
        let mut chains = BTreeMap::<String, Rules>::new();
        for (offset, entry) in &entries {
            let (_start, name) = names.range(..=offset).next_back()?;
            let steps = [entry.conditions()?, entry.action(&names)].concat();
            Arc::make_mut(chains.entry(name.clone()).or_default()).push(steps);
        }
        Some(Self {
            title: title.to_owned(),
            chains,
        })
    }
}

impl TableSource for LegacyChains {
    fn title(&self) -> String {
        self.title.clone()
    }

    fn rules(&mut self, chain: &str, _packet: &Packet) -> Option<Rules> {
        self.chains.get(chain).cloned()
    }

    fn set(&mut self, _name: &str, _key: &[Bits]) -> Option<Arc<Set>> {
        None
    }
}

struct Entry<'a> {
    format: &'static Format,
    /// All bytes before the matches
    header: &'a [u8],
    matches: Vec<Extension<'a>>,
    target: Extension<'a>,
}

impl<'a> Entry<'a> {
    fn parse(family: Family, bytes: &'a [u8]) -> Option<Self> {
        let format = match family {
            Family::V4 => &IPV4,
            Family::V6 => &IPV6,
        };
        let target_at = u16::from_ne_bytes(*bytes.get(format.target_offset_at..)?.first_chunk()?);
        let (conditions, mut target) = bytes.split_at_checked(target_at.into())?;
        let (header, mut rest) = conditions.split_at_checked(format.matches_at)?;
        let mut matches = Vec::new();
        while !rest.is_empty() {
            matches.push(take_extension(&mut rest)?);
        }
        Some(Self {
            format,
            header,
            matches,
            target: take_extension(&mut target)?,
        })
    }

    fn conditions(&self) -> Option<Vec<Step>> {
        let format = self.format;
        let &[flags, inversions] = self.header[format.flags_at..].first_chunk()?;
        let (addresses, devices) = self.header.split_at(format.devices_at);
        let [input, output, input_mask, output_mask] = devices.as_chunks::<IFNAMSIZ>().0.first_chunk()?;
        let protocol = u16::from_ne_bytes(*self.header[format.protocol_at..].first_chunk()?);

        let mut steps = has_name(
            Field::InputName,
            input,
            input_mask,
            inversions & INVERTS_INPUT != 0,
        );
        steps.extend(has_name(
            Field::OutputName,
            output,
            output_mask,
            inversions & INVERTS_OUTPUT != 0,
        ));
        if protocol != 0 {
            steps.extend(equals(
                Field::Protocol,
                &[u8::MAX],
                &[protocol as u8],
                inversions & INVERTS_PROTOCOL != 0,
            ));
        }
        let has_other_tests = addresses.iter().any(|byte| *byte != 0)
            || flags & format.fragment_flag != 0
            || inversions & !(INVERTS_INPUT | INVERTS_OUTPUT | INVERTS_PROTOCOL) != 0;
        steps.extend(has_other_tests.then_some(Step::Condition(None)));
        steps.extend(self.matches.iter().flat_map(Extension::match_steps));
        Some(steps)
    }

    /// `chains` has the name of each chain by its offset
    fn action(&self, chains: &BTreeMap<usize, String>) -> Vec<Step> {
        let is_goto = self.header[self.format.flags_at] & self.format.goto_flag != 0;
        let verdict = match self.verdict() {
            None => return self.target.target_steps(),
            Some(QUEUE) => return Step::obstacle(Cause::Queue),
            Some(RETURN) => Verdict::Return,
            Some(DROP) => Verdict::Drop,
            Some(..0) => Verdict::Accept,
            Some(offset) => match chains.get(&(offset as usize)) {
                Some(chain) if is_goto => Verdict::Goto(chain.clone()),
                Some(chain) => Verdict::Jump(chain.clone()),
                // A rule without a target leads to the next entry.
                None => Verdict::Continue,
            },
        };
        vec![Step::Verdict(verdict)]
    }

    /// Returns the verdict of the standard target, which has no name
    fn verdict(&self) -> Option<i32> {
        self.target
            .word(0)
            .filter(|_| self.target.name.is_empty())
            .map(u32::cast_signed)
    }
}

fn has_name(field: Field, name: &[u8], mask: &[u8], is_inverted: bool) -> Vec<Step> {
    // The `+` of a pattern is stored, outside the mask.
    let name = Vec::from_iter(name.iter().zip(mask).map(|(byte, mask)| byte & mask));
    equals(field, mask, &name, is_inverted)
}

fn take_extension<'a>(bytes: &mut &'a [u8]) -> Option<Extension<'a>> {
    let length = u16::from_ne_bytes(*bytes.first_chunk()?);
    let extension = bytes.split_off(..usize::from(length))?;
    let ([_, _, name @ .., revision], options) = extension.split_first_chunk::<EXTENSION_HEADER_BYTES>()?;
    Some(Extension {
        name: text(name),
        revision: (*revision).into(),
        options,
    })
}

fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes.split(|byte| *byte == 0).next().unwrap_or_default())
}
