//! One line for each thing that outside code can rely on, so that an addition changes no line.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "syn has many kinds of items, and may add some"
)]

use std::collections::BTreeMap;

use proc_macro2::{Delimiter, TokenTree};
use quote::{ToTokens, quote};
use releases::Facts;
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Fields, FnArg, ImplItem, Item, ItemImpl, ReceiverKind, Signature, Token, TraitItem, Type,
};

use super::LIBRARIES;
use super::modules::{Modules, Place, header, is_built, is_public};

struct Listing<'a> {
    modules: &'a Modules,
    /// The blocks `impl` of each type; one for a type of another project belongs to the types in its trait
    implementations: BTreeMap<Place, Vec<&'a ItemImpl>>,
    /// The crate that is being listed is one of the libraries
    keeps_shapes: bool,
    lines: Facts,
}

/// Returns the lines for all public paths of these crates
pub(super) fn of(modules: &Modules, crates: &[String]) -> Facts {
    let mut listing = Listing {
        modules,
        implementations: implementations(modules),
        keeps_shapes: false,
        lines: Facts::new(),
    };
    for name in crates {
        listing.keeps_shapes = LIBRARIES.contains(&name.as_str());
        listing.module(name, std::slice::from_ref(name));
    }
    listing.lines
}

fn implementations(modules: &Modules) -> BTreeMap<Place, Vec<&ItemImpl>> {
    let mut all: BTreeMap<Place, Vec<_>> = BTreeMap::new();
    for (module, content) in &modules.0 {
        for item in &content.items {
            let Item::Impl(block) = item else { continue };
            let mut places = Vec::new();
            if let Type::Path(own) = &*block.self_ty {
                let path = Vec::from_iter(own.path.segments.iter().map(|segment| segment.ident.to_string()));
                places.extend(modules.resolve(module, &path, 0));
            }
            if !places.iter().any(|place| place[0] == module[0])
                && let Some((implemented, _for)) = &block.trait_
            {
                let own = &block.self_ty;
                let names = quote!(#implemented #own)
                    .into_iter()
                    .map(|token| [token.to_string()]);
                places = names
                    .flat_map(|name| modules.resolve(module, &name, 0))
                    .filter(|place| place[0] == module[0])
                    .collect();
            }
            for place in places.into_iter().filter(|_place| is_built(&block.attrs)) {
                all.entry(place).or_default().push(block);
            }
        }
    }
    all
}

impl Listing<'_> {
    fn module(&mut self, path: &str, module: &[String]) {
        for (name, place) in self.modules.exports(module) {
            let path = format!("{path}::{name}");
            self.lines.insert(path.clone());
            let Some((own_name, parent)) = place.split_last() else {
                continue;
            };
            for item in self
                .modules
                .0
                .get(parent)
                .into_iter()
                .flat_map(|parent| &parent.items)
            {
                if let Some((found, visibility, attributes)) = header(item)
                    && found == own_name
                    && is_public(visibility)
                {
                    self.item(&path, &place, item);
                    self.derives(&path, attributes);
                }
            }
            for block in self.implementations.get(&place).cloned().unwrap_or_default() {
                self.implementation(&path, own_name, block);
            }
        }
    }

    fn item(&mut self, path: &str, place: &[String], item: &Item) {
        match item {
            Item::Mod(_) => self.module(path, place),
            Item::Fn(function) => self.function(path, &function.sig),
            Item::Const(constant) => self.add(path, "const", &constant.ty),
            Item::Static(value) => self.add(path, "static", &value.ty),
            Item::Type(alias) => self.add(path, "=", &alias.ty),
            Item::Struct(definition) => {
                self.add(path, "struct", &definition.generics);
                self.fields(path, &definition.fields, &definition.attrs, false);
            }
            Item::Enum(definition) => {
                self.add(path, "enum", &definition.generics);
                for variant in &definition.variants {
                    let path = format!("{path}::{}", variant.ident);
                    self.fields(&path, &variant.fields, &variant.attrs, true);
                    self.lines.insert(path);
                }
                self.shape(path, &definition.attrs, definition.variants.len(), "variants");
            }
            Item::Trait(definition) => {
                let syn::ItemTrait {
                    generics,
                    supertraits,
                    ..
                } = definition;
                self.add(path, "trait", &quote!(#generics #supertraits));
                let required = definition
                    .items
                    .iter()
                    .filter(|member| self.member_of_trait(path, member))
                    .count();
                self.shape(path, &[], required, "required members");
            }
            _ => {}
        }
    }

    /// Returns true if each implementation has to have it
    fn member_of_trait(&mut self, path: &str, member: &TraitItem) -> bool {
        match member {
            TraitItem::Fn(method) => {
                self.function(&format!("{path}::{}", method.sig.ident), &method.sig);
                method.default.is_none()
            }
            TraitItem::Const(constant) => {
                self.add(&format!("{path}::{}", constant.ident), "const", &constant.ty);
                constant.default.is_none()
            }
            TraitItem::Type(associated) => {
                self.add(
                    &format!("{path}::{}", associated.ident),
                    "type",
                    &associated.bounds,
                );
                true
            }
            _ => false,
        }
    }

    fn fields(&mut self, path: &str, fields: &Fields, attributes: &[Attribute], are_public: bool) {
        let is_visible = |field: &syn::Field| are_public || is_public(&field.vis);
        for (field, member) in fields
            .iter()
            .zip(fields.members())
            .filter(|(field, _)| is_visible(field))
        {
            self.add(&format!("{path}.{}", text(&member)), "is", &field.ty);
        }
        if fields.iter().all(is_visible) {
            self.shape(path, attributes, fields.len(), "fields");
        }
    }

    /// Outside code builds and matches a type that is exhaustive, so it must not grow
    fn shape(&mut self, path: &str, attributes: &[Attribute], count: usize, members: &str) {
        if self.keeps_shapes
            && !attributes
                .iter()
                .any(|attribute| attribute.path().is_ident("non_exhaustive"))
        {
            self.lines
                .insert(format!("{path} with exactly {count} {members}"));
        }
    }

    fn derives(&mut self, path: &str, attributes: &[Attribute]) {
        for attribute in attributes
            .iter()
            .filter(|attribute| attribute.path().is_ident("derive"))
        {
            let traits = attribute.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated);
            traits
                .iter()
                .flatten()
                .for_each(|derived| self.add(path, "impl", derived));
        }
    }

    fn implementation(&mut self, path: &str, own_name: &str, block: &ItemImpl) {
        if let Some((implemented, _for)) = &block.trait_ {
            // A derived trait has the same line.
            let mut line = format!("{path} impl {}", text(implemented).replace("<'de>", ""));
            let own = text(&block.self_ty);
            if own.split('<').next() != Some(own_name) {
                line += &format!(" for {own}");
            }
            for member in &block.items {
                if let ImplItem::Type(associated) = member {
                    self.add(&line, &format!("with {} =", associated.ident), &associated.ty);
                }
            }
            self.lines.insert(line);
        }
        for member in &block.items {
            match member {
                ImplItem::Fn(method) if is_public(&method.vis) && is_built(&method.attrs) => {
                    self.function(&format!("{path}::{}", method.sig.ident), &method.sig);
                }
                ImplItem::Const(constant) if is_public(&constant.vis) && is_built(&constant.attrs) => {
                    self.add(&format!("{path}::{}", constant.ident), "const", &constant.ty);
                }
                _ => {}
            }
        }
    }

    fn function(&mut self, path: &str, signature: &Signature) {
        let Signature {
            asyncness,
            safety,
            generics,
            output,
            ..
        } = signature;
        let bounds = &generics.where_clause;
        let inputs = signature.inputs.iter().map(|input| match input {
            FnArg::Receiver(receiver) => match &receiver.kind {
                ReceiverKind::Reference(_, lifetime, mutability) => quote!(self: &#lifetime #mutability Self),
                ReceiverKind::Typed(_, ty) => quote!(self: #ty),
                ReceiverKind::Value | _ => quote!(self: Self),
            },
            FnArg::Typed(parameter) => parameter.ty.to_token_stream(),
        });
        self.add(
            path,
            "is",
            &quote!(#asyncness #safety fn #generics (#(#inputs),*) #output #bounds),
        );
        self.lines
            .extend(signature.constness.map(|_keyword| format!("{path} is const")));
    }

    fn add(&mut self, path: &str, verb: &str, detail: &impl ToTokens) {
        self.lines
            .insert(format!("{path} {verb} {}", text(detail)).trim_end().to_owned());
    }
}

/// Prints code without the modules of types and without trailing commas, which change with imports and formatting
fn text(code: &impl ToTokens) -> String {
    let mut words: Vec<String> = Vec::new();
    for token in code.to_token_stream() {
        words.push(match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Bracket => {
                format!("[{}]", text(&group.stream()))
            }
            TokenTree::Group(group) => format!("({})", text(&group.stream())),
            other => other.to_string(),
        });
        if let [.., module, first, second] = &words[..]
            && module.starts_with(char::is_lowercase)
            && first == ":"
            && second == ":"
        {
            words.truncate(words.len() - 3);
        }
    }
    let is_of_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut text = String::new();
    for word in words {
        if text.ends_with(',') || text.ends_with(is_of_name) && word.starts_with(is_of_name) {
            text.push(' ');
        }
        text += &word;
    }
    text.trim_end_matches(',').replace(", >", ">")
}
