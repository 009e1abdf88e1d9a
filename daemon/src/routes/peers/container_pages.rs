//! The list of a host's containers, in pages that each fit a message.

use api::{ApiError, Attachment, ErrorKind};
use model::ContainerId;
use serde::{Deserialize, Serialize};

/// Maximum size of the containers of a page, which leaves room for the rest of the answer
const PAGE_BYTES: usize = control::MAX_ANSWER - 1024;
/// Maximum number of pages of a host, enough for over 10,000 containers
const MAX_PAGES: usize = 64;
/// Maximum number of names of a container, with which it always fits a page
const MAX_NAMES: usize = 200;

/// Containers in the order of their ids
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Page {
    containers: Vec<Attachment>,
    has_more: bool,
}

/// Returns the page that follows a container, by default the first page
pub(super) fn page(mut containers: Vec<Attachment>, after: Option<&ContainerId>) -> Page {
    containers.retain(|one| Some(&one.container) > after);
    containers.sort_by(|a, b| a.container.cmp(&b.container));
    let mut bytes = 0;
    let end = containers.iter_mut().position(|one| {
        one.names.truncate(MAX_NAMES);
        bytes += serde_json::to_vec(one).map_or(0, |json| json.len() + 1);
        bytes > PAGE_BYTES
    });
    containers.truncate(end.unwrap_or(usize::MAX));
    Page {
        containers,
        has_more: end.is_some(),
    }
}

/// Asks for page after page
pub(super) async fn collect<Answer: Future<Output = Result<Page, ApiError>>>(
    ask: impl Fn(Option<ContainerId>) -> Answer,
) -> Result<Vec<Attachment>, ApiError> {
    let mut all: Vec<Attachment> = Vec::new();
    for _ in 0..MAX_PAGES {
        let page = ask(all.last().map(|last| last.container.clone())).await?;
        all.extend(page.containers);
        if !page.has_more {
            return Ok(all);
        }
    }
    Err(ApiError::new(
        ErrorKind::Internal,
        format!("its list of containers needs more than {MAX_PAGES} messages"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lists_thousand_containers_in_answers_that_fit() {
        let container = |number: u32| {
            let id = format!("{number:064}");
            let json = serde_json::json!({ "container": id, "mac": "02:00:00:00:00:01", "addresses": [] });
            serde_json::from_value(json).unwrap()
        };
        let all: Vec<Attachment> = (0..1000).map(container).collect();
        let ask = |after: Option<ContainerId>| {
            let answer = Ok(page(all.iter().rev().cloned().collect(), after.as_ref()));
            assert!(serde_json::to_vec(&answer).unwrap().len() <= control::MAX_ANSWER);
            std::future::ready(answer)
        };
        assert_eq!(collect(ask).await.unwrap(), all);
    }
}
