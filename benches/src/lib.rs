//! Benchmarks.
//!
//! `benches/` counts the instructions of the time-critical pure components on one thread. The program
//! `weave-bench` measures whole paths between hosts with the kernel and real weaveds, compared with the kernel's own
//! VXLAN and with WireGuard in user space; the resources of an idle weaved; and its DNS server.
//!
//! `docs/measuring.md` has the commands and the methods.
//!
//! | module | subject |
//! |---|---|
//! | [`plan`], [`run`] | selection of measurements, and their rounds |
//! | [`traffic`] | pools, new connections and real applications, beside flannel's layout |
//! | [`path`] | paths between hosts |
//! | [`measure`], [`figure`] | measurements of each path |
//! | [`load`] | generated traffic, both ends |
//! | [`idle`] | an idle weaved |
//! | [`growth`] | a weaved beside many routes or containers |
//! | [`names`] | DNS queries to a weaved |
//! | [`containers`] | starts of Docker containers |
//! | [`failover`] | projects that move from a failed host |
//! | [`moves`] | reserved addresses and routers that change their host |
//! | [`stress`] | a small flow beside restarts and overload |
//! | [`scale`] | networks of many hosts |
//! | [`report`], [`target`], [`plot`] | results: tables, verdicts, charts |
//! | [`page`] | `docs/benchmarks.md` |
//! | [`pieces`] | inputs for benchmarks of components |
//!
//! Not here: tests. No result is a failure.
//!
//! [`path`], [`load`], [`idle`], [`growth`], [`names`] and [`containers`] do I/O, all of it in namespaces of a
//! [`Lab`](lab::topology::Lab). [`series`], [`table`] and [`report`] are pure.
//!
//! ```
//! use benches::series::Series;
//!
//! let series: Series = [4.2, 3.9, 4.0].into_iter().collect();
//! assert_eq!((series.low(), series.median(), series.high()), (Some(3.9), Some(4.0), Some(4.2)));
//! ```
#![forbid(unsafe_code)]

pub mod containers;
mod control;
pub mod failover;
pub mod figure;
pub mod growth;
pub mod idle;
pub mod load;
pub mod machine;
pub mod measure;
pub mod moves;
pub mod names;
pub mod page;
pub mod path;
pub mod pieces;
pub mod plan;
pub mod plot;
pub mod pods;
pub mod report;
pub mod run;
pub mod scale;
pub mod series;
pub mod stress;
pub mod table;
pub mod target;
pub mod traffic;
