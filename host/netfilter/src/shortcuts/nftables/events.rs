//! The meaning of the kernel's reports of changes for a survey.

use std::collections::BTreeMap;

use netlink::{Message, Messages};
use netlink_packet_core::NLM_F_APPEND;

use super::objects::{Attributes, ChainHeader, Element, TableName, is_dormant};
use super::uapi::*;
use super::{NftSurvey, ReachedChain, ReachedSet, expressions};
use crate::network_policy::is_set_of_peers;
use crate::shortcuts::Concern;
use crate::shortcuts::bits::Truth;

/// The changes of one transaction, by table and chain
type Transaction<'a> = BTreeMap<(TableName, &'a str), ChainEdit<'a>>;

impl NftSurvey {
    pub(in crate::shortcuts) fn concern(&self, datagram: &[u8]) -> Concern {
        let mut concern = Concern::None;
        let mut transaction = Transaction::new();
        for message in Messages::of(datagram) {
            // An unreadable message may be about anything.
            let of_message = message
                .ok()
                .and_then(|message| self.note(message, &mut transaction));
            concern = concern.max(of_message.unwrap_or(Concern::Survey));
            if concern == Concern::Survey {
                break;
            }
        }
        concern.max(finish(&mut transaction))
    }

    /// Returns the concern of a message, or adds its rule to the transaction
    fn note<'a>(&'a self, message: Message<'_>, transaction: &mut Transaction<'a>) -> Option<Concern> {
        let [_subsystem, kind] = message.kind.to_be_bytes();
        if kind == NFT_MSG_NEWGEN {
            return Some(finish(transaction));
        }
        let (&[family, _, _, _], attributes) = message.payload().split_first_chunk()?;
        let attributes = Attributes(attributes);
        let table = TableName::parse(family, attributes)?;
        if let Some(purpose) = self.purpose(&table) {
            // Rules only allow the peers in such a set, so a new one changes no verdict that a lease repeats.
            let set = attributes.text(NFTA_SET_ELEM_LIST_SET);
            let adds_peers = kind == NFT_MSG_NEWSETELEM && set.is_some_and(|name| is_set_of_peers(&name));
            return Some(if purpose.affects_verdicts() && !adds_peers {
                Concern::Verdicts
            } else {
                Concern::None
            });
        }
        let reached = self.reached.get(&table);
        let chain = |name: &str| reached?.chains.get(name);
        let set = |name: &str| reached?.sets.get(name);
        Some(match kind {
            NFT_MSG_NEWTABLE => survey_if(is_dormant(attributes) != self.dormant.contains(&table)),
            NFT_MSG_DELTABLE | NFT_MSG_DESTROYTABLE => {
                survey_if(reached.is_some() || self.dormant.contains(&table))
            }
            NFT_MSG_NEWCHAIN => {
                survey_if(self.is_changed_by(&table, &ChainHeader::parse(family, attributes)?))
            }
            NFT_MSG_DELCHAIN | NFT_MSG_DESTROYCHAIN => {
                survey_if(chain(&attributes.text(NFTA_CHAIN_NAME)?).is_some())
            }
            NFT_MSG_NEWRULE | NFT_MSG_DELRULE | NFT_MSG_DESTROYRULE => {
                if let Some(chain) = chain(&attributes.text(NFTA_RULE_CHAIN)?) {
                    let edit = transaction
                        .entry((table, &chain.header.name))
                        .or_insert_with(|| ChainEdit::new(chain));
                    match kind {
                        NFT_MSG_NEWRULE => edit.add(attributes, message.flags())?,
                        _ => edit.remove(attributes)?,
                    }
                }
                survey_if(expressions::written_sets(attributes).any(|name| set(&name).is_some()))
            }
            NFT_MSG_DELSET | NFT_MSG_DESTROYSET => survey_if(set(&attributes.text(NFTA_SET_NAME)?).is_some()),
            NFT_MSG_NEWSETELEM | NFT_MSG_DELSETELEM | NFT_MSG_DESTROYSETELEM => {
                let set = set(&attributes.text(NFTA_SET_ELEM_LIST_SET)?);
                let concerns = Element::all_of(attributes).filter_map(|element| Some(set?.concern(element)));
                concerns.max().unwrap_or(Concern::None)
            }
            // These act only through a rule, and keep their type while one refers to them.
            NFT_MSG_NEWSET
            | NFT_MSG_NEWOBJ
            | NFT_MSG_DELOBJ
            | NFT_MSG_DESTROYOBJ
            | NFT_MSG_NEWFLOWTABLE
            | NFT_MSG_DELFLOWTABLE
            | NFT_MSG_DESTROYFLOWTABLE => Concern::None,
            _ => Concern::Survey,
        })
    }

    fn is_changed_by(&self, table: &TableName, header: &ChainHeader) -> bool {
        let mut chains = self
            .reached
            .get(table)
            .into_iter()
            .flat_map(|table| table.chains.values());
        // Only the handle identifies a chain that was renamed.
        match chains.find(|chain| chain.header.handle == header.handle) {
            Some(known) => known.header != *header,
            // The survey may be in use for other ports than it was made for.
            None if header.is_below_ip() && !self.has_chains_below_ip => true,
            None => !self.entering(table, header).is_empty(),
        }
    }
}

impl ReachedSet {
    fn concern(&self, element: Element<'_>) -> Concern {
        let values = element.values();
        if !self.set.has_ranges && self.keys.iter().all(|key| values.contain(key) == Truth::Never) {
            Concern::None
        } else if self.set.elements.is_some() || element.cause().is_some() {
            Concern::Survey
        } else {
            Concern::Verdicts
        }
    }
}

fn finish(transaction: &mut Transaction<'_>) -> Concern {
    survey_if(!std::mem::take(transaction).values().all(ChainEdit::is_neutral))
}

const fn survey_if(is_changed: bool) -> Concern {
    if is_changed {
        Concern::Survey
    } else {
        Concern::None
    }
}

/// The digests of the rules that a chain loses and gains, without those that do nothing to its packets
struct ChainEdit<'a> {
    chain: &'a ReachedChain,
    removed: Vec<u64>,
    added: Vec<u64>,
    /// Handle of the latest new rule of any kind
    last_added: Option<u64>,
    /// All removals came first, and each new rule lies behind the previous one
    is_in_order: bool,
}

impl<'a> ChainEdit<'a> {
    const fn new(chain: &'a ReachedChain) -> Self {
        Self {
            chain,
            removed: Vec::new(),
            added: Vec::new(),
            last_added: None,
            is_in_order: true,
        }
    }

    fn add(&mut self, rule: Attributes<'_>, flags: u16) -> Option<()> {
        if let Some(previous) = self.last_added {
            // The kernel names the predecessor unless the rule is the first or the last, and appends none as the first.
            self.is_in_order &= match rule.handle(NFTA_RULE_POSITION) {
                Some(predecessor) => predecessor == previous,
                None => flags & NLM_F_APPEND != 0,
            };
        }
        self.last_added = Some(rule.handle(NFTA_RULE_HANDLE)?);
        self.added.extend(self.digest_if_acting(rule));
        Some(())
    }

    fn remove(&mut self, rule: Attributes<'_>) -> Option<()> {
        // A report without them would not tell what is gone.
        rule.bytes(NFTA_RULE_EXPRESSIONS)?;
        self.is_in_order &= self.last_added.is_none();
        self.removed.extend(self.digest_if_acting(rule));
        Some(())
    }

    fn digest_if_acting(&self, rule: Attributes<'_>) -> Option<u64> {
        self.chain
            .is_affected_by(&expressions::steps(rule))
            .then(|| expressions::digest(rule))
    }

    /// Returns true if no rule that matters was touched, or if all were replaced by equal ones
    fn is_neutral(&self) -> bool {
        let rules = self.chain.rules.iter().zip(&self.chain.digests);
        let acting = rules.filter_map(|(rule, digest)| self.chain.is_affected_by(rule).then_some(digest));
        self.removed == self.added && (self.added.is_empty() || (self.is_in_order && acting.eq(&self.added)))
    }
}
