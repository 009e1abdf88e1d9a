//! A JSON object that preserves the text of its members.
//!
//! Numbers of any size, the order of members, and unknown members stay unchanged to the byte. The lookup follows
//! Docker: the last of several members counts, names of fields ignore case, keys of maps do not.

use std::fmt;

use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::Deserializer;
use serde_json::value::RawValue;

/// Members of an object, in their order
#[derive(Debug, Default)]
pub(crate) struct Object {
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    /// Original text, with quotes
    key: String,
    name: String,
    /// Original text
    value: String,
}

impl Object {
    /// Parses an object; returns nothing for other values
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Parses the object at the beginning of a text, and returns it with the rest of the text
    pub(crate) fn first(text: &str) -> Option<(Self, &str)> {
        let mut values = Deserializer::from_str(text).into_iter();
        let first = values.next()?.ok()?;
        Some((first, text.get(values.byte_offset()..)?))
    }

    /// Returns the text of a field; nothing if it is absent or null
    pub(crate) fn get(&self, field: &str) -> Option<&str> {
        self.value_at(self.find(field))
    }

    /// Returns the object in a field, empty if absent or null; nothing for a value of another type
    pub(crate) fn object(&self, field: &str) -> Option<Self> {
        self.get(field).map_or_else(|| Some(Self::default()), Self::parse)
    }

    /// Returns the value of a field, the default if absent or null; nothing for a value of another type
    pub(crate) fn read<T: DeserializeOwned + Default>(&self, field: &str) -> Option<T> {
        self.get(field)
            .map_or_else(|| Some(T::default()), |text| serde_json::from_str(text).ok())
    }

    /// Sets a field in its place, or appends it
    pub(crate) fn set(&mut self, field: &str, value: String) {
        let at = self.find(field);
        self.set_at(at, field, value);
    }

    /// Returns the text of a map's value; nothing if it is absent or null
    pub(crate) fn entry(&self, key: &str) -> Option<&str> {
        self.value_at(self.find_key(key))
    }

    /// Sets a map's value in its place, or appends it
    pub(crate) fn insert(&mut self, key: &str, value: String) {
        let at = self.find_key(key);
        self.set_at(at, key, value);
    }

    /// Removes a map's value
    pub(crate) fn remove(&mut self, key: &str) {
        self.members.retain(|member| member.name != key);
    }

    /// Returns the keys of a map
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(|member| member.name.as_str())
    }

    fn value_at(&self, at: Option<usize>) -> Option<&str> {
        let value = self.members.get(at?)?.value.as_str();
        (value != "null").then_some(value)
    }

    fn set_at(&mut self, at: Option<usize>, name: &str, value: String) {
        match at.and_then(|at| self.members.get_mut(at)) {
            Some(member) => member.value = value,
            None => self.members.push(Member {
                key: json(name),
                name: name.to_owned(),
                value,
            }),
        }
    }

    fn find(&self, field: &str) -> Option<usize> {
        self.members
            .iter()
            .rposition(|member| member.name.eq_ignore_ascii_case(field))
    }

    fn find_key(&self, key: &str) -> Option<usize> {
        self.members.iter().rposition(|member| member.name == key)
    }
}

/// The text of the object
impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (at, member) in self.members.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{}:{}", member.key, member.value)?;
        }
        f.write_str("}")
    }
}

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members)
    }
}

struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Object;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object, A::Error> {
        let mut members = Vec::new();
        while let Some((key, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            members.push(Member {
                key: key.get().to_owned(),
                // An invalid key never matches a lookup.
                name: serde_json::from_str(key.get()).unwrap_or_default(),
                value: value.get().to_owned(),
            });
        }
        Ok(Object { members })
    }
}

/// Serializes a value that always has a JSON form
pub(crate) fn json(value: &(impl Serialize + ?Sized)) -> String {
    serde_json::to_string(value).unwrap_or_else(|_| "null".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_keep_their_text() {
        let text = r#"{"b":1E400,"a":"\u0041\/","a":18446744073709551616,"\u00e9":[ 1, 2 ],"\ud800":-0}"#;
        assert_eq!(Object::parse(text).unwrap().to_string(), text);
        assert_eq!(Object::parse(" { } ").unwrap().to_string(), "{}");
        for text in ["", "null", "[]", "1", "\"a\"", "{", "{\"a\"}", "{} {}"] {
            assert!(Object::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn returns_text_after_the_object() {
        for (text, rest) in [("{}", ""), (" {}\n", "\n"), ("{} x", " x"), ("{}{}", "{}")] {
            assert_eq!(Object::first(text).unwrap().1, rest, "{text}");
        }
        assert!(Object::first("x {}").is_none());
    }

    #[test]
    fn lookup_of_fields_ignores_case_and_of_keys_does_not() {
        let mut object = Object::parse(r#"{"Dns":1,"dNS":2,"x":null,"\u0044ns":3,"y":4}"#).unwrap();
        assert_eq!(object.get("DNS"), Some("3"));
        assert_eq!(
            (object.entry("Dns"), object.entry("DNS"), object.entry("dNS")),
            (Some("3"), None, Some("2"))
        );
        assert_eq!((object.get("x"), object.get("z")), (None, None));
        object.set("dns", "5".to_owned());
        object.insert("DNS", "6".to_owned());
        object.set("x", "7".to_owned());
        object.set("z\"", "8".to_owned());
        assert_eq!(
            object.to_string(),
            r#"{"Dns":1,"dNS":2,"x":7,"\u0044ns":5,"y":4,"DNS":6,"z\"":8}"#
        );
    }

    #[test]
    fn distinguishes_absent_fields_and_wrong_types() {
        let object = Object::parse(r#"{"null":null,"text":"a","list":["a"],"object":{"a":1}}"#).unwrap();
        struct Case {
            field: &'static str,
            text: Option<&'static str>,
            list: Option<usize>,
            keys: Option<usize>,
        }
        for Case {
            field,
            text,
            list,
            keys,
        } in [
            Case {
                field: "absent",
                text: Some(""),
                list: Some(0),
                keys: Some(0),
            },
            Case {
                field: "null",
                text: Some(""),
                list: Some(0),
                keys: Some(0),
            },
            Case {
                field: "text",
                text: Some("a"),
                list: None,
                keys: None,
            },
            Case {
                field: "list",
                text: None,
                list: Some(1),
                keys: None,
            },
            Case {
                field: "object",
                text: None,
                list: None,
                keys: Some(1),
            },
        ] {
            assert_eq!(object.read::<String>(field).as_deref(), text, "{field}");
            assert_eq!(
                object.read::<Vec<String>>(field).map(|list| list.len()),
                list,
                "{field}"
            );
            assert_eq!(
                object.object(field).map(|object| object.keys().count()),
                keys,
                "{field}"
            );
        }
    }

    #[test]
    fn accepts_deep_values() {
        let deep = "[".repeat(200_000) + &"]".repeat(200_000);
        let object = Object::parse(&format!(r#"{{"a":{deep}}}"#)).unwrap();
        assert_eq!(object.get("a"), Some(deep.as_str()));
        assert_eq!(object.read::<Vec<serde_json::Value>>("a"), None);
    }
}
