//! Words of command lines that users copy into a shell.

/// Quotes text as one word of sh, bash, zsh and fish; empty text stays empty
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/:._-@=,".contains(c);
    // zsh replaces `=name` with the path of a program.
    if text.chars().all(is_plain) && !text.starts_with('=') {
        return text.to_owned();
    }
    let mut word = String::from('\'');
    for c in text.chars() {
        match c {
            // In fish, a backslash escapes within single quotes too.
            '\'' | '\\' => word.extend(['\'', '\\', c, '\'']),
            _ => word.push(c),
        }
    }
    word + "'"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_only_special_characters() {
        for (text, word) in [
            ("unix:///run/p.sock", "unix:///run/p.sock"),
            (
                "--trusted-subnets=10.1.0.0/16,10.2.0.0/16",
                "--trusted-subnets=10.1.0.0/16,10.2.0.0/16",
            ),
            ("it's", r"'it'\''s'"),
            ("web$(id)", "'web$(id)'"),
            ("[fd00::1]:6783", "'[fd00::1]:6783'"),
            ("=ls", "'=ls'"),
            (r"a\'b", r"'a'\\''\''b'"),
        ] {
            assert_eq!(quoted(text), word);
        }
    }
}
