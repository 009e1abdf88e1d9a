//! Rust's syntax for the types, bounds and signatures that rustdoc describes.

use anyhow::{Result, bail};
use serde_json::Value;

use super::names::Names;
use super::{list, text, variant};

/// Name for the lifetime of `self`, which is elided in the results of methods only
const RECEIVER: &str = "'this";

/// The context of a type
#[derive(Debug, Clone, Copy)]
pub(super) struct Syntax<'a> {
    pub(super) document: &'a Value,
    pub(super) names: &'a Names,
    /// Replacement of `Self`; none inside the implementation of a trait
    pub(super) owner: Option<&'a str>,
    /// Name for elided lifetimes
    pub(super) elided: Option<&'a str>,
}

/// Generic parameters
#[derive(Debug, Default)]
pub(super) struct Generics {
    /// Their declarations, such as `T: Clone`
    pub(super) declarations: Vec<String>,
    /// Their names
    pub(super) names: Vec<String>,
    /// The `where` clause
    pub(super) clause: String,
}

/// The head of a function
#[derive(Debug)]
pub(super) struct Signature {
    /// All up to the body
    pub(super) text: String,
    /// Generic arguments and arguments that pass the parameters on: `::<T>(first, second)`
    pub(super) call: String,
}

impl Syntax<'_> {
    pub(super) fn of_type(self, described: &Value) -> Result<String> {
        Ok(match variant(described) {
            ("resolved_path", path) => self.path(path, Vec::new())?,
            ("generic", name) if name == "Self" => self.owner.unwrap_or("Self").to_owned(),
            ("generic" | "primitive", name) => text(name).to_owned(),
            ("tuple", elements) if list(elements).count() == 1 => format!("({},)", self.types(elements)?),
            ("tuple", elements) => format!("({})", self.types(elements)?),
            ("slice", element) => format!("[{}]", self.of_type(element)?),
            ("array", array) => format!("[{}; {}]", self.of_type(&array["type"])?, text(&array["len"])),
            ("impl_trait", bounds) => format!("impl {}", self.bounds(bounds)?),
            ("borrowed_ref", reference) => {
                let lifetime = reference["lifetime"].as_str().map(|name| self.lifetime(name));
                let lifetime = lifetime
                    .or_else(|| self.elided.map(str::to_owned))
                    .unwrap_or_default();
                let mutable = if reference["is_mutable"] == true {
                    "mut"
                } else {
                    ""
                };
                let target = self.of_type(&reference["type"])?;
                match target.starts_with("dyn ") || target.starts_with("impl ") {
                    true if target.contains(" + ") => format!("&{lifetime} {mutable} ({target})"),
                    true | false => format!("&{lifetime} {mutable} {target}"),
                }
            }
            ("dyn_trait", object) => {
                let mut bounds = each(&object["traits"], |bound| self.trait_bound(bound))?;
                bounds.extend(object["lifetime"].as_str().map(|name| self.lifetime(name)));
                format!("dyn {}", bounds.join(" + "))
            }
            ("function_pointer", pointer) => {
                let inner = Self { elided: None, ..self };
                let inputs = each(&pointer["sig"]["inputs"], |input| inner.of_type(&input[1]))?;
                format!(
                    "fn({}){}",
                    inputs.join(", "),
                    inner.result(&pointer["sig"]["output"])?
                )
            }
            ("qualified_path", path) => {
                format!("{}::{}", self.of_type(&path["self_type"])?, text(&path["name"]))
            }
            (kind, _content) => bail!("a type of the kind {kind} needs a form in {}", file!()),
        })
    }

    /// Returns a path with its generic arguments, and with further ones
    pub(super) fn path(self, path: &Value, further: Vec<String>) -> Result<String> {
        let name = self.names.path(self.document, &path["id"])?;
        let (kind, given) = variant(&path["args"]);
        if kind == "parenthesized" {
            let inner = Self { elided: None, ..self };
            let inputs = inner.types(&given["inputs"])?;
            return Ok(format!("{name}({inputs}){}", inner.result(&given["output"])?));
        }
        let mut arguments = each(&given["args"], |argument| match variant(argument) {
            ("lifetime", name) => Ok(self.lifetime(text(name))),
            ("const", constant) => Ok(text(&constant["expr"]).to_owned()),
            (_type, described) => self.of_type(described),
        })?;
        arguments.extend(each(&given["constraints"], |constraint| {
            let name = text(&constraint["name"]);
            Ok(match variant(&constraint["binding"]) {
                ("equality", term) => format!("{name} = {}", self.of_type(&term["type"])?),
                (_constraint, bounds) => format!("{name}: {}", self.bounds(bounds)?),
            })
        })?);
        arguments.extend(further);
        Ok(format!("{name}{}", angled(&arguments)))
    }

    pub(super) fn bounds(self, bounds: &Value) -> Result<String> {
        let bounds = each(bounds, |bound| match variant(bound) {
            ("outlives", name) => Ok(self.lifetime(text(name))),
            ("use", captured) => {
                let names = each(
                    captured,
                    |parameter| Ok(self.lifetime(text(variant(parameter).1))),
                )?;
                Ok(format!("use<{}>", names.join(", ")))
            }
            (_trait, bound) => self.trait_bound(bound),
        })?;
        Ok(bounds.join(" + "))
    }

    pub(super) fn generics(self, described: &Value) -> Result<Generics> {
        let mut generics = Generics::default();
        for parameter in list(&described["params"]) {
            let name = text(&parameter["name"]);
            let declaration = match variant(&parameter["kind"]) {
                // It stands for an `impl Trait` among the parameters of a function.
                ("type", kind) if kind["is_synthetic"] == true => continue,
                ("type", kind) => bounded(name, &self.bounds(&kind["bounds"])?),
                ("const", kind) => format!("const {name}: {}", self.of_type(&kind["type"])?),
                (_lifetime, kind) => bounded(name, &lifetimes(&kind["outlives"])),
            };
            generics.declarations.push(declaration);
            generics.names.push(name.to_owned());
        }
        let predicates = each(&described["where_predicates"], |predicate| {
            match variant(predicate) {
                ("lifetime_predicate", bound) => {
                    Ok(bounded(text(&bound["lifetime"]), &lifetimes(&bound["outlives"])))
                }
                (_of_type, bound) => Ok(bounded(
                    &self.of_type(&bound["type"])?,
                    &self.bounds(&bound["bounds"])?,
                )),
            }
        })?;
        if !predicates.is_empty() {
            generics.clause = format!(" where {}", predicates.join(", "));
        }
        Ok(generics)
    }

    /// Returns the signature of a function under a name; with an owner, `self` becomes the parameter `this`
    pub(super) fn signature(self, name: &str, function: &Value) -> Result<Signature> {
        let mut generics = self.generics(&function["generics"])?;
        let inputs = &function["sig"]["inputs"];
        let output = &function["sig"]["output"];
        let receiver = &inputs[0][1]["borrowed_ref"];
        let borrows_self = self.owner.is_some() && inputs[0][0] == "self" && !receiver.is_null();
        let of_self = Syntax {
            elided: borrows_self.then(|| receiver["lifetime"].as_str().unwrap_or(RECEIVER)),
            ..self
        };
        let result = of_self.result(output)?;
        let names_receiver = result.contains(RECEIVER);
        if names_receiver {
            generics.declarations.insert(0, RECEIVER.to_owned());
        }
        let mut parameters = Vec::new();
        let mut arguments = Vec::new();
        for (position, input) in list(inputs).enumerate() {
            let name = match text(&input[0]) {
                "self" if self.owner.is_some() => "this".to_owned(),
                name if name != "_"
                    && name
                        .chars()
                        .all(|letter| letter.is_alphanumeric() || letter == '_') =>
                {
                    name.to_owned()
                }
                _pattern => format!("argument{position}"),
            };
            let context = if position == 0 && names_receiver {
                of_self
            } else {
                self
            };
            parameters.push(format!("{name}: {}", context.of_type(&input[1])?));
            arguments.push(name);
        }
        let mut qualifiers = vec!["const", "async", "unsafe"];
        qualifiers.retain(|qualifier| function["header"][format!("is_{qualifier}")] == true);
        generics.names.retain(|name| !name.starts_with('\''));
        let separator = if generics.names.is_empty() { "" } else { "::" };
        Ok(Signature {
            text: format!(
                "{} fn {name}{}({}){result}{}",
                qualifiers.join(" "),
                angled(&generics.declarations),
                parameters.join(", "),
                generics.clause
            ),
            call: format!("{separator}{}({})", angled(&generics.names), arguments.join(", ")),
        })
    }

    fn trait_bound(self, bound: &Value) -> Result<String> {
        let binder = each(&bound["generic_params"], |parameter| {
            Ok(text(&parameter["name"]).to_owned())
        })?;
        let relaxed = if bound["modifier"] == "maybe" { "?" } else { "" };
        let path = self.path(&bound["trait"], Vec::new())?;
        Ok(format!("{}{relaxed}{path}", for_all(&binder)))
    }

    fn result(self, output: &Value) -> Result<String> {
        match output.is_null() {
            true => Ok(String::new()),
            false => Ok(format!(" -> {}", self.of_type(output)?)),
        }
    }

    fn types(self, types: &Value) -> Result<String> {
        Ok(each(types, |described| self.of_type(described))?.join(", "))
    }

    fn lifetime(self, name: &str) -> String {
        self.elided
            .filter(|_elided| name == "'_")
            .unwrap_or(name)
            .to_owned()
    }
}

/// Returns `<A, B>`, or nothing without elements
pub(super) fn angled(elements: &[String]) -> String {
    match elements {
        [] => String::new(),
        [_, ..] => format!("<{}>", elements.join(", ")),
    }
}

/// Returns `for<'a> `, or nothing without lifetimes
pub(super) fn for_all(lifetimes: &[String]) -> String {
    match lifetimes {
        [] => String::new(),
        [_, ..] => format!("for{} ", angled(lifetimes)),
    }
}

fn bounded(name: &str, bounds: &str) -> String {
    match bounds {
        "" => name.to_owned(),
        bounds => format!("{name}: {bounds}"),
    }
}

fn lifetimes(names: &Value) -> String {
    list(names).map(text).collect::<Vec<_>>().join(" + ")
}

fn each(elements: &Value, write: impl FnMut(&Value) -> Result<String>) -> Result<Vec<String>> {
    list(elements).map(write).collect()
}
