//! Reads the types of serde from a node; each fault gets the line of the innermost value.

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::node::{Content, Fault, Field, Node};

impl<'de, 'a> Deserializer<'de> for &'a Node<'a> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.content {
            Content::Plain(_) if self.is_null() => visitor.visit_unit(),
            Content::Plain(text) => visit_plain(text, visitor),
            Content::Quoted(text) => visitor.visit_str(text),
            Content::List(_) => self.deserialize_seq(visitor),
            Content::Map(_) => self.deserialize_map(visitor),
            Content::Tagged => Err(self.mismatch("a value")),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.is_null() {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_seq(Items(self.items()?.iter()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if !matches!(self.content, Content::Map(_)) && !self.is_null() {
            return Err(self.mismatch(&visitor as &dyn serde::de::Expected));
        }
        visitor.visit_map(Entries {
            rest: self.fields()?.0.into_iter(),
            value: self,
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        visitor.visit_enum(StrDeserializer::new(self.text()?))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct identifier ignored_any
    }
}

/// Visits a scalar without quotes as the type that its spelling has
fn visit_plain<'de, V: Visitor<'de>>(text: &str, visitor: V) -> Result<V::Value, Fault> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let whole = match digits.split_at_checked(2) {
        Some(("0x", rest)) => u64::from_str_radix(rest, 16),
        Some(("0o", rest)) => u64::from_str_radix(rest, 8),
        // kubectl reads a leading zero as octal, and YAML 1.2 does not. As a text, it is no valid port.
        Some(_) if digits.starts_with('0') => return visitor.visit_str(text),
        Some(_) | None => digits.parse(),
    };
    let fraction = text.parse().ok().filter(|number: &f64| number.is_finite());
    match (whole, fraction, text) {
        (Ok(number), _, _) => visitor.visit_u64(number),
        (_, Some(number), _) => visitor.visit_f64(number),
        (_, _, "true" | "True" | "TRUE") => visitor.visit_bool(true),
        (_, _, "false" | "False" | "FALSE") => visitor.visit_bool(false),
        (_, _, _) => visitor.visit_str(text),
    }
}

struct Items<'a>(std::slice::Iter<'a, Node<'a>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.0.next().map(|item| read(seed, item)).transpose()
    }
}

struct Entries<'a> {
    rest: std::vec::IntoIter<Field<'a>>,
    /// Value of the last key
    value: &'a Node<'a>,
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Fault;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        let Some(field) = self.rest.next() else {
            return Ok(None);
        };
        self.value = field.value;
        let key = seed.deserialize(StrDeserializer::<Fault>::new(field.key));
        key.map(Some).map_err(|fault| fault.or_at(field.line))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        read(seed, self.value)
    }
}

/// Reads a node, and gives its line to a fault that has none
pub(super) fn read<'de, S: DeserializeSeed<'de>>(seed: S, node: &Node<'_>) -> Result<S::Value, Fault> {
    seed.deserialize(node).map_err(|fault| fault.or_at(node.line()))
}
