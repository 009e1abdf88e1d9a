//! The life-cycle test: random steps on three hosts, judged by a model of the manual; see docs/life-cycle-test.md.
//!
//! ```text
//!   seed ─► generator ─► step ─┬─► model ──► promises ────┐
//!                              │                          ├─► symptom ─► shrink
//!                              └─► driver ─► checks, with ┘
//!                                            real traffic
//! ```

mod checks;
mod driver;
mod generator;
mod model;
mod shrink;
mod step;
mod symptom;
mod traffic;
mod walk;

use std::mem::discriminant;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use lab::requirement::Kernel;
use lab::topology::Lab;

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
    "the life-cycle test with fresh seeds, and with the steps of former failures",
    act_long,
)
.on(Kernel::AnyInAll)
.within(Duration::from_secs(3 * 60 * 60));

const SEED: u64 = 1;
const LENGTH: usize = 45;

/// Time after which no further seed is drawn
const LONG_TIME: Duration = Duration::from_secs(12 * 60);
const LONG_LENGTH: usize = 60;

/// Lists of steps that have failed once
const REGRESSIONS: [&str; 7] = [
    "power-off host1; damage-state host1; power-on host1",
    "start box1 host1 project db active; stop-weaved host1; crash box1; start-weaved host1",
    "start box1 host1 driver db active; stop-weaved host1; remove box1; start-weaved host1",
    "start box1 host2 cni job active; start box2 host2 driver web active; set-service service1 box2; \
     apply-policy host1 job egress web all-ports; lose-state host2",
    "start box2 host2 cni db active; start box6 host2 attach web active; label box2 job; damage box2; \
     apply-policy host2 job ingress web low-port",
    "start box1 host1 driver web active; lose-state host1; advertise host2; advertise host1; power-off host3; \
     damage-state host3; power-on host3; cut-off host1; follow-advice host1; reconnect host1",
    "start box1 host2 attach web active; apply-policy host3 web egress web and-site; restart box1; restart box1; \
     restart box1",
];

/// Seconds after which the search for a shorter list starts no further run
const SHRINK_SECONDS: u64 = 300;

/// Time for the network to follow a step in that search
const SHRINK_DEADLINE: Duration = Duration::from_secs(20);

fn act(lab: &mut Lab) -> Result<()> {
    let rules = rules()?;
    if let Some(text) = variable::<String>("WEAVE_STEPS")? {
        return run(lab, "WEAVE_STEPS", &parse_list(&text)?, rules);
    }
    let mut seeds = sim::selected_seeds().unwrap_or(SEED..SEED + 1);
    seeds.try_for_each(|seed| run_seed(lab, seed, LENGTH, rules))
}

fn act_long(lab: &mut Lab) -> Result<()> {
    let rules = rules()?;
    if let Some(mut seeds) = sim::selected_seeds() {
        return seeds.try_for_each(|seed| run_seed(lab, seed, LONG_LENGTH, rules));
    }
    for steps in REGRESSIONS {
        run(lab, "a former failure", &parse_list(steps)?, rules)?;
    }
    let begun = Instant::now();
    while begun.elapsed() < LONG_TIME {
        run_seed(lab, rand::random::<u32>().into(), LONG_LENGTH, rules)?;
    }
    Ok(())
}

fn run_seed(lab: &mut Lab, seed: u64, length: usize, rules: Rules) -> Result<()> {
    let length = variable("WEAVE_LENGTH")?.unwrap_or(length);
    let title = format!("WEAVE_SEED={seed} WEAVE_LENGTH={length}");
    run(lab, &title, &generate(seed, length), rules)
}

/// Does the steps on new hosts; the lab keeps those of a failure
fn run(lab: &mut Lab, title: &str, steps: &[Step], rules: Rules) -> Result<()> {
    *lab = Lab::with_docker(lab.docker())?;
    let Err(error) = walk(lab, title, steps, rules) else {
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

fn walk(lab: &mut Lab, title: &str, steps: &[Step], rules: Rules) -> Result<()> {
    let begun = Instant::now();
    let mut walk = Walk::create(lab, steps, rules)?;
    let created = begun.elapsed();
    println!("{title}: {} steps", steps.len());
    walk.follow(steps)?;
    println!(
        "set-up {} s, steps {} s",
        created.as_secs(),
        (begun.elapsed() - created).as_secs()
    );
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

/// Returns the rules, as the variables have changed them
fn rules() -> Result<Rules> {
    let deadline = variable("WEAVE_DEADLINE_SECONDS")?.map(Duration::from_secs);
    Ok(Rules {
        deadline: deadline.unwrap_or(Rules::DEFAULT.deadline),
        is_traced: std::env::var_os("WEAVE_TRACE").is_some(),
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
