//! Invisible characters, and serialization as text in readable formats and by value in binary ones.

/// Returns true for characters that change the display of the surrounding text: control characters, and Unicode's
/// format characters (category Cf), which can reverse or hide it
pub fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{600}'..='\u{605}' | '\u{61c}' | '\u{6dd}' | '\u{70f}' | '\u{890}'..='\u{891}' | '\u{8e2}'
            | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
            | '\u{fff9}'..='\u{fffb}' | '\u{110bd}' | '\u{110cd}' | '\u{13430}'..='\u{1343f}'
            | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e007f}')
}

/// Implements `JsonSchema` for types whose JSON is their `Display` form
macro_rules! text_schema {
    ($type:ty) => {
        #[cfg(feature = "schema")]
        impl schemars::JsonSchema for $type {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string" })
            }
        }
    };
}
pub(crate) use text_schema;

/// Implements `Serialize` and `Deserialize`: the `Display` form in human-readable formats, the value of `$into` and
/// `$from` in others.
macro_rules! serde_by_text {
    ($type:ty, $repr:ty, |$value:ident| $into:expr, |$raw:ident| $from:expr) => {
        $crate::text::text_schema!($type);

        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.collect_str(self)
                } else {
                    let $value = self;
                    serde::Serialize::serialize(&$into, serializer)
                }
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                if deserializer.is_human_readable() {
                    let text = <std::borrow::Cow<'de, str> as serde::Deserialize>::deserialize(deserializer)?;
                    text.parse().map_err(serde::de::Error::custom)
                } else {
                    let $raw = <$repr as serde::Deserialize>::deserialize(deserializer)?;
                    $from.map_err(serde::de::Error::custom)
                }
            }
        }
    };
}
pub(crate) use serde_by_text;
