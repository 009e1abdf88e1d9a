//! The program for one library. The documentation of `testing/frozen` shows the form for each kind of item.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::names::{self, Names, marked};
use super::syntax::{Syntax, angled, for_all};
use super::{item, list, text, variant};

/// Traits that outside code cannot name, or must not rely on
const INTERNAL_TRAITS: [&str; 3] = ["Drop", "StructuralPartialEq", "TrivialClone"];

/// Automatic traits that are part of the interface
const AUTO_TRAITS: [&str; 2] = ["Send", "Sync"];

/// Name for lifetimes that the implementation of a trait elides
const ANY_LIFETIME: &str = "'any";

/// Returns the unformatted program for a crate
pub(super) fn write(document: &Value, names: &Names) -> Result<String> {
    let mut program = Program {
        syntax: Syntax {
            document,
            names,
            owner: None,
            elided: None,
        },
        items: vec!["\nuse crate::any;".to_owned()],
        blocks: BTreeMap::new(),
        traits: BTreeMap::new(),
    };
    let mut seen = BTreeSet::new();
    let mut aliases = String::new();
    for (path, id) in names::exports(document) {
        let exported = item(document, id);
        let (kind, _content) = variant(&exported["inner"]);
        let is_first_path = exported["crate_id"] == 0 && seen.insert(id.to_string());
        if is_first_path && kind != "module" && kind != "macro" {
            program.add(&path, exported).with_context(|| path.clone())?;
        } else {
            aliases.push_str(&format!("use {path} as _;\n"));
        }
    }
    Ok(names::with_imports(&format!("{aliases}{}", program.finish())))
}

#[derive(Debug)]
struct Program<'a> {
    syntax: Syntax<'a>,
    /// Items of the module
    items: Vec<String>,
    /// Functions and constants about a type, by that type and the head of their block
    blocks: BTreeMap<(String, String), Vec<String>>,
    /// Bounds that types meet
    traits: BTreeMap<Implementor, BTreeSet<String>>,
}

/// A type with the generic parameters under which it implements traits
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Implementor {
    owner: String,
    parameters: String,
    clause: String,
}

impl Program<'_> {
    fn add(&mut self, path: &str, exported: &Value) -> Result<()> {
        let (kind, content) = variant(&exported["inner"]);
        let generics = self.syntax.generics(&content["generics"])?;
        let parameters = angled(&generics.declarations);
        let owner = format!("{}{}", marked(path), angled(&generics.names));
        let name = path.replace("::", "_").to_lowercase();
        match kind {
            "constant" => {
                let constant = self.syntax.of_type(&content["type"])?;
                self.items.push(format!("const _: {constant} = {path};"));
            }
            "static" => {
                let referent = self.syntax.of_type(&content["type"])?;
                self.items
                    .push(format!("const _: fn() -> &'static {referent} = || &{path};"));
            }
            "function" => self.items.push(call(self.syntax, &name, path, content)?),
            "type_alias" => {
                let target = self.syntax.of_type(&content["type"])?;
                self.items.push(format!(
                    "fn {name}{parameters}(value: {owner}) -> {target} {{ value }}"
                ));
            }
            "trait" => self.implement(path, content)?,
            "struct" | "enum" => {
                let syntax = Syntax {
                    owner: Some(&owner),
                    ..self.syntax
                };
                let shape = match kind {
                    "struct" => shape_of_struct(syntax, &marked(path), exported)?,
                    _enum => shape_of_enum(syntax, &marked(path), exported)?,
                };
                let head = format!("impl{parameters} Frozen<{owner}>{}", generics.clause);
                self.blocks.entry((owner, head)).or_default().extend(shape);
                for id in list(&content["impls"]) {
                    self.add_implementation(&item(self.syntax.document, id)["inner"]["impl"])?;
                }
            }
            kind => bail!("an item of the kind {kind} needs a form in {}", file!()),
        }
        Ok(())
    }

    fn add_implementation(&mut self, implementation: &Value) -> Result<()> {
        if !implementation["blanket_impl"].is_null() || implementation["is_negative"] == true {
            return Ok(());
        }
        let owner = self.syntax.of_type(&implementation["for"])?;
        if !implementation["trait"].is_null() {
            return self.add_trait(owner, implementation);
        }
        let syntax = Syntax {
            owner: Some(&owner),
            ..self.syntax
        };
        let qualifier = if owner.contains('<') {
            format!("<{owner}>")
        } else {
            owner.clone()
        };
        let mut members = Vec::new();
        for member in list(&implementation["items"]).map(|id| item(syntax.document, id)) {
            let name = text(&member["name"]);
            let path = format!("{qualifier}::{name}");
            members.push(match variant(&member["inner"]) {
                ("function", function) => call(syntax, name, &path, function)?,
                (_constant, constant) => {
                    format!("const {name}: {} = {path};", syntax.of_type(&constant["type"])?)
                }
            });
        }
        let generics = syntax.generics(&implementation["generics"])?;
        let head = format!(
            "impl{} Frozen<{owner}>{}",
            angled(&generics.declarations),
            generics.clause
        );
        self.blocks.entry((owner, head)).or_default().extend(members);
        Ok(())
    }

    fn add_trait(&mut self, owner: String, implementation: &Value) -> Result<()> {
        let name = text(&implementation["trait"]["path"])
            .rsplit("::")
            .next()
            .unwrap_or_default();
        // The conditions of an automatic trait may name private types.
        let is_conditional = list(&implementation["generics"]["where_predicates"])
            .next()
            .is_some();
        let is_automatic = implementation["is_synthetic"] == true;
        if INTERNAL_TRAITS.contains(&name)
            || (is_automatic && (is_conditional || !AUTO_TRAITS.contains(&name)))
        {
            return Ok(());
        }
        let syntax = Syntax {
            owner: Some(&owner),
            elided: Some(ANY_LIFETIME),
            ..self.syntax
        };
        let mut associated = Vec::new();
        for member in list(&implementation["items"]).map(|id| item(syntax.document, id)) {
            let name = text(&member["name"]);
            // The type of an iterator is a detail; `Item` has the rest.
            if let (("assoc_type", alias), false) = (variant(&member["inner"]), name == "IntoIter") {
                associated.push(format!("{name} = {}", syntax.of_type(&alias["type"])?));
            }
        }
        let bound = syntax.path(&implementation["trait"], associated)?;
        let mut generics = syntax.generics(&implementation["generics"])?;
        // Lifetimes that only the trait has move into the bound, so that it can stand beside the others.
        let is_of_the_trait = |name: &mut String| {
            name.starts_with('\'')
                && !owner.contains(name.as_str())
                && !generics.clause.contains(name.as_str())
        };
        let mut binder: Vec<String> = generics.declarations.extract_if(.., is_of_the_trait).collect();
        binder.extend(bound.contains(ANY_LIFETIME).then(|| ANY_LIFETIME.to_owned()));
        let implementor = Implementor {
            owner,
            parameters: angled(&generics.declarations),
            clause: generics.clause,
        };
        let bounds = self.traits.entry(implementor).or_default();
        bounds.insert(format!("{}{bound}", for_all(&binder)));
        Ok(())
    }

    /// Implements a trait with only its required items and, if it has others, again with all
    fn implement(&mut self, path: &str, described: &Value) -> Result<()> {
        let syntax = self.syntax;
        let mut required = Vec::new();
        let mut provided = Vec::new();
        for member in list(&described["items"]).map(|id| item(syntax.document, id)) {
            let name = text(&member["name"]);
            let (has_default, code) = match variant(&member["inner"]) {
                ("function", function) => {
                    let signature = syntax.signature(name, function)?.text;
                    (function["has_body"] == true, format!("{signature} {{ any() }}"))
                }
                ("assoc_type", alias) => (!alias["type"].is_null(), format!("type {name} = Model::{name};")),
                (_constant, constant) => {
                    let code = format!(
                        "const {name}: {} = Model::{name};",
                        syntax.of_type(&constant["type"])?
                    );
                    (!constant["value"].is_null(), code)
                }
            };
            if has_default {
                provided.push(code)
            } else {
                required.push(code)
            }
        }
        let mut forms = vec![("Minimal", required.clone())];
        if !provided.is_empty() {
            forms.push(("Complete", [required, provided].concat()));
        }
        let name = path.rsplit("::").next().unwrap_or_default();
        let path = marked(path);
        let supertraits = syntax.bounds(&described["bounds"])?;
        for (form, members) in forms {
            self.items.push(format!(
                "\nstruct {form}{name}<Model>(Model);\n\
                 impl<Model: {path}> {path} for {form}{name}<Model> where Self: {supertraits} {{\n{}\n}}",
                members.join("\n")
            ));
        }
        if described["is_dyn_compatible"] == true && list(&described["items"]).all(|id| self.is_function(id))
        {
            self.items.push(format!("const _: Option<&dyn {path}> = None;"));
        }
        Ok(())
    }

    fn is_function(&self, id: &Value) -> bool {
        variant(&item(self.syntax.document, id)["inner"]).0 == "function"
    }

    fn finish(mut self) -> String {
        self.items.push("\nstruct Frozen<T>(T);\n".to_owned());
        for ((_owner, head), members) in self.blocks {
            if !members.is_empty() {
                self.items.push(format!("{head} {{\n{}\n}}", members.join("\n")));
            }
        }
        self.items.push(String::new());
        self.items.extend(checks_of_traits(self.traits));
        self.items.join("\n")
    }
}

/// Returns functions that need each type to meet its bounds; types without parameters share them
fn checks_of_traits(traits: BTreeMap<Implementor, BTreeSet<String>>) -> Vec<String> {
    let mut checks = Vec::new();
    let mut by_bounds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (implementor, bounds) in traits {
        let Implementor {
            owner,
            parameters,
            clause,
        } = implementor;
        let bounds = Vec::from_iter(bounds).join(" + ");
        if parameters.is_empty() {
            by_bounds.entry(bounds).or_default().push(owner);
        } else {
            let name = format!("traits{}", checks.len());
            checks.push(format!(
                "fn {name}{parameters}(value: {owner}) -> impl {bounds}{clause} {{ value }}"
            ));
        }
    }
    for (bounds, owners) in by_bounds {
        let name = format!("traits{}", checks.len());
        let uses: Vec<String> = owners.iter().map(|owner| format!("{name}::<{owner}>")).collect();
        checks.push(format!(
            "fn {name}<T>() where T: {bounds} {{}}\nconst _: &[fn()] = &[{}];",
            uses.join(", ")
        ));
    }
    checks
}

/// Returns a function with the signature of the one at `path`, which it calls
fn call(syntax: Syntax<'_>, name: &str, path: &str, function: &Value) -> Result<String> {
    let signature = syntax.signature(name, function)?;
    let suffix = if function["header"]["is_async"] == true {
        ".await"
    } else {
        ""
    };
    Ok(format!(
        "{} {{ {path}{}{suffix} }}",
        signature.text, signature.call
    ))
}

/// Returns a literal or, if outside code cannot write one, a read of each public field
fn shape_of_struct(syntax: Syntax<'_>, path: &str, exported: &Value) -> Result<Option<String>> {
    let owner = syntax.owner.unwrap_or(path);
    let fields = Fields::of(syntax, exported, &exported["inner"]["struct"]["kind"])?;
    if fields.is_complete {
        return Ok(Some(format!(
            "fn _literal() -> {owner} {{ {} }}",
            fields.literal(path)
        )));
    }
    let reads = fields
        .public
        .iter()
        .map(|(name, kind)| format!("let _: {kind} = value.{name};"));
    let reads: String = reads.collect();
    Ok((!reads.is_empty()).then(|| format!("fn _fields(value: {owner}) {{ {reads} }}")))
}

/// Returns a match of all variants, and a literal of each that has fields
fn shape_of_enum(syntax: Syntax<'_>, path: &str, exported: &Value) -> Result<Option<String>> {
    let described = &exported["inner"]["enum"];
    let mut patterns = Vec::new();
    let mut literals = String::new();
    for member in list(&described["variants"]).map(|id| item(syntax.document, id)) {
        let path = format!("{path}::{}", text(&member["name"]));
        let fields = Fields::of(syntax, member, &member["inner"]["variant"]["kind"])?;
        if fields.is_complete && fields.form == Form::Unit {
            patterns.push(path);
            continue;
        }
        patterns.push(format!("{path} {{ .. }}"));
        if fields.is_complete {
            literals.push_str(&format!("{};", fields.literal(&path)));
        }
    }
    if is_non_exhaustive(exported) || described["has_stripped_variants"] == true {
        patterns.push("_".to_owned());
    }
    let owner = syntax.owner.unwrap_or(path);
    let patterns = patterns.join(" | ");
    Ok(Some(format!(
        "fn _variants(value: {owner}) {{ match value {{ {patterns} => {{}} }} {literals} }}"
    )))
}

/// The fields of a struct or of a variant
#[derive(Debug)]
struct Fields {
    form: Form,
    /// Names or positions, with their types
    public: Vec<(String, String)>,
    /// Outside code can write a literal
    is_complete: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Unit,
    Tuple,
    Named,
}

impl Fields {
    fn of(syntax: Syntax<'_>, owner: &Value, kind: &Value) -> Result<Self> {
        let (form, ids, has_private) = match variant(kind) {
            (_unit, Value::Null) => (Form::Unit, &Value::Null, false),
            ("tuple", ids) => (Form::Tuple, ids, list(ids).any(Value::is_null)),
            (_named, named) => (
                Form::Named,
                &named["fields"],
                named["has_stripped_fields"] == true,
            ),
        };
        let mut public = Vec::new();
        for field in list(ids)
            .filter(|id| !id.is_null())
            .map(|id| item(syntax.document, id))
        {
            let kind = syntax.of_type(&field["inner"]["struct_field"])?;
            public.push((text(&field["name"]).to_owned(), kind));
        }
        Ok(Self {
            form,
            public,
            is_complete: !has_private && !is_non_exhaustive(owner),
        })
    }

    fn literal(&self, path: &str) -> String {
        let values = self.public.iter().map(|(name, kind)| match self.form {
            Form::Named => format!("{name}: any::<{kind}>()"),
            Form::Unit | Form::Tuple => format!("any::<{kind}>()"),
        });
        let values = values.collect::<Vec<_>>().join(", ");
        match self.form {
            Form::Unit => path.to_owned(),
            Form::Tuple => format!("{path}({values})"),
            Form::Named => format!("{path} {{ {values} }}"),
        }
    }
}

fn is_non_exhaustive(described: &Value) -> bool {
    list(&described["attrs"]).any(|attribute| attribute == "non_exhaustive")
}
