//! JSON schemas of types whose JSON is text.

/// Implements `JsonSchema`: name of the type, description, and an example
macro_rules! text_schema {
    ($type:ident $description:literal $example:literal) => {
        impl schemars::JsonSchema for $type {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({
                    "type": "string",
                    "description": $description,
                    "examples": [$example],
                })
            }
        }
    };
}

pub(crate) use text_schema;

/// Schema of an address with its prefix length, or of a network
#[derive(Debug)]
pub(crate) struct Network;

text_schema!(Network "Address with its prefix length, or a network" "10.32.0.1/12");
