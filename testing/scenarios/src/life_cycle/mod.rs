//! The life-cycle test: random steps on three hosts, judged by a model of the manual; see docs/life-cycle-test.md.
//!
//! ```text
//!   seed ─► generator ─► step ─┬─► model ──► promises ────┐            ┌─ expected ─► the walk goes on
//!                              │                          ├─► symptom ─┤
//!                              └─► driver ─► checks, with ┘            └─ others ───► shrink
//!                                            real traffic
//! ```

mod checks;
mod driver;
mod expected;
mod generator;
mod model;
mod shrink;
mod step;
mod symptom;
mod traffic;
mod walk;

use std::mem::discriminant;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use lab::backend::Backend;
use lab::requirement::Kernel;
use lab::topology::Lab;

use self::expected::ExpectedFailure;
use self::generator::generate;
use self::step::{Step, format_list, parse_list};
use self::symptom::Symptom;
use self::walk::{Failure, Rules, Walk};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "life-cycle",
    "after each of a seed's random steps, and during faults, connections, addresses and names are as the manual says",
    act,
)
.on(Kernel::AnyInAll)
.within(Duration::from_secs(30 * 60));

pub(crate) const LONG: Scenario = Scenario::new(
    "long-life",
    "the life-cycle test with more seeds; each expected failure still fails",
    act_long,
)
.on(Kernel::AnyInAll)
.within(Duration::from_secs(3 * 60 * 60));

const SEED: u64 = 1;
const LENGTH: usize = 45;

const LONG_SEEDS: Range<u64> = 1..11;
const LONG_LENGTH: usize = 60;

/// Time for which an expected failure has to last in the long run
const LONG_CONFIRMATION: Duration = Duration::from_secs(15);

/// Seconds after which the search for a shorter list starts no further run
const SHRINK_SECONDS: u64 = 300;

/// Time for the network to follow a step in that search
const SHRINK_DEADLINE: Duration = Duration::from_secs(20);

fn act(lab: &mut Lab) -> Result<()> {
    let rules = rules(Rules::DEFAULT)?;
    if let Some(text) = variable::<String>("WEAVE_STEPS")? {
        return run(lab, "WEAVE_STEPS", &[], &parse_list(&text)?, rules);
    }
    match sim::selected_seeds() {
        Some(mut seeds) => seeds.try_for_each(|seed| run_seed(lab, seed, LENGTH, &[], rules)),
        None => {
            let quick: Vec<_> = expected_failures(rules).filter(|entry| entry.is_quick).collect();
            run_seed(lab, SEED, LENGTH, &quick, rules)
        }
    }
}

fn act_long(lab: &mut Lab) -> Result<()> {
    let rules = rules(Rules {
        confirmation: LONG_CONFIRMATION,
        ..Rules::DEFAULT
    })?;
    let selected = sim::selected_seeds();
    for entry in expected_failures(rules).filter(|_| selected.is_none()) {
        run(lab, "an expected failure", &[entry], &[], rules)?;
    }
    let mut seeds = selected.unwrap_or(LONG_SEEDS);
    seeds.try_for_each(|seed| run_seed(lab, seed, LONG_LENGTH, &[], rules))
}

fn expected_failures(rules: Rules) -> impl Iterator<Item = &'static ExpectedFailure> {
    let backend = Backend::of_this_run();
    let all = expected::ALL.iter();
    all.filter(move |entry| entry.is_on(backend) && !rules.is_strict)
}

fn run_seed(
    lab: &mut Lab,
    seed: u64,
    length: usize,
    replays: &[&ExpectedFailure],
    rules: Rules,
) -> Result<()> {
    let length = variable("WEAVE_LENGTH")?.unwrap_or(length);
    let title = format!("WEAVE_SEED={seed} WEAVE_LENGTH={length}");
    run(lab, &title, replays, &generate(seed, length), rules)
}

/// Replays expected failures and then does the steps, on new hosts; the lab keeps those of a failure
fn run(lab: &mut Lab, title: &str, replays: &[&ExpectedFailure], steps: &[Step], rules: Rules) -> Result<()> {
    *lab = Lab::with_docker(lab.docker())?;
    let Err(error) = walk(lab, title, replays, steps, rules) else {
        return Ok(());
    };
    let failure = error.downcast::<Failure>()?;
    // At once, since the time limit of the scenario may end the search.
    println!(
        "{title}: {failure}\nWEAVE_STEPS='{}'",
        format_list(&failure.steps)
    );
    let shortest = shortest_steps(lab, &failure, rules)?;
    Err(anyhow!(
        "{title}: {failure}\nthe shortest list found, with {} of {} steps:\nWEAVE_STEPS='{}'",
        shortest.len(),
        failure.steps.len(),
        format_list(&shortest)
    ))
}

fn walk(
    lab: &mut Lab,
    title: &str,
    replays: &[&ExpectedFailure],
    steps: &[Step],
    rules: Rules,
) -> Result<()> {
    let begun = Instant::now();
    let mut all_steps = steps.to_vec();
    for entry in replays {
        all_steps.extend(parse_list(entry.steps)?);
    }
    let mut walk = Walk::create(lab, &all_steps, rules)?;
    let created = begun.elapsed();
    replays.iter().try_for_each(|entry| walk.replay(entry))?;
    let replayed = begun.elapsed();
    if !steps.is_empty() {
        println!("{title}: {} steps", steps.len());
    }
    walk.follow(steps)?;
    let [set_up, replays, steps] =
        [created, replayed - created, begun.elapsed() - replayed].map(|time| time.as_secs());
    println!("set-up {set_up} s, replays {replays} s, steps {steps} s");
    Ok(())
}

/// Runs parts of the steps of a failure, each in a new lab; a part counts if it has a symptom of the same kind
fn shortest_steps(lab: &Lab, failure: &Failure, rules: Rules) -> Result<Vec<Step>> {
    let seconds = variable("WEAVE_SHRINK_SECONDS")?.unwrap_or(SHRINK_SECONDS);
    let end = Instant::now() + Duration::from_secs(seconds);
    let first = failure.symptoms.first().context("a failure has a symptom")?;
    let rules = Rules {
        deadline: rules.deadline.min(SHRINK_DEADLINE),
        is_traced: false,
        ..rules
    };
    let fails = |steps: &[Step]| {
        let mut lab = Lab::with_docker(lab.docker()).ok()?;
        let error = Walk::create(&mut lab, steps, rules).ok()?.follow(steps).err()?;
        let again = error.downcast::<Failure>().ok()?;
        let is_alike = |symptom: &Symptom| discriminant(symptom) == discriminant(first);
        again.symptoms.iter().any(is_alike).then_some(again.steps)
    };
    let may_go_on = || Instant::now() < end;
    Ok(shrink::shrink(
        &failure.steps,
        &first.containers(),
        fails,
        may_go_on,
    ))
}

/// Applies the variables to the rules of a scenario
fn rules(usual: Rules) -> Result<Rules> {
    let deadline = variable("WEAVE_DEADLINE_SECONDS")?.map(Duration::from_secs);
    Ok(Rules {
        deadline: deadline.unwrap_or(usual.deadline),
        is_strict: std::env::var_os("WEAVE_STRICT").is_some(),
        is_traced: std::env::var_os("WEAVE_TRACE").is_some(),
        ..usual
    })
}

fn variable<T: std::str::FromStr>(name: &str) -> Result<Option<T>> {
    let text = std::env::var(name).ok();
    let parse = |text: String| {
        text.parse()
            .ok()
            .with_context(|| format!("{name}={text} is invalid"))
    };
    text.map(parse).transpose()
}
