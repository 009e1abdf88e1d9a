//! Parts of rules, named as in nft(8).

use std::fmt::Display;
use std::net::IpAddr;

use model::IfName;
use nftables::expr::{
    BinaryOperation, CT, CTDir, Fib, FibFlag, FibResult, Meta, MetaKey, NamedExpression, Payload,
    PayloadField, Prefix, Range,
};
use nftables::schema::SetType;
use nftables::stmt::{JumpTarget, Match, Operator, VerdictMap};

pub(crate) type Expression = nftables::expr::Expression<'static>;
pub(crate) type Statement = nftables::stmt::Statement<'static>;
pub(crate) type Rule = Vec<Statement>;

pub(crate) const ACCEPT: Statement = Statement::Accept(None);
pub(crate) const DROP: Statement = Statement::Drop(None);
pub(crate) const RETURN: Statement = Statement::Return(None);
pub(crate) const IIF: Expression = meta(MetaKey::Iif);
pub(crate) const OIF: Expression = meta(MetaKey::Oif);
pub(crate) const IIFNAME: Expression = meta(MetaKey::Iifname);
pub(crate) const OIFNAME: Expression = meta(MetaKey::Oifname);

/// A version of IP
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ip {
    V4,
    V6,
}

impl Ip {
    pub(crate) const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub(crate) const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// Returns the first for IPv4, and the second for IPv6
    pub(crate) fn either<T>(self, ipv4: T, ipv6: T) -> T {
        if self == Self::V4 { ipv4 } else { ipv6 }
    }

    pub(crate) fn saddr(self) -> Expression {
        field(self.either("ip", "ip6"), "saddr")
    }

    pub(crate) fn daddr(self) -> Expression {
        field(self.either("ip", "ip6"), "daddr")
    }

    /// Returns the name of one of the two sets that a table for both versions needs
    pub(crate) fn set_name(self, stem: &str) -> String {
        format!("{stem}{}", self.either(4, 6))
    }

    pub(super) fn set_type(self) -> SetType {
        self.either(SetType::Ipv4Addr, SetType::Ipv6Addr)
    }
}

pub(crate) const fn is(left: Expression, right: Expression) -> Statement {
    compare(left, Operator::EQ, right)
}

pub(crate) const fn is_not(left: Expression, right: Expression) -> Statement {
    compare(left, Operator::NEQ, right)
}

pub(crate) const fn compare(left: Expression, op: Operator, right: Expression) -> Statement {
    Statement::Match(Match { left, right, op })
}

/// Matches the packets of connections whose destination a rule has translated
pub(crate) fn is_translated() -> Statement {
    compare(ct("status"), Operator::IN, text("dnat"))
}

pub(crate) fn dport(protocol: &'static str, port: u16) -> Statement {
    is(field(protocol, "dport"), number(port))
}

/// Returns a field of a header
pub(crate) fn field(protocol: &'static str, field: &'static str) -> Expression {
    Expression::Named(NamedExpression::Payload(Payload::PayloadField(PayloadField {
        protocol: protocol.into(),
        field: field.into(),
    })))
}

pub(crate) const fn meta(key: MetaKey) -> Expression {
    Expression::Named(NamedExpression::Meta(Meta { key }))
}

pub(crate) fn ct(key: &'static str) -> Expression {
    Expression::Named(NamedExpression::CT(CT {
        key: key.into(),
        ..CT::default()
    }))
}

/// Returns the IPv4 address that the client of a connection has asked for
pub(crate) fn original_daddr() -> Expression {
    ct_tuple(CTDir::Original, "ip daddr")
}

/// Returns a field of one of the two tuples of a connection
pub(crate) fn ct_tuple(direction: CTDir, key: &'static str) -> Expression {
    Expression::Named(NamedExpression::CT(CT {
        key: key.into(),
        family: None,
        dir: Some(direction),
    }))
}

pub(crate) fn masked(value: Expression, mask: Expression) -> Expression {
    Expression::BinaryOperation(BinaryOperation::AND(value, mask).into())
}

pub(crate) fn goto(chain: &'static str) -> Statement {
    Statement::Goto(JumpTarget { target: chain.into() })
}

/// Returns the verdict that a named map has for a key
pub(crate) fn vmap(key: Expression, map: &str) -> Statement {
    Statement::VerdictMap(VerdictMap { key, data: set(map) })
}

pub(crate) fn count(counter: &super::Counter) -> Statement {
    Statement::Counter(nftables::stmt::Counter::Named(counter.name.into()))
}

/// Returns a range, or its only value
pub(crate) fn range(first: Expression, last: Expression) -> Expression {
    match first == last {
        true => first,
        false => Expression::Range(Range { range: [first, last] }.into()),
    }
}

/// Returns the type of the route to the source or to the destination
pub(crate) fn fib_type(address: FibFlag) -> Expression {
    Expression::Named(NamedExpression::Fib(Fib {
        result: FibResult::Type,
        flags: [address].into(),
    }))
}

pub(crate) fn concat(parts: [Expression; 2]) -> Expression {
    Expression::Named(NamedExpression::Concat(parts.into()))
}

/// Returns a reference to a named set or map
pub(crate) fn set(name: &str) -> Expression {
    text(format_args!("@{name}"))
}

/// Returns an address, or the name of a constant
pub(crate) fn text(value: impl Display) -> Expression {
    Expression::String(value.to_string().into())
}

pub(crate) fn number(value: impl Into<u32>) -> Expression {
    Expression::Number(value.into())
}

/// Returns true if JSON can express this name: one that begins with `@` refers to a set
pub(crate) fn has_name(device: &IfName) -> bool {
    !device.as_str().starts_with('@')
}

/// Returns the name of a device, in which an asterisk at the end is no wildcard
pub(crate) fn device(name: &IfName) -> Expression {
    match name.as_str().strip_suffix('*') {
        Some(stem) => text(format_args!("{stem}\\*")),
        None => text(name),
    }
}

pub(crate) fn prefix(start: impl Display, length: u8) -> Expression {
    Expression::Named(NamedExpression::Prefix(Prefix {
        addr: Box::new(text(start)),
        len: length.into(),
    }))
}
