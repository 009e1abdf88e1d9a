//! Check for import circles: no circle of imports leads over more than two modules of a crate.
//!
//! Two modules may import from each other, as a module and its parent often do. A module that only hands on an item
//! (`pub use`) does not count as a part of a circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use syn::visit::{self, Visit};

use crate::build::Workspace;

/// Maximum length of a chain of imports that hand on one item
const MAX_REEXPORTS: usize = 8;

/// Path of a module from the root of its crate, which has an empty one
type ModulePath = Vec<String>;

/// Fails with a circle for each import that is part of one
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut found = Vec::new();
    for package in &workspace.packages {
        let sources = package.manifest_path.with_file_name("src");
        for root in ["lib.rs", "main.rs"] {
            let root = sources.join(root);
            if root.exists() {
                let circles = Modules::read(&root)?.imports().circles();
                found.extend(circles.iter().map(|circle| format!("{}: {circle}", package.name)));
            }
        }
    }
    ensure!(
        found.is_empty(),
        "import circles over more than two modules:\n{}",
        found.join("\n")
    );
    Ok(())
}

/// The modules of a crate without its tests
#[derive(Default)]
struct Modules(BTreeMap<ModulePath, Module>);

#[derive(Default)]
struct Module {
    /// Paths of imported items by the names that they have in this module
    imported: BTreeMap<String, Vec<String>>,
    /// Modules from which all items are imported
    globs: Vec<Vec<String>>,
    /// Names of the items that this module defines
    defined: BTreeSet<String>,
    /// All paths in this module
    used: Vec<Vec<String>>,
}

impl Modules {
    fn read(root: &Path) -> Result<Self> {
        let mut modules = Self::default();
        let directory = root.parent().context("a file without a directory")?;
        modules.read_file(root, directory, ModulePath::new())?;
        Ok(modules)
    }

    /// Reads a module and those that it declares, which are in `directory`
    fn read_file(&mut self, file: &Path, directory: &Path, path: ModulePath) -> Result<()> {
        let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let items = syn::parse_file(&text)
            .with_context(|| format!("cannot parse {}", file.display()))?
            .items;
        for name in self.add(path.clone(), &items) {
            let candidates: [PathBuf; 2] = [
                directory.join(format!("{name}.rs")),
                directory.join(&name).join("mod.rs"),
            ];
            let file = candidates.iter().find(|file| file.exists());
            let file =
                file.with_context(|| format!("no file of module {name} in {}", directory.display()))?;
            let child = path.iter().cloned().chain([name.clone()]).collect();
            self.read_file(file, &directory.join(&name), child)?;
        }
        Ok(())
    }

    /// Adds a module, and returns the names of the modules in other files that it declares
    fn add(&mut self, path: ModulePath, items: &[syn::Item]) -> Vec<String> {
        let mut module = Module::default();
        let mut declared = Vec::new();
        for item in items {
            if let syn::Item::Mod(child) = item
                && child.content.is_none()
                && !is_test(&child.attrs)
            {
                declared.push(child.ident.to_string());
            } else {
                module.visit_item(item);
            }
        }
        self.0.insert(path, module);
        declared
    }

    /// Returns the module that defines an item, if it is in this crate
    fn definition(&self, from: &ModulePath, path: &[String], depth: usize) -> Option<ModulePath> {
        let mut module = from.clone();
        let mut rest = path;
        while let Some((first, next)) = rest.split_first() {
            match first.as_str() {
                "crate" => module.clear(),
                "self" => {}
                "super" => {
                    module.pop();
                }
                name => {
                    let child = module.iter().cloned().chain([name.to_owned()]).collect();
                    if self.0.contains_key(&child) {
                        module = child;
                    } else if let Some(import) = self.0.get(&module)?.imported.get(name)
                        && depth < MAX_REEXPORTS
                    {
                        let full: Vec<String> = import.iter().chain(next).cloned().collect();
                        return self.definition(&module, &full, depth + 1);
                    } else if let Some(source) = self.source_of_glob(&module, name, depth) {
                        return Some(source);
                    } else {
                        // An item of this module, or of another crate
                        return (rest.len() < path.len()).then_some(module);
                    }
                }
            }
            rest = next;
        }
        Some(module)
    }

    /// Returns the module that defines an item which `module` imports with all others
    fn source_of_glob(&self, module: &ModulePath, name: &str, depth: usize) -> Option<ModulePath> {
        let imported = &self.0.get(module)?.globs;
        if depth == MAX_REEXPORTS || self.0.get(module)?.defined.contains(name) {
            return None;
        }
        let mut sources = imported
            .iter()
            .filter_map(|path| self.definition(module, path, depth + 1));
        sources.find(|source| {
            let source = self.0.get(source);
            source.is_some_and(|source| source.defined.contains(name))
        })
    }

    fn imports(&self) -> Imports {
        let mut imports = Imports::default();
        for (path, module) in &self.0 {
            for used in &module.used {
                if let Some(definition) = self.definition(path, used, 0)
                    && definition != *path
                {
                    imports.0.entry(path.clone()).or_default().insert(definition);
                }
            }
        }
        imports
    }
}

impl Module {
    /// Adds the paths of an import, by the name that each has here
    fn import(&mut self, tree: &syn::UseTree, prefix: &[String], is_public: bool) {
        let with = |name: &syn::Ident| {
            prefix
                .iter()
                .cloned()
                .chain([name.to_string()])
                .collect::<Vec<_>>()
        };
        let (name, path) = match tree {
            syn::UseTree::Path(tree) => return self.import(&tree.tree, &with(&tree.ident), is_public),
            syn::UseTree::Group(group) => {
                return group
                    .items
                    .iter()
                    .for_each(|item| self.import(item, prefix, is_public));
            }
            syn::UseTree::Name(tree) if tree.ident == "self" => (prefix.last().cloned(), prefix.to_vec()),
            syn::UseTree::Name(tree) => (Some(tree.ident.to_string()), with(&tree.ident)),
            syn::UseTree::Rename(tree) => (Some(tree.rename.to_string()), with(&tree.ident)),
            syn::UseTree::Glob(_) => {
                self.globs.push(prefix.to_vec());
                (None, prefix.to_vec())
            }
        };
        if !is_public {
            self.used.push(path.clone());
        }
        self.imported.extend(name.map(|name| (name, path)));
    }
}

impl<'ast> Visit<'ast> for Module {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        self.defined.extend(name_of(item).map(ToString::to_string));
        visit::visit_item(self, item);
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        if !is_test(&item.attrs) {
            let is_public = !matches!(item.vis, syn::Visibility::Inherited);
            self.import(&item.tree, &[], is_public);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    /// Skips the path in `pub(super)`
    fn visit_visibility(&mut self, _visibility: &'ast syn::Visibility) {}

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.used.push(
            path.segments
                .iter()
                .map(|segment| segment.ident.to_string())
                .collect(),
        );
        visit::visit_path(self, path);
    }
}

/// Returns the name of an item that other modules can import
fn name_of(item: &syn::Item) -> Option<&syn::Ident> {
    if let syn::Item::Struct(item) = item {
        Some(&item.ident)
    } else if let syn::Item::Enum(item) = item {
        Some(&item.ident)
    } else if let syn::Item::Fn(item) = item {
        Some(&item.sig.ident)
    } else if let syn::Item::Trait(item) = item {
        Some(&item.ident)
    } else if let syn::Item::Type(item) = item {
        Some(&item.ident)
    } else if let syn::Item::Const(item) = item {
        Some(&item.ident)
    } else if let syn::Item::Static(item) = item {
        Some(&item.ident)
    } else {
        None
    }
}

fn is_test(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let condition = attribute.parse_args::<syn::Path>();
        attribute.path().is_ident("cfg") && condition.is_ok_and(|condition| condition.is_ident("test"))
    })
}

/// Modules from which each module imports
#[derive(Default)]
struct Imports(BTreeMap<ModulePath, BTreeSet<ModulePath>>);

impl Imports {
    /// Returns the shortest circle over more than two modules for each import that is in one
    fn circles(&self) -> BTreeSet<String> {
        let mut circles = BTreeSet::new();
        for (from, targets) in &self.0 {
            for to in targets {
                let Some(mut circle) = self.way_back(from, to) else {
                    continue;
                };
                let first = circle.iter().enumerate().min_by_key(|(_, module)| *module);
                let first = first.map_or(0, |(index, _)| index);
                circle.rotate_left(first);
                let names: Vec<String> = circle.iter().map(name).collect();
                circles.insert(names.join(" -> "));
            }
        }
        circles
    }

    /// Returns the modules on the shortest way from `to` back to `from`, without a direct import
    fn way_back(&self, from: &ModulePath, to: &ModulePath) -> Option<Vec<ModulePath>> {
        let mut previous: BTreeMap<&ModulePath, &ModulePath> = BTreeMap::new();
        let mut queue = VecDeque::from([to]);
        while let Some(module) = queue.pop_front() {
            for next in self.0.get(module).into_iter().flatten() {
                if (module == to && next == from) || next == to || previous.contains_key(next) {
                    continue;
                }
                previous.insert(next, module);
                queue.push_back(next);
            }
        }
        let mut way = vec![from.clone()];
        let mut module = *previous.get(from)?;
        while module != to {
            way.push(module.clone());
            module = previous.get(module)?;
        }
        way.push(to.clone());
        way[1..].reverse();
        Some(way)
    }
}

fn name(module: &ModulePath) -> String {
    if module.is_empty() {
        "crate".to_owned()
    } else {
        module.join("::")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the modules of a crate with these sources
    fn modules(sources: &[(&str, &str)]) -> Modules {
        let mut modules = Modules::default();
        for (path, text) in sources {
            let path = path.split("::").filter(|name| !name.is_empty());
            let items = syn::parse_file(text).unwrap().items;
            modules.add(path.map(str::to_owned).collect(), &items);
        }
        modules
    }

    #[test]
    fn finds_a_circle_over_three_modules() {
        let modules = modules(&[
            ("", "mod a; mod b; mod c;"),
            ("a", "use crate::b::B;"),
            ("b", "pub struct B(super::c::C);"),
            ("c", "use super::a;\n fn f() { a::g() }"),
        ]);
        assert_eq!(
            modules.imports().circles().into_iter().collect::<Vec<_>>(),
            ["a -> b -> c"]
        );
    }

    #[test]
    fn follows_an_item_that_is_handed_on_to_its_definition() {
        let modules = modules(&[
            ("", "mod a; mod b; mod c; pub use b::B; pub use c::*;"),
            ("a", "use crate::{B, C};\n fn f(b: B) -> C { b.into() }"),
            ("b", "pub struct B;"),
            ("c", "pub struct C;"),
        ]);
        let imports = modules.imports();
        assert_eq!(imports.0.len(), 1);
        let defining = ["b", "c"].map(|name| vec![name.to_owned()]);
        assert_eq!(imports.0[&vec!["a".to_owned()]], BTreeSet::from(defining));
    }

    #[test]
    fn allows_two_modules_that_import_from_each_other() {
        let modules = modules(&[
            ("", "mod a; mod b; struct Shared; fn f() { a::f(); b::f() }"),
            ("a", "use super::Shared;"),
            (
                "b",
                "use super::Shared;\n #[cfg(test)] mod tests { use crate::a::f; }",
            ),
        ]);
        assert!(modules.imports().circles().is_empty());
    }
}
