//! Completion of command lines in real shells, with the files of packages.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use lab::command::is_installed;
use lab::requirement::Skip;
use lab::terminal::Terminal;
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, program};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "completion",
    "bash, zsh and fish complete commands, containers, peers and names of weavectl and weave",
    act,
);

const PROMPT: &str = "$";

/// Hides the namespaces of other scenarios, with which a list may not fit on the screen
const OWN_NAMES: &str = r#"cd /run/netns; mount -t tmpfs memory /run/netns
for name in "$0"*; do touch "/run/netns/$name"; done; cd; exec "$@""#;

/// An interactive shell without the settings of this machine
struct Shell {
    line: &'static [&'static str],
    /// Its file for settings in its home, and the content
    settings: (&'static str, &'static str),
}

const SHELLS: &[Shell] = &[
    Shell {
        line: &["bash", "--rcfile", ".bashrc", "-i"],
        settings: (
            ".bashrc",
            "PS1='$ '\n. /usr/share/bash-completion/bash_completion\nbind 'set show-all-if-ambiguous on'\n",
        ),
    },
    Shell {
        line: &["zsh", "-d", "-i"],
        settings: (
            ".zshrc",
            "PS1='$ '\nbindkey -e\nfpath=(${XDG_DATA_DIRS%%:*}/zsh/vendor-completions $fpath)\n\
             autoload -Uz compinit\ncompinit -u\n",
        ),
    },
    Shell {
        line: &["fish"],
        settings: (
            ".config/fish/config.fish",
            // Suggestions look like typed text.
            "set -g fish_greeting\nset -g fish_autosuggestion_enabled 0\nfunction fish_prompt; echo -n '$ '; end\n",
        ),
    },
];

/// A typed line, the line after the tab key, and texts that are listed below it
struct Case {
    typed: &'static str,
    line: &'static str,
    listed: &'static [&'static str],
}

const fn case(typed: &'static str, line: &'static str, listed: &'static [&'static str]) -> Case {
    Case { typed, line, listed }
}

/// In these texts, WEB is a container, WE- the start of its name, and PEER the only target
const CASES: &[Case] = &[
    // The first completion also loads the script.
    case("weavectl att", "weavectl attach", &[]),
    case(
        "weavectl attach 10.2.1.1/24 ",
        "weavectl attach 10.2.1.1/24",
        &["WEB", "net:default"],
    ),
    case(
        "weavectl attach 10.2.1.1/24 WE-",
        "weavectl attach 10.2.1.1/24 WEB",
        &[],
    ),
    case("weavectl attach net:d", "weavectl attach net:default", &[]),
    case(
        "weavectl expose net:",
        "weavectl expose net:",
        &["default", "10.32.0.0/12"],
    ),
    case("weavectl forget ", "weavectl forget PEER", &[]),
    case(
        "weavectl rmpeer host",
        "weavectl rmpeer host",
        &["host1", "host2"],
    ),
    case("weavectl dns-remove WE-", "weavectl dns-remove WEB", &[]),
    case("weavectl dns-remove -h ", "weavectl dns-remove -h web", &[]),
    case("weavectl status --form", "weavectl status --format", &[]),
    case("weavectl status --format=j", "weavectl status --format=json", &[]),
    case("weave att", "weave attach", &[]),
    case("weave forget ", "weave forget PEER", &[]),
];

/// Nickname of a host, and name of a container; each command in them would print an error
const NICKNAME: &str = r#"x$(nil)`nil`;'q'"q"\'{a,b}*!!~#:é"#;
const SPACED: &str = "my web$(nil)";

/// Typed lines whose completed last word has to reach the program as this text; MY- is the start of [`SPACED`]
const WORDS: &[(&str, &str)] = &[
    ("weavectl rmpeer x", NICKNAME),
    (r"weavectl rmpeer x\$", NICKNAME),
    ("weavectl attach MY-", SPACED),
    (r"weavectl attach MY-\ w", SPACED),
    ("weavectl attach 'MY- w", SPACED),
    ("weavectl attach \"MY- w", SPACED),
];

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2, host3] = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    host2.launch(&Launch::plain())?;
    host1.launch(&Launch::plain().peer(host2.address()?))?;
    host3.launch(&Launch::plain().nickname(NICKNAME).peer(host1.address()?))?;
    let spaced = lab.container(SPACED)?;
    let scope = spaced.namespace().name().trim_end_matches(SPACED);
    let web = lab.container("web")?;
    host1.attach_any(&web, &["--hostname=web"])?;
    let peer = host2.address()?.to_string();
    let generated = host1.files().join("generated");
    host1.ctl(&["generate", &generated.to_string_lossy()])?;
    let mut missing = Vec::new();
    for shell in SHELLS {
        let name = shell.line.first().context("no shell")?;
        if !is_installed(name)? {
            missing.push(*name);
            continue;
        }
        let terminal = start(shell, &host1, &generated.join("share"), scope)?;
        let web = web.namespace().name();
        for case in CASES {
            let real = |text: &str| {
                let text = text.replace("WEB", web).replace("PEER", &peer);
                text.replace("WE-", web.trim_end_matches('b'))
            };
            complete(&terminal, case, real).with_context(|| format!("{name}: {}", case.typed))?;
        }
        for (typed, word) in WORDS {
            let typed = typed.replace("MY-", &format!("{scope}my"));
            let word = word.replace(SPACED, spaced.namespace().name());
            passes_word(&terminal, &typed, &word).with_context(|| format!("{name}: {typed}"))?;
        }
    }
    ensure!(
        missing.is_empty(),
        Skip(format!(
            "{} missing; cargo xtask setup installs them",
            missing.join(", ")
        ))
    );
    Ok(())
}

/// Starts a shell on a host with the completion scripts of this directory, and the namespaces of this scope
fn start(shell: &Shell, host: &Host, share: &Path, scope: &str) -> Result<Terminal> {
    let home = host.files().join(shell.line.first().context("no shell")?);
    let (file, settings) = shell.settings;
    let file = home.join(file);
    fs::create_dir_all(file.parent().unwrap_or(&home))?;
    fs::write(file, settings)?;
    let programs = program("weavectl")?;
    let programs = programs.parent().context("a program without a directory")?;
    let path = std::env::var("PATH").unwrap_or_default();
    let environment = [
        ("PATH", format!("{}:{path}", programs.display())),
        ("XDG_DATA_DIRS", format!("{}:/usr/share", share.display())),
        ("WEAVE_SOCKET", host.socket().display().to_string()),
        ("ZDOTDIR", home.display().to_string()),
    ];
    let environment = environment
        .each_ref()
        .map(|(name, value)| (*name, value.as_str()));
    let line = [&["unshare", "--mount", "sh", "-c", OWN_NAMES, scope], shell.line].concat();
    Terminal::start(host, &home, &environment, &line)
}

/// Types a line, presses the tab key, and waits for the result
fn complete(terminal: &Terminal, case: &Case, real: impl Fn(&str) -> String) -> Result<()> {
    wait_prompt(terminal)?;
    terminal.text(&real(case.typed))?;
    terminal.keys(&["Tab"])?;
    let wanted = format!("{PROMPT} {}", real(case.line));
    let listed: Vec<String> = case.listed.iter().map(|text| real(text)).collect();
    wait_for(&format!("{wanted} {listed:?}"), PATIENCE, || {
        let screen = terminal.screen()?;
        let (line, rest) = screen.split_once('\n').unwrap_or((&screen, ""));
        let is_complete = line.trim_end() == wanted && listed.iter().all(|text| rest.contains(text.as_str()));
        ensure!(is_complete, "{screen}");
        Ok(Look::Done(()))
    })?;
    terminal.keys(&["C-u", "C-l"])
}

/// Completes a line, and lets printf show the arguments that the shell makes of it
fn passes_word(terminal: &Terminal, typed: &str, word: &str) -> Result<()> {
    wait_prompt(terminal)?;
    terminal.text(typed)?;
    terminal.keys(&["Tab"])?;
    wait_screen(terminal, "a completed word", |screen| screen.contains("nil"))?;
    terminal.keys(&["C-a"])?;
    terminal.text("printf '<%s>' ")?;
    terminal.keys(&["Enter"])?;
    let command = typed.split(' ').nth(1).context("no command")?;
    let wanted = format!("<weavectl><{command}><{word}>");
    wait_screen(terminal, &wanted, |screen| {
        screen.contains(&wanted) && screen.ends_with(PROMPT)
    })?;
    terminal.keys(&["C-l"])
}

fn wait_prompt(terminal: &Terminal) -> Result<()> {
    wait_screen(terminal, "an empty prompt", |screen| screen == PROMPT)
}

fn wait_screen(terminal: &Terminal, what: &str, is_done: impl Fn(&str) -> bool) -> Result<()> {
    wait_for(what, PATIENCE, || {
        let screen = terminal.screen()?;
        ensure!(is_done(&screen), "{screen}");
        Ok(Look::Done(()))
    })
    .map(drop)
}
