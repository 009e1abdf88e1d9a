//! Parser of Markdown: anchors, links and code blocks with their lines.

use std::collections::BTreeSet;

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

use crate::block::{Block, TRANSCRIPT};

/// A link or an image
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Line of the page, counted from 1
    pub line: usize,
    /// Target
    pub target: String,
}

#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) anchors: Vec<String>,
    pub(crate) links: Vec<Link>,
    pub(crate) blocks: Vec<Block>,
}

/// Block whose text is being read
enum Open {
    Heading(String),
    Code { line: usize, info: String, text: String },
}

pub(crate) fn parse(text: &str) -> Content {
    let options = Options::ENABLE_TABLES | Options::ENABLE_FOOTNOTES | Options::ENABLE_STRIKETHROUGH;
    let mut content = Content::default();
    let mut used = BTreeSet::new();
    let mut open = None;
    for (event, range) in Parser::new_ext(text, options).into_offset_iter() {
        let line = 1 + text[..range.start].matches('\n').count();
        match event {
            Event::Start(Tag::Heading { .. }) => open = Some(Open::Heading(String::new())),
            Event::Start(Tag::CodeBlock(kind)) => {
                let info = match kind {
                    CodeBlockKind::Fenced(info) => info.into_string(),
                    CodeBlockKind::Indented => String::new(),
                };
                open = Some(Open::Code {
                    line,
                    info,
                    text: String::new(),
                });
            }
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                content.links.push(Link {
                    line,
                    target: dest_url.into_string(),
                });
            }
            Event::Start(Tag::HtmlBlock) => content.blocks.extend(hidden_commands(line, &text[range])),
            Event::Text(part) | Event::Code(part) => match &mut open {
                Some(Open::Heading(text) | Open::Code { text, .. }) => text.push_str(&part),
                None => {}
            },
            Event::End(TagEnd::Heading(_) | TagEnd::CodeBlock) => match open.take() {
                Some(Open::Heading(title)) => content.anchors.push(unique(&anchor(&title), &mut used)),
                Some(Open::Code { line, info, text }) => content.blocks.push(Block::new(line, &info, text)),
                None => {}
            },
            Event::Start(_)
            | Event::End(_)
            | Event::InlineMath(_)
            | Event::DisplayMath(_)
            | Event::Html(_)
            | Event::InlineHtml(_)
            | Event::FootnoteReference(_)
            | Event::SoftBreak
            | Event::HardBreak
            | Event::Rule
            | Event::TaskListMarker(_) => {}
        }
    }
    content
}

/// Returns the commands of a comment that prepares an example for the tests
fn hidden_commands(line: usize, html: &str) -> Option<Block> {
    let commands = html.trim().strip_prefix("<!-- test\n")?.strip_suffix("-->")?;
    Some(Block::new(line, TRANSCRIPT, commands.to_owned()))
}

/// Returns the anchor of a heading: letters, digits, `-` and `_` in lower case, and `-` for each space
fn anchor(title: &str) -> String {
    let title = title.trim().to_lowercase();
    let kept = title.chars().filter_map(|c| match c {
        ' ' => Some('-'),
        '-' | '_' => Some(c),
        _ => c.is_alphanumeric().then_some(c),
    });
    kept.collect()
}

/// Appends a number to an anchor that an earlier heading has
fn unique(anchor: &str, used: &mut BTreeSet<String>) -> String {
    let numbered = (1..).map(|number| format!("{anchor}-{number}"));
    let mut candidates = std::iter::once(anchor.to_owned()).chain(numbered);
    candidates
        .find(|candidate| used.insert(candidate.clone()))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_anchors_links_and_blocks() {
        let content = parse(
            "# A `b` & c\n\n[x](y.md#z) ![p](q.svg)\n\n## Names\n| a |\n|---|\n| [t](u) |\n\n## Names\n\n\
             ```sh host2\nls\n```\n",
        );
        assert_eq!(content.anchors, ["a-b--c", "names", "names-1"]);
        let links = content.links.iter().map(|link| (link.line, link.target.as_str()));
        assert_eq!(links.collect::<Vec<_>>(), [(3, "y.md#z"), (3, "q.svg"), (8, "u")]);
        assert_eq!(content.blocks, [Block::new(12, "sh host2", "ls\n".to_owned())]);
    }

    #[test]
    fn only_marked_comments_have_commands() {
        let content = parse("<!-- a remark -->\n\n<!-- test\nhost2$ ls\n-->\n");
        assert_eq!(
            content.blocks,
            [Block::new(3, "console", "host2$ ls\n".to_owned())]
        );
    }

    #[test]
    fn brackets_in_code_are_no_links() {
        assert!(parse("`[a](b)`\n\n```\n[c](d)\n```\n").links.is_empty());
    }
}
