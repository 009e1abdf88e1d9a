//! The files of a container that is attached manually: /etc/hosts and /etc/resolv.conf; dockerd's settings.
#![no_main]

use docker::create::Dns;
use docker::dockerd::Resolver;
use docker::files::hosts::{OwnName, with, without};
use docker::files::original;
use docker::files::resolv_conf::{Site, with_dns};
use model::fuzz::Input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut input = Input::new(bytes);
    let how = input.byte();
    let address = std::net::IpAddr::from(input.array::<4>());
    let text = String::from_utf8_lossy(input.rest());
    let dockerd = Resolver::find(|path| match path {
        "/var/run/docker.pid" => Some(b"7".to_vec()),
        "/proc/7/cmdline" => Some(format!("dockerd\0{text}").into_bytes()),
        _file => Some(text.as_bytes().to_vec()),
    });
    assert!(dockerd.servers().all(|server| !server.is_loopback()));
    let site = Site::of(&text, &dockerd);
    for word in site.search_after(site.options()) {
        assert!(
            word.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte)),
            "a shell reads it"
        );
    }
    let own = OwnName {
        hostname: "c1",
        domainname: if how & 1 == 0 { "" } else { "weave.local" },
        addresses: &[address],
    };
    let hosts = with(
        &text,
        (how & 2 == 0).then_some(&own),
        &[("c2".to_owned(), address)],
    );
    assert_eq!(original(&hosts), original(&text), "the original text is restored");
    let _less = without(&hosts, &[address]);
    let dns = Dns {
        server: [172, 17, 0, 1].into(),
        domain: "weave.local.".to_owned(),
    };
    if let Ok(Some(changed)) = with_dns(&text, &dns, how & 4 != 0) {
        assert_eq!(
            original(&changed),
            original(&text),
            "the original text is restored"
        );
        assert_eq!(with_dns(&changed, &dns, how & 4 != 0), Ok(None), "already set");
    }
});
