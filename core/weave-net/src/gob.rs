//! Go's `encoding/gob`: a stream of messages, of which the last one is a value and the others define its types.
//!
//! ```text
//!  message     length, type id, value          a definition has the negative id of the type, and a value of type 16
//!  unsigned    one byte below 128, or the negated number of bytes and the bytes, most significant first
//!  signed      an unsigned integer: the value shifted left, with its complement flag in the lowest bit
//!  string      length, bytes
//!  list, map   number of elements, elements; those of a map are pairs
//!  struct      for each field that is not zero: distance from the field before, value; then 0
//! ```
//!
//! Floating-point numbers, interfaces and types with their own encoding are not supported: Weave Net stores none.

use std::collections::BTreeMap;

/// Maximum length of a stream, which bounds the memory for the decoded value
const MAX_BYTES: usize = 4 << 20;
/// Maximum depth of nested values
const MAX_DEPTH: usize = 16;

/// A decoded value
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    /// An unsigned integer, or a boolean as 0 or 1
    Unsigned(u64),
    Signed(i64),
    Text(&'a str),
    List(Vec<Self>),
    Map(Vec<(Self, Self)>),
    /// Names and values of the fields that are not zero
    Struct(Vec<(&'a str, Self)>),
}

#[derive(Debug, Clone)]
enum Type<'a> {
    Unsigned,
    Signed,
    Text,
    List(i64),
    Map(i64, i64),
    Struct(Vec<(&'a str, i64)>),
}

type Types<'a> = BTreeMap<i64, Type<'a>>;

/// Type of a type definition
const DEFINITION: i64 = 16;

/// Decodes a stream with one value; returns nothing for invalid and unsupported ones
pub(crate) fn decode(stream: &[u8]) -> Option<Value<'_>> {
    if stream.len() > MAX_BYTES {
        return None;
    }
    let mut types = predefined();
    let mut stream = Input(stream);
    loop {
        let mut message = Input(stream.bytes()?);
        let id = message.signed()?;
        if id >= 0 {
            // A value other than a struct follows a zero byte.
            if !matches!(types.get(&id)?, Type::Struct(_)) && message.unsigned()? != 0 {
                return None;
            }
            return message.value(&types, id, MAX_DEPTH);
        }
        let definition = message.value(&types, DEFINITION, MAX_DEPTH)?;
        types.insert(id.checked_neg()?, Type::defined_by(&definition)?);
    }
}

/// Returns the types that every decoder knows
fn predefined<'a>() -> Types<'a> {
    Types::from([
        (1, Type::Unsigned),
        (2, Type::Signed),
        (3, Type::Unsigned),
        (6, Type::Text),
        (
            DEFINITION,
            Type::Struct(vec![
                ("ArrayT", 17),
                ("SliceT", 19),
                ("StructT", 20),
                ("MapT", 23),
            ]),
        ),
        (
            17,
            Type::Struct(vec![("CommonType", 18), ("Elem", 2), ("Len", 2)]),
        ),
        (18, Type::Struct(vec![("Name", 6), ("Id", 2)])),
        (19, Type::Struct(vec![("CommonType", 18), ("Elem", 2)])),
        (20, Type::Struct(vec![("CommonType", 18), ("Field", 22)])),
        (21, Type::Struct(vec![("Name", 6), ("Id", 2)])),
        (22, Type::List(21)),
        (
            23,
            Type::Struct(vec![("CommonType", 18), ("Key", 2), ("Elem", 2)]),
        ),
    ])
}

impl<'a> Type<'a> {
    fn defined_by(definition: &Value<'a>) -> Option<Self> {
        let Value::Struct(fields) = definition else {
            return None;
        };
        let [(kind, details)] = fields.as_slice() else {
            return None;
        };
        match *kind {
            "ArrayT" | "SliceT" => Some(Self::List(details.signed("Elem")?)),
            "MapT" => Some(Self::Map(details.signed("Key")?, details.signed("Elem")?)),
            "StructT" => {
                let fields = details.list("Field")?.iter();
                let fields = fields.map(|field| Some((field.text("Name")?, field.signed("Id")?)));
                fields.collect::<Option<_>>().map(Self::Struct)
            }
            _other => None,
        }
    }
}

impl<'a> Value<'a> {
    pub(crate) fn as_text(&self) -> Option<&'a str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Unsigned(_) | Self::Signed(_) | Self::List(_) | Self::Map(_) | Self::Struct(_) => None,
        }
    }

    /// Returns an unsigned field of a struct; like the following methods, zero if it is missing
    pub(crate) fn unsigned(&self, name: &str) -> Option<u64> {
        match self.field(name)? {
            None => Some(0),
            Some(Self::Unsigned(value)) => Some(*value),
            Some(_other) => None,
        }
    }

    pub(crate) fn signed(&self, name: &str) -> Option<i64> {
        match self.field(name)? {
            None => Some(0),
            Some(Self::Signed(value)) => Some(*value),
            Some(_other) => None,
        }
    }

    pub(crate) fn list(&self, name: &str) -> Option<&[Self]> {
        match self.field(name)? {
            None => Some(&[]),
            Some(Self::List(values)) => Some(values),
            Some(_other) => None,
        }
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        match self.field(name)? {
            None => Some(""),
            Some(value) => value.as_text(),
        }
    }

    /// Returns a field of a struct; nothing inside if it is zero, nothing at all for another value
    fn field(&self, name: &str) -> Option<Option<&Self>> {
        let Value::Struct(fields) = self else {
            return None;
        };
        let field = fields.iter().find(|(field, _value)| *field == name);
        Some(field.map(|(_name, value)| value))
    }
}

/// The rest of a stream or message
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    fn unsigned(&mut self) -> Option<u64> {
        let first = self.take(1)?.first()?;
        if *first < 128 {
            return Some(u64::from(*first));
        }
        let length = first.wrapping_neg();
        let bytes = self.take(usize::from(length)).filter(|_| length <= 8)?;
        Some(bytes.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn signed(&mut self) -> Option<i64> {
        let bits = self.unsigned()?;
        let value = (bits >> 1).cast_signed();
        Some(if bits & 1 == 1 { !value } else { value })
    }

    /// Returns bytes after their length
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.unsigned()?.try_into().ok()?;
        self.take(length)
    }

    /// Returns a value of a type; each one has at least one byte, so that the input bounds their number
    fn value(&mut self, types: &Types<'a>, id: i64, depth: usize) -> Option<Value<'a>> {
        let depth = depth.checked_sub(1)?;
        Some(match types.get(&id)? {
            Type::Unsigned => Value::Unsigned(self.unsigned()?),
            Type::Signed => Value::Signed(self.signed()?),
            Type::Text => Value::Text(str::from_utf8(self.bytes()?).ok()?),
            Type::List(element) => {
                let count = self.unsigned()?;
                let values = (0..count).map(|_| self.value(types, *element, depth));
                Value::List(values.collect::<Option<_>>()?)
            }
            Type::Map(key, element) => {
                let count = self.unsigned()?;
                let pairs = (0..count).map(|_| {
                    Some((
                        self.value(types, *key, depth)?,
                        self.value(types, *element, depth)?,
                    ))
                });
                Value::Map(pairs.collect::<Option<_>>()?)
            }
            Type::Struct(fields) => Value::Struct(self.fields(types, fields, depth)?),
        })
    }

    fn fields(
        &mut self,
        types: &Types<'a>,
        fields: &[(&'a str, i64)],
        depth: usize,
    ) -> Option<Vec<(&'a str, Value<'a>)>> {
        let mut rest = fields;
        let mut values = Vec::new();
        loop {
            let distance: usize = self.unsigned()?.try_into().ok()?;
            let Some(skipped) = distance.checked_sub(1) else {
                return Some(values);
            };
            let ((name, id), after) = rest.get(skipped..)?.split_first()?;
            values.push((*name, self.value(types, *id, depth)?));
            rest = after;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The example in Go's documentation: `struct Point { X, Y int }` with 22 and 33
    const POINT: [u8; 40] = [
        0x1f, 0xff, 0x81, 0x03, 0x01, 0x01, 0x05, 0x50, 0x6f, 0x69, 0x6e, 0x74, 0x01, 0xff, 0x82, 0x00, 0x01,
        0x02, 0x01, 0x01, 0x58, 0x01, 0x04, 0x00, 0x01, 0x01, 0x59, 0x01, 0x04, 0x00, 0x00, 0x00, 0x07, 0xff,
        0x82, 0x01, 0x2c, 0x01, 0x42, 0x00,
    ];

    #[test]
    fn decodes_example_of_the_documentation() {
        let fields = vec![("X", Value::Signed(22)), ("Y", Value::Signed(33))];
        assert_eq!(decode(&POINT), Some(Value::Struct(fields)));
    }

    #[test]
    fn decodes_integers_of_all_lengths() {
        for (bytes, value) in [
            (&[0x00][..], 0),
            (&[0x07], 7),
            (&[0xfe, 0x01, 0x00], 256),
            (&[0xf8, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], u64::MAX),
        ] {
            assert_eq!(Input(bytes).unsigned(), Some(value));
        }
        assert_eq!(Input(&[0xfe, 0x01, 0x01]).signed(), Some(-129));
        assert_eq!(
            Input(&[0xf7, 0, 0, 0, 0, 0, 0, 0, 0, 1]).unsigned(),
            None,
            "nine bytes"
        );
    }

    #[test]
    fn limits_depth() {
        let lists = |depth: u8| {
            // Type 65 is a list of type 65; each list but the last has one element.
            let mut stream = vec![0x08, 0xff, 0x81, 0x02, 0x02, 0xff, 0x82, 0x00, 0x00];
            stream.extend([depth + 3, 0xff, 0x82, 0x00]);
            stream.extend((1..depth).map(|_| 1).chain([0]));
            stream
        };
        let inner = Value::List(vec![Value::List(Vec::new())]);
        assert_eq!(decode(&lists(3)), Some(Value::List(vec![inner])));
        assert!(decode(&lists(16)).is_some());
        assert_eq!(decode(&lists(17)), None);
    }

    #[test]
    fn refuses_more_elements_than_bytes() {
        // 2^63 elements of type 21
        let stream = [0x0b, 0x2c, 0x00, 0xf8, 0x80, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(decode(&stream), None);
    }

    proptest! {
        #[test]
        fn accepts_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&bytes);
        }

        #[test]
        fn accepts_damaged_streams(at in 0..POINT.len(), byte: u8, length in 0..=POINT.len()) {
            let mut stream = POINT;
            stream[at] = byte;
            let _ = decode(&stream[..length]);
        }
    }
}
