use super::*;

const RELEASED: &str = r#"
    mod inner {
        #[derive(Clone)]
        pub struct Peer { pub port: u16 }
        pub enum Path { Fast, Slow(u8) }
        pub trait Clock { fn now(&self) -> u64; }
    }
    mod methods {
        use super::*;
        impl Peer { pub const fn connect(&self, to: std::net::IpAddr) -> bool { true } }
        impl From<Peer> for u16 {}
    }
    pub use inner::*;
    routes! { STATUS: GET "/v1/status", () => Peer; }
"#;

/// Returns the number of released lines that are lost with these sources of `api` and `model`
fn lost(api: &str, model: &str) -> usize {
    let listing = |sources: [&str; 2]| {
        let root = tempfile::tempdir().unwrap();
        for folder in ["clients", "host", "core/api/src", "core/model/src"] {
            fs::create_dir_all(root.path().join(folder)).unwrap();
        }
        for (name, source) in ["api", "model"].into_iter().zip(sources) {
            fs::write(root.path().join(format!("core/{name}/src/lib.rs")), source).unwrap();
        }
        list(root.path()).unwrap()
    };
    listing([RELEASED, ""]).difference(&listing([api, model])).count()
}

#[test]
fn each_break_loses_a_line() {
    for (from, to) in [
        ("pub use inner", "use inner"),
        ("#[derive(Clone)]", ""),
        ("pub struct", "#[non_exhaustive] pub struct"),
        ("port: u16", "port: u32"),
        ("port: u16", "port: u16, hidden: u8"),
        ("Slow(u8)", "Slow(u8), Other"),
        ("Slow(u8)", "Slow(u8, u8)"),
        ("-> u64;", "-> u64; fn set(&self);"),
        ("pub const fn", "pub fn"),
        ("pub const fn", "pub(crate) const fn"),
        ("&self, to", "&mut self, to"),
        ("IpAddr", "Ipv4Addr"),
        ("mod methods", "#[cfg(test)] mod methods"),
        ("for u16", "for u32"),
        ("=> Peer", "=> Path"),
    ] {
        assert!(lost(&RELEASED.replace(from, to), "") > 0, "{from} becomes {to}");
    }
}

#[test]
fn additions_and_moves_lose_none() {
    for (from, to) in [
        ("inner", "renamed"),
        ("to: std::net::IpAddr", "address: IpAddr,"),
        ("#[derive(Clone)]", "impl Clone for Peer {} #[derive(Debug)]"),
        ("-> u64;", "-> u64; fn set(&self) {}"),
    ] {
        assert_eq!(lost(&RELEASED.replace(from, to), ""), 0, "{from} becomes {to}");
    }
    assert_eq!(lost("pub use model::{Clock, Path, Peer, STATUS};", RELEASED), 0);
}
