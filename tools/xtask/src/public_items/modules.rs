//! The modules of crates, and the items that their names stand for.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::{ToTokens as _, quote};
use syn::{Attribute, Item, ItemMacro, UseTree, Visibility};

/// Maximum length of a chain of imports; globs can form circles
const DEPTH_LIMIT: usize = 8;

/// The place of a definition, beginning with its crate
pub(super) type Place = Vec<String>;

#[derive(Default)]
pub(super) struct Modules(pub(super) BTreeMap<Place, Module>);

#[derive(Default)]
pub(super) struct Module {
    pub(super) items: Vec<Item>,
    bindings: BTreeMap<String, Vec<Binding>>,
}

struct Binding {
    is_public: bool,
    /// None for a definition in the module itself
    import: Option<Vec<String>>,
}

/// The name under which a module has its imports of whole modules
const GLOB: &str = "*";

impl Modules {
    pub(super) fn add_crate(&mut self, name: &str, source: &Path) -> Result<()> {
        self.add(vec![name.to_owned()], parse(&source.join("lib.rs"))?, source)
    }

    fn add(&mut self, place: Place, items: Vec<Item>, folder: &Path) -> Result<()> {
        let mut module = Module::default();
        for mut item in expand_all(items)? {
            if let Item::Use(import) = &item
                && is_built(&import.attrs)
            {
                module.import(&import.tree, Vec::new(), is_public(&import.vis));
            }
            if let Some((name, visibility, attributes)) = header(&item) {
                if !is_built(attributes) {
                    continue;
                }
                module.bind(name.to_string(), is_public(visibility), None);
            }
            if let Item::Mod(child) = &mut item {
                let name = child.ident.to_string();
                let folder = folder.join(&name);
                let items = match child.content.take() {
                    Some((_braces, items)) => items,
                    None if folder.join("mod.rs").exists() => parse(&folder.join("mod.rs"))?,
                    None => parse(&folder.with_extension("rs"))?,
                };
                self.add(joined(&place, &name), items, &folder)?;
            }
            module.items.push(item);
        }
        self.0.insert(place, module);
        Ok(())
    }

    /// Returns the public names of a module, each with the place of its definition
    pub(super) fn exports(&self, module: &[String]) -> Vec<(String, Place)> {
        let mut exports = Vec::new();
        for (name, bindings) in self.0.get(module).into_iter().flat_map(|found| &found.bindings) {
            for binding in bindings.iter().filter(|binding| binding.is_public) {
                for place in self.follow(module, name, binding, 0) {
                    match name.as_str() {
                        GLOB => exports.extend(self.exports(&place)),
                        _ => exports.push((name.clone(), place)),
                    }
                }
            }
        }
        exports
    }

    /// Returns the definitions that a path in a module stands for; a module and a function can share a name
    pub(super) fn resolve(&self, module: &[String], path: &[String], depth: usize) -> BTreeSet<Place> {
        let mut places = BTreeSet::from([module.to_vec()]);
        for (position, name) in path.iter().enumerate() {
            let step = |place: Place| match name.as_str() {
                "crate" => BTreeSet::from([place[..1].to_vec()]),
                "super" => BTreeSet::from([place[..place.len() - 1].to_vec()]),
                "self" => BTreeSet::from([place]),
                // The items of other projects are known only by their paths.
                _ if !self.0.contains_key(&place[..1]) => BTreeSet::from([joined(&place, name)]),
                _ => self.look_up(&place, name, depth, position > 0 || path.len() == 1),
            };
            places = places.into_iter().flat_map(step).collect();
            if position == 0 && places.is_empty() {
                places.insert(vec![name.clone()]);
            }
        }
        places
    }

    fn look_up(&self, module: &[String], name: &str, depth: usize, searches_globs: bool) -> BTreeSet<Place> {
        let Some(Module { bindings, .. }) = self.0.get(module).filter(|_module| depth < DEPTH_LIMIT) else {
            return BTreeSet::new();
        };
        let places_of = |name| {
            let bound = bindings.get(name).into_iter().flatten();
            bound.flat_map(move |binding| self.follow(module, name, binding, depth))
        };
        match bindings.contains_key(name) || !searches_globs {
            true => places_of(name).collect(),
            false => places_of(GLOB)
                .flat_map(|other| self.look_up(&other, name, depth + 1, true))
                .collect(),
        }
    }

    fn follow(&self, module: &[String], name: &str, binding: &Binding, depth: usize) -> BTreeSet<Place> {
        match &binding.import {
            Some(path) => self.resolve(module, path, depth + 1),
            None => BTreeSet::from([joined(module, name)]),
        }
    }
}

impl Module {
    fn bind(&mut self, name: String, is_public: bool, import: Option<Vec<String>>) {
        self.bindings
            .entry(name)
            .or_default()
            .push(Binding { is_public, import });
    }

    fn import(&mut self, tree: &UseTree, path: Vec<String>, is_public: bool) {
        let with = |name: &syn::Ident| joined(&path, &name.to_string());
        match tree {
            UseTree::Path(inner) => self.import(&inner.tree, with(&inner.ident), is_public),
            UseTree::Name(last) if last.ident == "self" => {
                self.bind(path.last().cloned().unwrap_or_default(), is_public, Some(path))
            }
            UseTree::Name(last) => self.bind(last.ident.to_string(), is_public, Some(with(&last.ident))),
            UseTree::Rename(last) => self.bind(last.rename.to_string(), is_public, Some(with(&last.ident))),
            UseTree::Glob(_) => self.bind(GLOB.to_owned(), is_public, Some(joined(&path, "self"))),
            UseTree::Group(group) => group
                .items
                .iter()
                .for_each(|tree| self.import(tree, path.clone(), is_public)),
        }
    }
}

/// Returns the name, the visibility and the attributes of an item that defines a name
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other items define no name, and syn may add some"
)]
pub(super) fn header(item: &Item) -> Option<(&syn::Ident, &Visibility, &[Attribute])> {
    Some(match item {
        Item::Const(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Enum(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Fn(it) => (&it.sig.ident, &it.vis, &it.attrs),
        Item::Mod(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Static(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Struct(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Trait(it) => (&it.ident, &it.vis, &it.attrs),
        Item::Type(it) => (&it.ident, &it.vis, &it.attrs),
        _ => return None,
    })
}

pub(super) const fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Returns false for an item that exists only for tests or fuzzing
pub(super) fn is_built(attributes: &[Attribute]) -> bool {
    let conditions = attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("cfg"));
    let mut texts = conditions.map(|condition| condition.meta.to_token_stream().to_string());
    texts.all(|text| text.contains("not") || !(text.contains("test") || text.contains("fuzzing")))
}

fn joined(place: &[String], name: &str) -> Place {
    [place, &[name.to_owned()]].concat()
}

fn parse(file: &Path) -> Result<Vec<Item>> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(syn::parse_file(&text)
        .with_context(|| format!("cannot parse {}", file.display()))?
        .items)
}

fn expand_all(items: Vec<Item>) -> Result<Vec<Item>> {
    let mut expanded = Vec::new();
    for item in items {
        if let Item::Macro(call) = &item {
            expanded.extend(syn::parse2::<syn::File>(expand(call))?.items);
        } else {
            expanded.push(item);
        }
    }
    Ok(expanded)
}

/// Returns the outline of what one of this project's macros defines
fn expand(call: &ItemMacro) -> TokenStream {
    let tokens = Vec::from_iter(call.mac.tokens.clone());
    let names = |tokens: TokenStream| {
        tokens
            .into_iter()
            .filter(|token| matches!(token, TokenTree::Ident(_)))
    };
    let first_name = names(call.mac.tokens.clone()).next();
    let called = call
        .mac
        .path
        .segments
        .last()
        .map(|segment| segment.ident.to_string());
    match (called.as_deref(), tokens.last()) {
        (Some("serde_by_text" | "checked"), _) => {
            quote!(impl Serialize for #first_name {} impl Deserialize for #first_name {})
        }
        (Some("reasons"), Some(TokenTree::Group(rows))) if rows.delimiter() == Delimiter::Brace => {
            let variants = names(rows.stream());
            quote!(pub enum #first_name { #(#variants),* })
        }
        (Some("calls"), _) => {
            let variants = names(call.mac.tokens.clone());
            quote!(pub enum Call { #(#variants),* })
        }
        // A row is `NAME: METHOD "path", Request => Response as Schema;`.
        (Some("routes"), _) => {
            let rows = tokens.split(|token| token.to_string() == ";");
            let route = |row: &[TokenTree]| {
                let name = names(row.iter().cloned().collect()).next()?;
                let types = row.iter().skip_while(|token| token.to_string() != ",").skip(1);
                let types = types.take_while(|token| token.to_string() != "as");
                Some(quote!(pub static #name: route!(#(#types)*) = ();))
            };
            rows.filter_map(route).collect()
        }
        (_, _) => TokenStream::new(),
    }
}
