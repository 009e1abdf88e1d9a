//! The names of weaved's tables, and the commands that change them.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use link::{NftBatch, NftTable};
use model::IfName;
use nftables::schema::{self, FlushObject, NfCmd, NfListObject, SetFlag};
use nftables::types::{NfChainPolicy, NfFamily};
use serde_json::json;

use super::content::{Chain, Set, SetKind, Table};
use super::rule::{self, Expression, Rule};

/// Purpose of a table; each is separate, since a kernel may lack its modules
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Policy,
    Ports,
    Filter,
    Masquerade,
    NoNat,
    NoTrack,
    Ipv6,
    Trace,
}

impl Purpose {
    pub(super) const ALL: [Self; 8] = [
        Self::Policy,
        Self::Ports,
        Self::Filter,
        Self::Masquerade,
        Self::NoNat,
        Self::NoTrack,
        Self::Ipv6,
        Self::Trace,
    ];

    /// Tables without which containers are open
    pub(super) const URGENT: [Self; 2] = [Self::Policy, Self::Ports];

    /// Returns the name of the table
    pub(crate) fn table(self, device: &IfName) -> String {
        let suffix = match self {
            Self::Filter | Self::Masquerade => "",
            Self::Policy => "-policy",
            Self::Ports => "-ports",
            Self::NoNat => "-nonat",
            Self::NoTrack => "-notrack",
            Self::Ipv6 => "-ipv6",
            Self::Trace => "-trace",
        };
        format!("{device}{suffix}")
    }

    pub(super) fn place(self, device: &IfName) -> Place {
        Place {
            family: match self {
                Self::Masquerade | Self::Policy => NfFamily::IP,
                Self::Ports => NfFamily::Bridge,
                // Each chain costs time for all packets of its family.
                Self::Ipv6 => NfFamily::IP6,
                Self::Filter | Self::NoNat | Self::NoTrack | Self::Trace => NfFamily::INet,
            },
            name: self.table(device),
            is_locked: Self::URGENT.contains(&self),
        }
    }
}

/// Family and name of a table
#[derive(Debug)]
pub(super) struct Place {
    family: NfFamily,
    pub(super) name: String,
    /// Other programs should be unable to change or flush it
    pub(super) is_locked: bool,
}

impl Place {
    /// Returns the place of a table that exists only inside a transaction
    pub(super) fn probe() -> Self {
        Self {
            family: NfFamily::INet,
            name: "weave-probe".to_owned(),
            is_locked: false,
        }
    }

    /// Returns the place of the copy of a locked table
    pub(super) fn copy(&self) -> Self {
        Self {
            family: self.family,
            name: format!("{}-copy", self.name),
            is_locked: true,
        }
    }

    pub(super) fn open(&self) -> io::Result<NftTable<'_>> {
        NftTable::open(self.protocol(), &self.name)
    }

    pub(super) fn batch(&self) -> NftBatch {
        NftBatch::new(self.protocol())
    }

    fn protocol(&self) -> u8 {
        let family = if self.family == NfFamily::IP {
            libc::NFPROTO_IPV4
        } else if self.family == NfFamily::IP6 {
            libc::NFPROTO_IPV6
        } else if self.family == NfFamily::Bridge {
            libc::NFPROTO_BRIDGE
        } else {
            libc::NFPROTO_INET
        };
        family as u8
    }

    /// Returns the fingerprint of the kernel's table, which should have this content; none if it does not exist
    pub(super) fn fingerprint(&self, table: Option<&Table>) -> io::Result<Option<u64>> {
        let chains = table.iter().flat_map(|table| &table.chains);
        let chains = chains.filter_map(|(name, chain)| chain.base.map(|_base| name.as_str()));
        let sets = table.iter().flat_map(|table| &table.sets);
        let sets = sets.filter(|(_name, set)| !matches!(set.kind, SetKind::Recent { .. }));
        let sets: Vec<&str> = sets.map(|(name, _set)| name.as_str()).collect();
        self.open()?.fingerprint(&chains.collect::<Vec<_>>(), &sets)
    }

    /// Returns the commands that remove the table, if it exists
    pub(super) fn removal(&self) -> Vec<NfCmd<'_>> {
        vec![NfCmd::Add(self.table()), NfCmd::Delete(self.table())]
    }

    /// Returns the commands that replace the table, if it exists
    pub(super) fn replacement<'a>(&'a self, new: &'a Table) -> Vec<NfCmd<'a>> {
        let mut commands = self.removal();
        commands.push(NfCmd::Add(self.table()));
        commands.extend(self.filling(new));
        commands
    }

    /// Returns the commands that fill the empty table
    pub(super) fn filling<'a>(&'a self, new: &'a Table) -> Vec<NfCmd<'a>> {
        let counters = new.counters.iter().map(|counter| {
            NfListObject::Counter(schema::Counter {
                family: self.family,
                table: self.name.as_str().into(),
                name: counter.name.into(),
                ..Default::default()
            })
        });
        let quotas = new.quotas.iter().map(|(name, bytes)| {
            NfListObject::Quota(schema::Quota {
                family: self.family,
                table: self.name.as_str().into(),
                name: (*name).into(),
                bytes: Some(*bytes),
                inv: Some(true),
                ..Default::default()
            })
        });
        let mut commands: Vec<_> = counters.chain(quotas).map(NfCmd::Add).collect();
        commands.extend(self.additions(&Table::default(), new));
        commands
    }

    /// Returns the commands that touch only the sets and chains that differ
    pub(super) fn changes<'a>(&'a self, old: &'a Table, new: &'a Table) -> Vec<NfCmd<'a>> {
        let mut commands = self.additions(old, new);
        // Last, because the kernel refuses to remove what a rule or an element refers to.
        let gone = || {
            old.chains
                .iter()
                .filter(|(name, _)| !new.chains.contains_key(*name))
        };
        commands
            .extend(gone().map(|(name, chain)| NfCmd::Flush(FlushObject::Chain(self.chain(name, chain)))));
        commands
            .extend(gone().map(|(name, chain)| NfCmd::Delete(NfListObject::Chain(self.chain(name, chain)))));
        let sets = old.sets.iter().filter(|(name, _)| !new.sets.contains_key(*name));
        commands.extend(sets.map(|(name, set)| NfCmd::Delete(NfListObject::Set(self.set(name, set)))));
        commands
    }

    /// Returns the commands after which the sets and chains of `new` have their content
    ///
    /// The type of a set and the hook of a chain follow from its name, so they are not compared.
    fn additions<'a>(&'a self, old: &Table, new: &'a Table) -> Vec<NfCmd<'a>> {
        let (mut declarations, mut contents) = (Vec::new(), Vec::new());
        for (name, set) in &new.sets {
            match old.sets.get(name) {
                Some(old) if old == set => {}
                // nft 0.9.8 refuses an interval that overlaps one which the same transaction deletes.
                Some(_) if set.kind == SetKind::Intervals => {
                    contents.push(NfCmd::Flush(FlushObject::Set(self.set(name, set))));
                    contents.extend(self.elements(name, &set.elements, &[]).map(NfCmd::Add));
                }
                Some(old) => {
                    contents.extend(self.members(name, old, set).map(NfCmd::Delete));
                    contents.extend(self.members(name, set, old).map(NfCmd::Add));
                    contents.extend(
                        self.elements(name, &old.elements, &set.elements)
                            .map(NfCmd::Delete),
                    );
                    contents.extend(self.elements(name, &set.elements, &old.elements).map(NfCmd::Add));
                }
                None => {
                    declarations.push(NfCmd::Add(self.set_or_map(name, set)));
                    contents.extend(
                        self.members(name, set, &Set::shared(&Arc::default()))
                            .map(NfCmd::Add),
                    );
                    contents.extend(self.elements(name, &set.elements, &[]).map(NfCmd::Add));
                }
            }
        }
        for (name, chain) in &new.chains {
            declarations.push(match old.chains.get(name) {
                Some(old) if old == chain => continue,
                Some(_) => NfCmd::Flush(FlushObject::Chain(self.chain(name, chain))),
                None => NfCmd::Add(NfListObject::Chain(self.chain(name, chain))),
            });
            contents.extend(chain.rules.iter().map(|rule| NfCmd::Add(self.rule(name, rule))));
        }
        declarations.extend(contents);
        declarations
    }

    fn table(&self) -> NfListObject<'_> {
        NfListObject::Table(schema::Table {
            family: self.family,
            name: self.name.as_str().into(),
            handle: None,
        })
    }

    fn chain<'a>(&'a self, name: &'a str, chain: &Chain) -> schema::Chain<'a> {
        schema::Chain {
            family: self.family,
            table: self.name.as_str().into(),
            name: name.into(),
            _type: chain.base.map(|(kind, _, _)| kind),
            hook: chain.base.map(|(_, hook, _)| hook),
            prio: chain.base.map(|(_, _, priority)| priority),
            policy: chain.base.map(|_| NfChainPolicy::Accept),
            ..Default::default()
        }
    }

    fn rule<'a>(&'a self, chain: &'a str, rule: &Rule) -> NfListObject<'a> {
        NfListObject::Rule(schema::Rule {
            family: self.family,
            table: self.name.as_str().into(),
            chain: chain.into(),
            expr: rule.clone().into(),
            ..Default::default()
        })
    }

    fn set<'a>(&'a self, name: &'a str, set: &Set) -> Box<schema::Set<'a>> {
        let (flag, size, timeout) = match set.kind {
            SetKind::Values | SetKind::Verdicts => (None, None, None),
            SetKind::Intervals => (Some(SetFlag::Interval), None, None),
            // nft 1.0.6 refuses the flag `dynamic` in JSON. With a timeout, rules can update the set without it.
            SetKind::Recent { size, seconds } => (Some(SetFlag::Timeout), Some(size), Some(seconds)),
        };
        Box::new(schema::Set {
            family: self.family,
            table: self.name.as_str().into(),
            name: name.into(),
            set_type: set.key.clone(),
            flags: flag.map(|flag| [flag].into()),
            size,
            timeout,
            ..Default::default()
        })
    }

    fn set_or_map<'a>(&'a self, name: &'a str, set: &Set) -> NfListObject<'a> {
        if set.kind != SetKind::Verdicts {
            return NfListObject::Set(self.set(name, set));
        }
        NfListObject::Map(Box::new(schema::Map {
            family: self.family,
            table: self.name.as_str().into(),
            name: name.into(),
            set_type: set.key.clone(),
            ..Default::default()
        }))
    }

    /// Returns the elements of a set that are not among `except`, if there are any
    fn elements<'a>(
        &'a self,
        set: &'a str,
        elements: &[Expression],
        except: &[Expression],
    ) -> Option<NfListObject<'a>> {
        // Expressions have neither an order nor a hash.
        let except: HashSet<_> = except.iter().map(|element| json!(element)).collect();
        let elements = elements
            .iter()
            .filter(|element| !except.contains(&json!(element)));
        self.list(set, elements.cloned().collect())
    }

    /// Returns the shared addresses of a set that another one lacks, if there are any
    fn members<'a>(&'a self, name: &'a str, set: &Set, except: &Set) -> Option<NfListObject<'a>> {
        let members = set.members.as_ref()?.difference(except.members.as_ref()?);
        self.list(name, members.map(rule::text).collect())
    }

    fn list<'a>(&'a self, set: &'a str, elements: Vec<Expression>) -> Option<NfListObject<'a>> {
        (!elements.is_empty()).then(|| {
            NfListObject::Element(schema::Element {
                family: self.family,
                table: self.name.as_str().into(),
                name: set.into(),
                elem: elements.into(),
            })
        })
    }
}
