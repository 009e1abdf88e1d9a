//! Text as editors save it, and lists as people type them.

/// Byte order mark
pub(crate) const BOM: char = '\u{feff}';

/// Returns the text of a file in UTF-8 or UTF-16, without its byte order mark and with `\n` as the line end
///
/// Invalid bytes become U+FFFD, so that they harm only the value that contains them.
pub fn decode(bytes: &[u8]) -> String {
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, _, 0, ..] => utf16(bytes, u16::from_le_bytes).into(),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, ..] => utf16(bytes, u16::from_be_bytes).into(),
        _other => String::from_utf8_lossy(bytes),
    };
    // A file of policies can have many megabytes, so this makes only one copy.
    let mut decoded = String::with_capacity(text.len());
    for (index, part) in text.trim_start_matches(BOM).split('\r').enumerate() {
        if index > 0 && !part.starts_with('\n') {
            decoded.push('\n');
        }
        decoded.push_str(part);
    }
    decoded
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, odd) = bytes.as_chunks();
    let characters = char::decode_utf16(pairs.iter().copied().map(unit));
    let mut text = String::with_capacity(pairs.len());
    text.extend(characters.map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER)));
    text + &String::from_utf8_lossy(odd)
}

/// Returns the items of a list with commas or white space
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c == ',' || c == BOM || c.is_whitespace();
    list.split(is_separator).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_every_encoding_and_line_end() {
        for text in ["a ü\nb\n", "\u{feff}a ü\r\nb\r\n", "a ü\rb\r"] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes), "a ü\nb\n", "{bytes:?}");
            }
        }
        assert_eq!(decode(b"# \xfc\nb"), "# \u{fffd}\nb");
    }
}
