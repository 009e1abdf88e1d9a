//! The statements of a rule as the kernel's expressions.
//!
//! Unlike with `nft`, a rule has to test the protocol of a header itself before it reads a field.

use std::net::Ipv4Addr;

use libc::{NFT_PAYLOAD_LL_HEADER, NFT_PAYLOAD_NETWORK_HEADER, NFT_PAYLOAD_TRANSPORT_HEADER, NFT_REG_1};
use link::NftAttributes;
use model::Mac;
use nftables::expr::{
    BinaryOperation, CT, CTDir, Expression, FibFlag, FibResult, MetaKey, NamedExpression, Payload,
    PayloadField,
};
use nftables::stmt::{Counter, Match, Operator, Statement};

use super::{device, empty, value, verdict};

/// Type of a named counter
pub(super) const COUNTER: i32 = 1;

/// Form of a loaded value, and so of the constants that it is compared with
#[derive(Debug, Clone, Copy)]
enum Form {
    Address,
    Mac,
    Device,
    /// A number with this many bytes, the highest first
    Wire(usize),
    /// A number of 32 bits in the order of the host
    Host,
}

/// Expressions by their name, each with the attributes `nft_NAME_attributes`
#[derive(Default)]
struct Program(Vec<(&'static str, NftAttributes)>);

/// Returns the list of expressions; none if a statement is not known
pub(super) fn expressions(rule: &[Statement<'_>]) -> Option<NftAttributes> {
    let mut program = Program::default();
    rule.iter().try_for_each(|statement| program.add(statement))?;
    let add = |list: NftAttributes, (name, data)| list.nest(1, empty().text(1, name).nest(2, data));
    Some(program.0.into_iter().fold(empty(), add))
}

impl Program {
    fn add(&mut self, statement: &Statement<'_>) -> Option<()> {
        let end = |code, chain| {
            let register = empty().number(1, libc::NFT_REG_VERDICT);
            ("immediate", register.nest(2, verdict(code, chain)))
        };
        let last = match statement {
            Statement::Match(test) => return self.test(test),
            Statement::Accept(_) => end(libc::NF_ACCEPT, None),
            Statement::Drop(_) => end(libc::NF_DROP, None),
            Statement::Return(_) => end(libc::NFT_RETURN, None),
            Statement::Goto(to) => end(libc::NFT_GOTO, Some(&to.target)),
            Statement::VerdictMap(map) => {
                self.load(&map.key, NFT_REG_1)?;
                ("lookup", lookup(&map.data)?.number(3, libc::NFT_REG_VERDICT))
            }
            Statement::Counter(Counter::Named(name)) => ("objref", empty().number(1, COUNTER).text(2, name)),
            Statement::Limit(limit) if limit.per.as_deref() == Some("second") => {
                let rate = empty().bytes(1, &u64::from(limit.rate).to_be_bytes());
                let rate = rate.bytes(2, &1_u64.to_be_bytes());
                ("limit", rate.bytes(3, &limit.burst?.to_be_bytes()))
            }
            Statement::Log(Some(log)) => (
                "log",
                empty().bytes(1, &u16::try_from(log.group?).ok()?.to_be_bytes()),
            ),
            _ => return None,
        };
        self.0.push(last);
        Some(())
    }

    fn test(&mut self, Match { left, right, op }: &Match<'_>) -> Option<()> {
        let form = self.load(left, NFT_REG_1)?;
        if let (Operator::EQ, Some(lookup)) = (op, lookup(right)) {
            self.0.push(("lookup", lookup));
            return Some(());
        }
        match (op, right) {
            (Operator::EQ, Expression::Range(range)) => {
                self.compare(libc::NFT_CMP_GTE, &form.constant(&range.range[0])?);
                self.compare(libc::NFT_CMP_LTE, &form.constant(&range.range[1])?);
            }
            (Operator::EQ, _) => self.compare(libc::NFT_CMP_EQ, &form.constant(right)?),
            (Operator::NEQ, _) => self.compare(libc::NFT_CMP_NEQ, &form.constant(right)?),
            (Operator::LEQ, _) => self.compare(libc::NFT_CMP_LTE, &form.constant(right)?),
            (Operator::GEQ, _) => self.compare(libc::NFT_CMP_GTE, &form.constant(right)?),
            (Operator::IN, _) => {
                let flags = form.constant(right)?;
                self.mask(&flags);
                self.compare(libc::NFT_CMP_NEQ, &vec![0; flags.len()]);
            }
            _ => return None,
        }
        Some(())
    }

    fn load(&mut self, source: &Expression<'_>, register: i32) -> Option<Form> {
        let named = match source {
            Expression::Named(named) => named,
            Expression::BinaryOperation(operation) => {
                let BinaryOperation::AND(source, mask) = &**operation else {
                    return None;
                };
                let form = self.load(source, NFT_REG_1)?;
                self.mask(&form.constant(mask)?);
                return Some(form);
            }
            _ => return None,
        };
        let to = empty().number(1, register);
        let (name, data, form) = match named {
            NamedExpression::Concat(parts) => {
                let [first, second] = &parts[..] else { return None };
                self.load(first, NFT_REG_1)?;
                return self.load(second, libc::NFT_REG32_01);
            }
            NamedExpression::Payload(Payload::PayloadField(field)) => {
                let (header, offset, form) = place_of(field)?;
                let data = to
                    .number(2, header)
                    .number(3, offset)
                    .number(4, form.len() as i32);
                ("payload", data, form)
            }
            NamedExpression::Meta(meta) => {
                let (key, form) = match meta.key {
                    MetaKey::Iifname => (libc::NFT_META_IIFNAME, Form::Device),
                    MetaKey::Oifname => (libc::NFT_META_OIFNAME, Form::Device),
                    MetaKey::L4proto => (libc::NFT_META_L4PROTO, Form::Wire(1)),
                    _ => return None,
                };
                ("meta", to.number(2, key), form)
            }
            NamedExpression::CT(ct) => {
                let (key, form) = key_of(ct)?;
                let direction = ct.dir.map(|it| [u8::from(it == CTDir::Reply)]);
                let data = direction
                    .iter()
                    .fold(to.number(2, key), |data, it| data.bytes(3, it));
                ("ct", data, form)
            }
            NamedExpression::Fib(fib)
                if fib.result == FibResult::Type && fib.flags == [FibFlag::Saddr].into() =>
            {
                // NFT_FIB_RESULT_ADDRTYPE, NFTA_FIB_F_SADDR
                ("fib", to.number(2, 3).number(3, 1), Form::Host)
            }
            _ => return None,
        };
        self.0.push((name, data));
        Some(form)
    }

    fn compare(&mut self, operator: i32, with: &[u8]) {
        let data = empty().number(1, NFT_REG_1).number(2, operator);
        self.0.push(("cmp", data.nest(3, value(with))));
    }

    fn mask(&mut self, mask: &[u8]) {
        let registers = empty().number(1, NFT_REG_1).number(2, NFT_REG_1);
        let data = registers.number(3, mask.len() as i32).nest(4, value(mask));
        self.0
            .push(("bitwise", data.nest(5, value(&vec![0; mask.len()]))));
    }
}

fn lookup(set: &Expression<'_>) -> Option<NftAttributes> {
    let Expression::String(set) = set else { return None };
    Some(empty().text(1, set.strip_prefix('@')?).number(2, NFT_REG_1))
}

/// Returns the header of a field, and its offset there
fn place_of(field: &PayloadField<'_>) -> Option<(i32, i32, Form)> {
    Some(match (&*field.protocol, &*field.field) {
        ("ether", "daddr") => (NFT_PAYLOAD_LL_HEADER, 0, Form::Mac),
        ("ether", "saddr") => (NFT_PAYLOAD_LL_HEADER, 6, Form::Mac),
        ("ether", "type") => (NFT_PAYLOAD_LL_HEADER, 12, Form::Wire(2)),
        ("arp", "saddr ether") => (NFT_PAYLOAD_NETWORK_HEADER, 8, Form::Mac),
        ("arp", "saddr ip") => (NFT_PAYLOAD_NETWORK_HEADER, 14, Form::Address),
        ("ip", "saddr") => (NFT_PAYLOAD_NETWORK_HEADER, 12, Form::Address),
        ("ip", "daddr") => (NFT_PAYLOAD_NETWORK_HEADER, 16, Form::Address),
        ("tcp", "sport") => (NFT_PAYLOAD_TRANSPORT_HEADER, 0, Form::Wire(2)),
        ("tcp" | "udp" | "sctp", "dport") => (NFT_PAYLOAD_TRANSPORT_HEADER, 2, Form::Wire(2)),
        ("tcp", "flags") => (NFT_PAYLOAD_TRANSPORT_HEADER, 13, Form::Wire(1)),
        _ => return None,
    })
}

fn key_of(ct: &CT<'_>) -> Option<(i32, Form)> {
    Some(match &*ct.key {
        "state" => (libc::NFT_CT_STATE, Form::Host),
        "direction" => (libc::NFT_CT_DIRECTION, Form::Wire(1)),
        "protocol" => (libc::NFT_CT_PROTOCOL, Form::Wire(1)),
        "ip saddr" => (libc::NFT_CT_SRC_IP, Form::Address),
        "proto-src" => (libc::NFT_CT_PROTO_SRC, Form::Wire(2)),
        _ => return None,
    })
}

impl Form {
    const fn len(self) -> usize {
        match self {
            Self::Address | Self::Host => 4,
            Self::Mac => 6,
            Self::Device => libc::IFNAMSIZ,
            Self::Wire(bytes) => bytes,
        }
    }

    fn constant(self, constant: &Expression<'_>) -> Option<Vec<u8>> {
        Some(match (self, constant) {
            (Self::Address, Expression::String(text)) => text.parse::<Ipv4Addr>().ok()?.octets().into(),
            (Self::Mac, Expression::String(text)) => text.parse::<Mac>().ok()?.octets().into(),
            (Self::Device, Expression::String(name)) => match name.strip_suffix('*') {
                Some(prefix) => prefix.into(),
                None => device(name)?,
            },
            (Self::Wire(bytes), _) => number(constant)?.to_be_bytes()[4 - bytes..].into(),
            (Self::Host, _) => number(constant)?.to_ne_bytes().into(),
            _ => return None,
        })
    }
}

/// Returns a number, the value of a name, or those of a list of flags
fn number(constant: &Expression<'_>) -> Option<u32> {
    match constant {
        Expression::Number(number) => Some(*number),
        Expression::List(flags) => flags.iter().try_fold(0, |all, flag| Some(all | number(flag)?)),
        Expression::String(name) => Some(match &**name {
            // States and direction of conntrack
            "invalid" => 1,
            "new" => 8,
            "untracked" => 64,
            "reply" => 1,
            "syn" => 2,
            "local" => libc::RTN_LOCAL.into(),
            _ => return None,
        }),
        _ => None,
    }
}
