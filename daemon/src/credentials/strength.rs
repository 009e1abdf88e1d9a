//! An estimate of a password's strength, without word lists.
//!
//! Each character adds bits by how well those before it predict it. Everything that can be pronounced counts as a word,
//! so the estimate is too low for random letters rather than too high for words.

use zeroize::Zeroizing;

/// Number of characters that are judged; a password that is still weak there is a repetition
const MAX_CHARACTERS: usize = 100;

/// Bits of a letter that begins a word or fits into none
const LETTER_BITS: u32 = 5;
/// Bits of a digit
const DIGIT_BITS: u32 = 3;
/// Bits of any other character, at its first use
const SYMBOL_BITS: u32 = 4;
/// Bits of a character that is easy to predict; English text has about one bit in each letter
const LIKELY_BITS: u32 = 1;

/// The alphabet, and the rows, columns and zigzags of common keyboards
const SEQUENCES: [&str; 11] = [
    "abcdefghijklmnopqrstuvwxyz",
    "01234567890-=",
    "~!@#$%^&*()_+",
    "qwertyuiop[]",
    "asdfghjkl;'",
    "zxcvbnm,./",
    "qwertzuiop azertyuiop",
    "1qaz2wsx3edc4rfv5tgb6yhn7ujm8ik,9ol.0p;/",
    "!qaz@wsx#edc$rfv%tgb^yhn&ujm*ik<(ol>)p:?",
    "qazwsxedcrfvtgbyhnujmikolp",
    "1q2w3e4r5t6y7u8i9o0p",
];

/// Characters that replace letters, as in `p@ssw0rd`
const SUBSTITUTES: &str = "013457@$!";

/// Returns the estimated strength of a password: the binary logarithm of the number of guesses
pub(super) fn bits(password: &str) -> u32 {
    let mut text = Zeroizing::new(Vec::with_capacity(MAX_CHARACTERS));
    text.extend(password.chars().take(MAX_CHARACTERS));
    (0..text.len()).map(|at| character_bits(&text, at)).sum()
}

fn character_bits(text: &[char], at: usize) -> u32 {
    let (before, character) = (&text[..at], text[at]);
    if continues_pattern(before, character) {
        0
    } else if before.last() == Some(&character) || continues_word(text, at) {
        LIKELY_BITS
    } else if character.is_alphabetic() {
        LETTER_BITS
    } else if character.is_numeric() {
        DIGIT_BITS
    } else if before.contains(&character) {
        LIKELY_BITS
    } else {
        SYMBOL_BITS
    }
}

/// Returns true if a character and the two before it repeat earlier text, or follow a sequence in either direction
fn continues_pattern(before: &[char], character: char) -> bool {
    let &[.., first, second] = before else {
        return false;
    };
    let lowercase = |three: [char; 3]| three.map(|character| character.to_ascii_lowercase());
    let last = lowercase([first, second, character]);
    let mut earlier = before.windows(3).map(|it| lowercase([it[0], it[1], it[2]]));
    let mut sequences = SEQUENCES
        .iter()
        .flat_map(|sequence| sequence.as_bytes().windows(3))
        .flat_map(|it| [[it[0], it[1], it[2]], [it[2], it[1], it[0]]]);
    earlier.any(|three| three == last) || sequences.any(|three| three.map(char::from) == last)
}

/// Returns true for a letter after a letter, unless it is a capital after a small one or the fourth consonant in a row
fn continues_word(text: &[char], at: usize) -> bool {
    let Some(previous) = at.checked_sub(1) else {
        return false;
    };
    let is_capital = text[previous].is_lowercase() && text[at].is_uppercase();
    // An h mostly changes the consonant before it.
    let is_consonant = |it: &char| it.is_ascii_alphabetic() && !"aeiouyh".contains(it.to_ascii_lowercase());
    let is_unspeakable = at >= 3 && text[at - 3..=at].iter().all(is_consonant);
    is_letter(text, previous) && is_letter(text, at) && !is_capital && !is_unspeakable
}

/// Returns true for a letter, and for a substitute that follows one
fn is_letter(text: &[char], at: usize) -> bool {
    text[at].is_alphabetic() || at > 0 && text[at - 1].is_alphabetic() && SUBSTITUTES.contains(text[at])
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::credentials::network::STRONG_BITS;

    #[test]
    fn distinguishes_weak_and_strong_passwords() {
        for weak in [
            "secret",
            "password123",
            "weaveweave",
            "correct horse",
            "correct-horse-battery-staple",
            "CorrectHorseBatteryStaple",
            "Geschwindigkeitsbegrenzung",
            "длинныйсекретныйпароль",
            "MyS3cr3tP@ssw0rd2024!",
            "abcdefghijklmnopqrstuvwxyz0123456789",
            "mnbvcxzlkjhgfdsapoiuytrewq",
            "1qaz2wsx3edc!QAZ@WSX#EDC",
            "11223344556677889900",
            &"k7#Qz".repeat(10),
            &"x".repeat(100_000),
        ] {
            assert!(bits(weak) < STRONG_BITS, "{weak}: {}", bits(weak));
        }
        for strong in [
            "wnt5-q3kd-8xzm-vh2j-p7ra-c4ye",
            "correct horse battery staple purple 77",
            "9f86d081884c7d659a2feaa0c55ad015",
            "n4bQgYhMfWWaL+qgxVrQFaO/",
            // A generated password that happens to consist of words
            "bake-tune-wife-cage-pure-hymn-quiz",
        ] {
            assert!(bits(strong) >= STRONG_BITS, "{strong}: {}", bits(strong));
        }
    }

    #[test]
    fn generated_passwords_are_strong() {
        // As `weavectl genkey` makes them
        let alphabet = b"abcdefghijkmnpqrstuvwxyz23456789";
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..1000 {
            let mut character = |_| char::from(alphabet[random.random_range(..alphabet.len())]);
            let groups: Vec<String> = (0..7).map(|_| (0..4).map(&mut character).collect()).collect();
            let password = groups.join("-");
            assert!(bits(&password) >= STRONG_BITS + 10, "{password}");
        }
    }
}
