//! Outside programs that were written against the libraries of a release, and have to keep compiling.
//!
//! `cargo xtask freeze VERSION` writes them, and nobody edits them. They never run, and only clippy compiles them.
//!
//! | public item | its use | fails after |
//! |---|---|---|
//! | struct | a literal without `..`; with private fields, a read of the others | a change of its fields |
//! | enum | a match without a wildcard, and a literal of each variant | a change of its variants |
//! | function, constant | one with the same signature that uses it | a change of the signature |
//! | trait | an implementation | a new required item, or a change of a signature |
//! | implementation of a trait | a function with that bound | its removal |
//! | further path of an item | an import | its removal |
#![forbid(unsafe_code)]
#![allow(
    unused,
    deprecated,
    clippy::all,
    clippy::nursery,
    clippy::restriction,
    unused_qualifications
)]

#[cfg(clippy)]
mod moved;
#[cfg(clippy)]
#[rustfmt::skip]
mod v0_3_0;
#[cfg(clippy)]
#[rustfmt::skip]
mod v0_4_0;

/// Stands for a value of any type
fn any<T>() -> T {
    unreachable!("the programs never run")
}
