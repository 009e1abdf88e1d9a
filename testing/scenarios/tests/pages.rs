//! Names of scenarios in the documentation.
//!
//! Not a unit test: one that reads the list would compile all scenarios a second time.

use std::path::Path;
use std::process::Command;

use pages::Execution;

#[test]
fn scenarios_named_by_pages_exist() {
    let list = Command::new(env!("CARGO_BIN_EXE_weave-lab")).arg("list").output();
    let list = String::from_utf8(list.unwrap().stdout).unwrap();
    // A run's name may end with a version of Docker, as in `docker-run@newest`.
    let names: Vec<&str> = list
        .lines()
        .filter_map(|line| line.split([' ', '@']).next())
        .collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for page in pages::read_all(&root).unwrap() {
        for block in &page.blocks {
            if let Ok(Execution::Scenario(name)) = &block.execution {
                let place = format!("{}:{}", page.path.display(), block.line);
                assert!(names.contains(&name.as_str()), "{place}: {name}");
            }
        }
    }
}
