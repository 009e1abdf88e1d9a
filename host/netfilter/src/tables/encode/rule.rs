//! The statements of a rule as the kernel's expressions, in the form that `nft` gives them, so that it can list them.

use std::net::SocketAddr;

use netlink::netfilter::nftables::{
    self, Bitwise, Cmp, DataAttribute, Expressions, Immediate, Lookup, Meta, MetaKey, Operator, Payload,
    Register, VerdictAttribute,
};
use netlink_packet_core::DefaultNla;

use super::uapi::*;
use crate::tables::TableError;
use crate::tables::place::Family;
use crate::tables::rule::{Constant as _, End, Ip, Source, Statement, Test, Tuple, Verdict};

/// The expressions of one rule
struct Program {
    family: Family,
    expressions: Vec<Expressions>,
    /// Sources that the rule has found equal to these values so far
    known: Vec<(Source, Vec<u8>)>,
}

/// The expression that reads a source
enum Load {
    Meta(MetaKey),
    /// A header, and the offset in it
    Payload(i32, u32),
    Conntrack(i32, Option<Tuple>),
    RouteType(End),
}

/// Returns the expressions of a rule in a table of this family
pub(super) fn expressions(rule: &[Statement], family: Family) -> Result<Vec<Expressions>, TableError> {
    let mut program = Program {
        family,
        expressions: Vec::new(),
        known: Vec::new(),
    };
    for statement in rule {
        program.add(statement)?;
    }
    Ok(program.expressions)
}

/// Returns a verdict as the data of a rule or of a map
pub(super) fn verdict(verdict: &Verdict) -> DataAttribute {
    let (code, chain) = match verdict {
        Verdict::Accept => (nftables::Verdict::Other(libc::NF_ACCEPT as u32), None),
        Verdict::Drop => (nftables::Verdict::Other(libc::NF_DROP as u32), None),
        Verdict::Return => (nftables::Verdict::Return, None),
        Verdict::Jump(chain) => (nftables::Verdict::Jump, Some(chain)),
        Verdict::Goto(chain) => (nftables::Verdict::Goto, Some(chain)),
    };
    let mut attributes = vec![VerdictAttribute::Code(code)];
    attributes.extend(chain.cloned().map(VerdictAttribute::Chain));
    DataAttribute::Verdict(attributes)
}

impl Program {
    fn add(&mut self, statement: &Statement) -> Result<(), TableError> {
        match statement {
            Statement::Test(source, test) => return self.test(*source, test),
            Statement::Lookup {
                sources,
                set,
                is_negated,
            } => {
                self.load(sources)?;
                let flags = if *is_negated { libc::NFT_LOOKUP_F_INV } else { 0 };
                self.look_up(set, Lookup::Flags(flags as u32));
            }
            Statement::VerdictMap(source, map) => {
                self.load(&[*source])?;
                self.look_up(map, Lookup::DestinationRegister(Register::Verdict));
            }
            Statement::Verdict(which) => self.set_register(Register::Verdict, verdict(which)),
            Statement::Count(name) => self.use_object(NFT_OBJECT_COUNTER, name),
            Statement::Quota(name) => self.use_object(NFT_OBJECT_QUOTA, name),
            Statement::Limit { per_second, burst } => {
                let rate = bytes(NFTA_LIMIT_RATE, per_second.to_be_bytes());
                let seconds = bytes(NFTA_LIMIT_UNIT, 1_u64.to_be_bytes());
                self.other("limit", [rate, seconds, number(NFTA_LIMIT_BURST, *burst)]);
            }
            Statement::Log { group, prefix } => {
                let group = bytes(NFTA_LOG_GROUP, group.to_be_bytes());
                let prefix = prefix.map(|prefix| text(NFTA_LOG_PREFIX, prefix));
                self.other("log", [group].into_iter().chain(prefix));
            }
            Statement::Record(source, set) => self.record(&[*source], set)?,
            Statement::Forget(source, set) => self.change_set(&[*source], set, NFT_DYNSET_OP_DELETE)?,
            Statement::RecordPair(sources, set) => self.record(sources, set)?,
            Statement::ForgetPair(sources, set) => self.change_set(sources, set, NFT_DYNSET_OP_DELETE)?,
            Statement::SetDestination(mac) => {
                self.set_register(Register::Reg1, DataAttribute::Value(mac.bytes()));
                self.store_destination();
            }
            Statement::MapDestination(source, map) => {
                self.load(&[*source])?;
                self.look_up(map, Lookup::DestinationRegister(Register::Reg1));
                self.store_destination();
            }
            Statement::TreatAsBroadcast => self.set_meta(
                MetaKey::from(libc::NFT_META_PKTTYPE as u32),
                vec![libc::PACKET_BROADCAST],
            ),
            Statement::RecordAttempt(ip, set) => {
                let [client, server] = [Tuple::Original, Tuple::Reply]
                    .map(|tuple| Source::ConnectionAddress(tuple, End::Source, *ip));
                self.record(
                    &[client, server, Source::ConnectionProtocol, Source::ServerPort],
                    set,
                )?;
            }
            Statement::Masquerade { random_ports } => {
                let flags = random_ports.then(|| number(NFTA_MASQ_FLAGS, NF_NAT_RANGE_PROTO_RANDOM_FULLY));
                self.other("masq", flags);
            }
            Statement::KeepAddress(end, ip) => {
                self.load(&[Source::Address(*end, *ip)])?;
                self.translate(*end, *ip, None);
            }
            Statement::SetSource(source) => {
                self.set_register(Register::Reg1, DataAttribute::Value(source.bytes()));
                self.translate(End::Source, Ip::of(*source), None);
            }
            Statement::Redirect(to) => self.redirect(*to),
            Statement::SetPort(end, port) => self.set_port(*end, *port),
            Statement::Notrack => self.other("notrack", []),
            Statement::Trace => self.set_meta(MetaKey::NftraceBit, vec![1]),
            Statement::SetMark(mark) => self.set_meta(MetaKey::Mark, mark.to_ne_bytes().into()),
            Statement::ChangeMark { of, bits, is_set } => self.change_mark(*of, *bits, *is_set),
            Statement::RecordExchange(peer, ip, map) => self.record_exchange(*peer, *ip, map)?,
            Statement::RestoreSource(ip, map) => {
                self.load(&exchange(End::Destination, *ip))?;
                self.look_up(map, Lookup::DestinationRegister(Register::Reg1));
                self.store_source(*ip);
            }
        }
        Ok(())
    }

    fn change_mark(&mut self, of: Source, bits: u32, is_set: bool) {
        self.load_into(Register::Reg1, of);
        let added = if is_set { bits } else { 0 };
        self.mask_and_flip(&(!bits).to_ne_bytes(), &added.to_ne_bytes());
        if of == Source::ConnectionMark {
            let key = number(NFTA_CT_KEY, libc::NFT_CT_MARK as u32);
            self.other("ct", [key, number(NFTA_CT_SREG, Register::Reg1)]);
        } else {
            let set = vec![Meta::Key(MetaKey::Mark), Meta::SourceRegister(Register::Reg1)];
            self.expressions.push(Expressions::Meta(set));
        }
    }

    fn record_exchange(&mut self, peer: End, ip: Ip, map: &str) -> Result<(), TableError> {
        self.load(&exchange(peer, ip))?;
        // The key fills the first two registers at most.
        self.load_into(Register::Reg3, Source::Address(peer.opposite(), ip));
        let attributes = [
            text(NFTA_DYNSET_SET_NAME, map),
            number(NFTA_DYNSET_OP, libc::NFT_DYNSET_OP_UPDATE as u32),
            number(NFTA_DYNSET_SREG_KEY, Register::Reg1),
            number(NFTA_DYNSET_SREG_DATA, Register::Reg3),
        ];
        self.other("dynset", attributes);
        Ok(())
    }

    /// Writes the first register to the source address, and corrects the checksums
    fn store_source(&mut self, ip: Ip) {
        let mut attributes = vec![
            number(NFTA_PAYLOAD_SREG, libc::NFT_REG_1 as u32),
            number(NFTA_PAYLOAD_BASE, libc::NFT_PAYLOAD_NETWORK_HEADER as u32),
            number(NFTA_PAYLOAD_OFFSET, ip.either(12_u32, 8)),
            number(NFTA_PAYLOAD_LEN, ip.either(4_u32, 16)),
            number(NFTA_PAYLOAD_CSUM_FLAGS, NFT_PAYLOAD_L4CSUM_PSEUDOHDR),
        ];
        if ip == Ip::V4 {
            attributes.push(number(NFTA_PAYLOAD_CSUM_TYPE, libc::NFT_PAYLOAD_CSUM_INET as u32));
            attributes.push(number(NFTA_PAYLOAD_CSUM_OFFSET, 10_u32));
        }
        self.other("payload", attributes);
    }

    fn record(&mut self, sources: &[Source], set: &str) -> Result<(), TableError> {
        self.change_set(sources, set, libc::NFT_DYNSET_OP_UPDATE as u32)
    }

    fn set_port(&mut self, end: End, port: u16) {
        self.set_register(Register::Reg1, DataAttribute::Value(port.bytes()));
        let offset: u32 = if end == End::Source { 0 } else { 2 };
        // With this flag, the kernel finds the checksum of either protocol, and leaves an absent one of UDP alone.
        let attributes = [
            number(NFTA_PAYLOAD_SREG, libc::NFT_REG_1 as u32),
            number(NFTA_PAYLOAD_BASE, libc::NFT_PAYLOAD_TRANSPORT_HEADER as u32),
            number(NFTA_PAYLOAD_OFFSET, offset),
            number(NFTA_PAYLOAD_LEN, size_of::<u16>() as u32),
            number(NFTA_PAYLOAD_CSUM_FLAGS, NFT_PAYLOAD_L4CSUM_PSEUDOHDR),
        ];
        self.other("payload", attributes);
    }

    /// Writes the first register to the start of the Ethernet header
    fn store_destination(&mut self) {
        self.expressions.push(Expressions::Payload(vec![
            Payload::SourceRegister(Register::Reg1),
            Payload::Base(libc::NFT_PAYLOAD_LL_HEADER as u32),
            Payload::Offset(0),
            Payload::Len(length_of(Source::Mac(End::Destination)) as u32),
        ]));
    }

    fn change_set(&mut self, sources: &[Source], set: &str, operation: u32) -> Result<(), TableError> {
        self.load(sources)?;
        let operation = number(NFTA_DYNSET_OP, operation);
        let key = number(NFTA_DYNSET_SREG_KEY, Register::Reg1);
        self.other("dynset", [text(NFTA_DYNSET_SET_NAME, set), operation, key]);
        Ok(())
    }

    fn test(&mut self, source: Source, test: &Test) -> Result<(), TableError> {
        if let Test::Equal(value) = test {
            let fact = (source, value.clone());
            if self.known.contains(&fact) {
                return Ok(());
            }
            self.known.push(fact);
        }
        if !test.fits(length_of(source)) {
            return Err(TableError::Invalid(format!("{source:?} {test:?}")));
        }
        self.load(&[source])?;
        self.apply(test);
        Ok(())
    }

    /// Tests the value in the first register
    fn apply(&mut self, test: &Test) {
        match test {
            Test::Equal(value) | Test::StartsWith(value) => self.compare(Operator::Equal, value),
            Test::NotEqual(value) | Test::DoesNotStartWith(value) => self.compare(Operator::NotEqual, value),
            Test::Between(first, last) => {
                self.compare(Operator::GreatherThanEqual, first);
                self.compare(Operator::LessThanEqual, last);
            }
            Test::Masked(mask, test) if mask.iter().all(|byte| *byte == u8::MAX) => self.apply(test),
            Test::Masked(mask, test) => {
                self.mask_and_flip(mask, &vec![0; mask.len()]);
                self.apply(test);
            }
        }
    }

    /// Keeps some bits of the first register, and then inverts others
    fn mask_and_flip(&mut self, kept: &[u8], inverted: &[u8]) {
        self.expressions.push(Expressions::Bitwise(vec![
            Bitwise::SourceRegister(Register::Reg1),
            Bitwise::DestinationRegister(Register::Reg1),
            Bitwise::Length(kept.len() as u32),
            Bitwise::Mask(DataAttribute::Value(kept.into())),
            Bitwise::Xor(DataAttribute::Value(inverted.into())),
        ]));
    }

    /// Reads the sources into the registers, one behind the other, if the packet has their headers
    fn load(&mut self, sources: &[Source]) -> Result<(), TableError> {
        // First, because these tests overwrite the registers.
        for source in sources {
            if let Some((header, value)) = header_of(*source, self.family) {
                self.test(header, &Test::Equal(value))?;
            }
        }
        let mut register = libc::NFT_REG32_00 as u32;
        for source in sources {
            self.load_into(register.into(), *source);
            register += length_of(*source).div_ceil(4) as u32;
        }
        Ok(())
    }

    fn load_into(&mut self, register: Register, source: Source) {
        match load_of(source, self.family) {
            Load::Meta(key) => {
                let load = vec![Meta::DestinationRegister(register), Meta::Key(key)];
                self.expressions.push(Expressions::Meta(load));
            }
            Load::Payload(header, offset) => self.expressions.push(Expressions::Payload(vec![
                Payload::DestinationRegister(register),
                Payload::Base(header as u32),
                Payload::Offset(offset),
                Payload::Len(length_of(source) as u32),
            ])),
            Load::Conntrack(key, tuple) => {
                let load = [number(NFTA_CT_DREG, register), number(NFTA_CT_KEY, key as u32)];
                let direction = tuple.map(|tuple| bytes(NFTA_CT_DIRECTION, [tuple as u8]));
                self.other("ct", load.into_iter().chain(direction));
            }
            Load::RouteType(end) => {
                let address = either(end, NFTA_FIB_F_SADDR, NFTA_FIB_F_DADDR);
                let result = number(NFTA_FIB_RESULT, NFT_FIB_RESULT_ADDRTYPE);
                let register = number(NFTA_FIB_DREG, register);
                self.other("fib", [register, result, number(NFTA_FIB_FLAGS, address)]);
            }
        }
    }

    fn compare(&mut self, operator: Operator, value: &[u8]) {
        self.expressions.push(Expressions::Cmp(vec![
            Cmp::SourceRegister(Register::Reg1),
            Cmp::Op(operator),
            Cmp::Data(DataAttribute::Value(value.into())),
        ]));
    }

    fn look_up(&mut self, set: &str, effect: Lookup) {
        let key = Lookup::SourceRegister(Register::Reg1);
        let lookup = vec![Lookup::Set(set.to_owned()), key, effect];
        self.expressions.push(Expressions::Lookup(lookup));
    }

    fn set_register(&mut self, register: Register, data: DataAttribute) {
        let immediate = vec![Immediate::DestinationRegister(register), Immediate::Data(data)];
        self.expressions.push(Expressions::Immediate(immediate));
    }

    fn set_meta(&mut self, key: MetaKey, value: Vec<u8>) {
        self.set_register(Register::Reg1, DataAttribute::Value(value));
        let set = vec![Meta::Key(key), Meta::SourceRegister(Register::Reg1)];
        self.expressions.push(Expressions::Meta(set));
    }

    fn use_object(&mut self, kind: u32, name: &str) {
        let kind = number(NFTA_OBJREF_IMM_TYPE, kind);
        self.other("objref", [kind, text(NFTA_OBJREF_IMM_NAME, name)]);
    }

    fn redirect(&mut self, to: SocketAddr) {
        self.set_register(Register::Reg1, DataAttribute::Value(to.ip().bytes()));
        self.set_register(Register::Reg2, DataAttribute::Value(to.port().bytes()));
        self.translate(End::Destination, Ip::of(to.ip()), Some(Register::Reg2));
    }

    /// Translates an end to the address in the first register, and to the port in another one
    fn translate(&mut self, end: End, ip: Ip, port: Option<Register>) {
        let kind = either(end, libc::NFT_NAT_SNAT, libc::NFT_NAT_DNAT);
        let attributes = [
            number(NFTA_NAT_TYPE, kind as u32),
            number(NFTA_NAT_FAMILY, Family::of(ip) as u32),
            number(NFTA_NAT_REG_ADDR_MIN, Register::Reg1),
        ];
        let port = port.map(|port| number(NFTA_NAT_REG_PROTO_MIN, port));
        self.other("nat", attributes.into_iter().chain(port));
    }

    /// Adds an expression for which netlink-packet-netfilter has no type
    fn other(&mut self, name: &str, attributes: impl IntoIterator<Item = DefaultNla>) {
        self.expressions.push(Expressions::Other {
            expression_type: name.to_owned(),
            attributes: attributes.into_iter().collect(),
        });
    }
}

impl Test {
    /// Returns true if its constants suit a source of this length; the kernel would compare any number of bytes
    fn fits(&self, length: usize) -> bool {
        match self {
            Self::Equal(value) | Self::NotEqual(value) => value.len() == length,
            Self::StartsWith(prefix) | Self::DoesNotStartWith(prefix) => prefix.len() < length,
            Self::Between(first, last) => first.len() == length && last.len() == length,
            Self::Masked(mask, test) => mask.len() == length && test.fits(length),
        }
    }
}

/// Returns the source and the value which show that a packet has the header of this source; none if all packets of
/// the family have it
fn header_of(source: Source, family: Family) -> Option<(Source, Vec<u8>)> {
    let ether_type = |kind: i32| (Source::EtherType, (kind as u16).bytes());
    let protocol = |number: i32| (Source::Protocol, vec![number as u8]);
    match source {
        Source::Mac(_) | Source::EtherType if family != Family::Bridge => {
            Some((Source::InputType, libc::ARPHRD_ETHER.to_ne_bytes().into()))
        }
        Source::Address(_, ip) if family == Family::Bridge => {
            Some(ether_type(ip.either(libc::ETH_P_IP, libc::ETH_P_IPV6)))
        }
        Source::Address(_, ip) if family != Family::of(ip) => {
            Some((Source::IpVersion, vec![Family::of(ip) as u8]))
        }
        Source::ArpSenderMac | Source::ArpSenderAddress | Source::ArpTargetAddress | Source::ArpOperation => {
            Some(ether_type(libc::ETH_P_ARP))
        }
        Source::Port(_, number) => Some(protocol(number.into())),
        Source::TcpFlags => Some(protocol(libc::IPPROTO_TCP)),
        Source::IcmpType => Some(protocol(libc::IPPROTO_ICMP)),
        Source::TimeToLive => header_of(Source::Address(End::Source, Ip::V4), family),
        Source::HopLimit => header_of(Source::Address(End::Source, Ip::V6), family),
        Source::Icmpv6Type | Source::Target | Source::TargetSuffix => Some(protocol(libc::IPPROTO_ICMPV6)),
        Source::Mark
        | Source::User
        | Source::InputIndex
        | Source::InputType
        | Source::InputDevice
        | Source::OutputDevice
        | Source::IpVersion
        | Source::Protocol
        | Source::Mac(_)
        | Source::EtherType
        | Source::Address(..)
        | Source::Vni
        | Source::VxlanFlags
        | Source::QuotedProtocol(_)
        | Source::QuotedPort(_)
        | Source::RouteType(_)
        | Source::ConnectionState
        | Source::ConnectionStatus
        | Source::ConnectionMark
        | Source::ConnectionDirection
        | Source::ConnectionProtocol
        | Source::ConnectionAddress(..)
        | Source::ServerPort => None,
    }
}

fn load_of(source: Source, family: Family) -> Load {
    let link = |offset| Load::Payload(libc::NFT_PAYLOAD_LL_HEADER, offset);
    let network = |offset| Load::Payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset);
    let transport = |offset| Load::Payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset);
    match source {
        Source::Mark => Load::Meta(MetaKey::Mark),
        Source::User => Load::Meta(MetaKey::from(libc::NFT_META_SKUID as u32)),
        Source::InputIndex => Load::Meta(MetaKey::Iif),
        Source::InputType => Load::Meta(MetaKey::Other(libc::NFT_META_IIFTYPE as u32)),
        Source::InputDevice => Load::Meta(MetaKey::Iifname),
        Source::OutputDevice => Load::Meta(MetaKey::Oifname),
        Source::IpVersion => Load::Meta(MetaKey::Nfproto),
        // The kernel reads a field of this header without the call of a function.
        Source::Protocol if family == Family::Ipv4 => network(9),
        Source::Protocol => Load::Meta(MetaKey::L4Proto),
        Source::Mac(end) => link(either(end, 6, 0)),
        Source::EtherType => link(12),
        Source::ArpSenderMac => network(8),
        Source::ArpSenderAddress => network(14),
        Source::ArpTargetAddress => network(24),
        Source::ArpOperation => network(6),
        Source::Address(end, Ip::V4) => network(either(end, 12, 16)),
        Source::Address(end, Ip::V6) => network(either(end, 8, 24)),
        Source::Port(end, _) => transport(either(end, 0, 2)),
        Source::TcpFlags => transport(13),
        Source::IcmpType | Source::Icmpv6Type => transport(0),
        // The quoted packet follows the eight bytes of ICMP.
        Source::QuotedProtocol(ip) => transport(8 + ip.either(9, 6)),
        Source::QuotedPort(ip) => transport(8 + ip.either(20, 40) + 2),
        Source::TimeToLive => network(8),
        Source::VxlanFlags => transport(8),
        Source::HopLimit => network(7),
        Source::Target => transport(8),
        Source::TargetSuffix => transport(20),
        // The fifth to seventh byte of the VXLAN header, which follows the eight bytes of UDP
        Source::Vni => transport(12),
        Source::RouteType(end) => Load::RouteType(end),
        Source::ConnectionState => Load::Conntrack(libc::NFT_CT_STATE, None),
        Source::ConnectionStatus => Load::Conntrack(libc::NFT_CT_STATUS, None),
        Source::ConnectionMark => Load::Conntrack(libc::NFT_CT_MARK, None),
        Source::ConnectionDirection => Load::Conntrack(libc::NFT_CT_DIRECTION, None),
        Source::ConnectionProtocol => Load::Conntrack(libc::NFT_CT_PROTOCOL, None),
        Source::ConnectionAddress(tuple, end, ip) => {
            let ipv4 = either(end, libc::NFT_CT_SRC_IP, libc::NFT_CT_DST_IP);
            let ipv6 = either(end, libc::NFT_CT_SRC_IP6, libc::NFT_CT_DST_IP6);
            Load::Conntrack(ip.either(ipv4, ipv6), Some(tuple))
        }
        Source::ServerPort => Load::Conntrack(libc::NFT_CT_PROTO_SRC, Some(Tuple::Reply)),
    }
}

/// Returns the number of bytes in the values of a source
fn length_of(source: Source) -> usize {
    match source {
        Source::IpVersion
        | Source::Protocol
        | Source::TcpFlags
        | Source::HopLimit
        | Source::TimeToLive
        | Source::IcmpType
        | Source::QuotedProtocol(_)
        | Source::Icmpv6Type
        | Source::ConnectionDirection
        | Source::ConnectionProtocol => 1,
        Source::InputType
        | Source::EtherType
        | Source::Port(..)
        | Source::QuotedPort(_)
        | Source::ArpOperation
        | Source::ServerPort => 2,
        Source::Vni => 3,
        Source::Mark
        | Source::User
        | Source::InputIndex
        | Source::ArpSenderAddress
        | Source::RouteType(_)
        | Source::ConnectionState
        | Source::TargetSuffix
        | Source::VxlanFlags
        | Source::ArpTargetAddress
        | Source::ConnectionMark
        | Source::ConnectionStatus => 4,
        Source::Target => 16,
        Source::Mac(_) | Source::ArpSenderMac => 6,
        Source::InputDevice | Source::OutputDevice => libc::IFNAMSIZ,
        Source::Address(_, ip) | Source::ConnectionAddress(_, _, ip) => ip.either(4, 16),
    }
}

/// Returns the key of a datagram in a map of exchanges
const fn exchange(peer: End, ip: Ip) -> [Source; 3] {
    let udp = libc::IPPROTO_UDP as u8;
    [
        Source::Address(peer, ip),
        Source::Port(peer, udp),
        Source::Port(peer.opposite(), udp),
    ]
}

fn either<T>(end: End, source: T, destination: T) -> T {
    if end == End::Source { source } else { destination }
}
