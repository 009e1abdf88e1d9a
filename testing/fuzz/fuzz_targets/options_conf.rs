//! weave.conf, the files of a launch, a password file, a list of peers.
#![no_main]

use options::{ConfFile, Layer, WeavedArgs, env_file};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let file = ConfFile::parse("/c".as_ref(), bytes);
    if file.check(&Layer::default(), |_name| true).is_ok() {
        let _args = file.settings().parse::<WeavedArgs>();
    }
    let text = options::decode(bytes);
    let words = env_file::split(&text);
    let line = env_file::line("F", &env_file::join(&words));
    let value = env_file::value(&line, "F");
    if !text.contains('\n') {
        assert_eq!(env_file::split(&value.expect("as it was written")), words);
    }
    let _peers = options::peer_list(&text).map(|peers| options::check_peers(&peers));
    let _password = options::password::file_text(bytes);
});
