//! Random steps: a seed gives the same list on every machine and back end, since only the model is asked.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::model::Model;
use super::step::{
    Alias, App, ContainerEvent, ContainerId, Direction, Duty, HOSTS, HostEvent, HostId, Isolation, Ports,
    Rule, ServiceId, Spec, Step, Way,
};

/// Bounds of the running containers: fewer show little, and the cost of a check grows with the square
const FEWEST_CONTAINERS: usize = 4;
const MOST_CONTAINERS: usize = 8;

const SERVICES: [ServiceId; 2] = [ServiceId(1), ServiceId(2)];

/// Share of the containers that start as a standby
const STANDBY_SHARE: f64 = 0.2;

/// Steps of one kind, of which one is drawn
struct Choice {
    weight: u32,
    steps: Vec<Step>,
}

/// Returns this many random steps, those that end the faults, those [`with_site`], and the [`ending`]
///
/// In the second half, two hosts are routers; one that has lost its state advertises again.
pub(crate) fn generate(seed: u64, length: usize) -> Vec<Step> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hosts = HOSTS;
    hosts.rotate_left(seed.wrapping_sub(1) as usize % HOSTS.len());
    let advertisements = [hosts[1], hosts[0]].map(Step::Advertise);
    let mut model = Model::new();
    let mut steps = Vec::new();
    for number in 0..length {
        if number >= length / 2 {
            steps.extend(exhaust(&mut model, &advertisements));
        }
        let step = draw(&model, &mut rng);
        model = model.after(step);
        steps.push(step);
    }
    steps.extend(exhaust(&mut model, &recoveries()));
    steps.extend(exhaust(&mut model, &advertisements));
    for step in with_site(&model) {
        if model.allows(step) {
            model = model.after(step);
            steps.push(step);
        }
    }
    steps.extend(ending(hosts, &model));
    steps
}

/// Lets the routed containers reach the outside server only by its name, also a new one, and after a crash of weaved
fn with_site(model: &Model) -> [Step; 6] {
    let host = HOSTS[0];
    let container = next_container(model);
    let isolation = Isolation {
        app: App::Web,
        direction: Direction::Egress,
    };
    let rule = Rule {
        peer: App::Db,
        ports: Ports::AllAndSite,
    };
    let spec = Spec {
        host,
        way: Way::Cni,
        app: App::Web,
        duty: Duty::Active,
    };
    [
        Step::ApplyPolicy(host, isolation, rule),
        Step::Start(container, spec),
        Step::Host(HostEvent::KillWeaved, host),
        Step::Host(HostEvent::StartWeaved, host),
        Step::DeletePolicy(host, isolation),
        Step::Container(ContainerEvent::Remove, container),
    ]
}

fn next_container(model: &Model) -> ContainerId {
    let last = model.containers.keys().next_back();
    ContainerId(last.map_or(1, |last| last.0 + 1))
}

/// Moves the reserved address and the route away from a host that is cut off, and then from one that is destroyed
///
/// After that, each remaining host starts a container of the project.
fn ending([lost, parted, third]: [HostId; 3], model: &Model) -> [Step; 9] {
    let last = model.containers.keys().next_back().map_or(0, |last| last.0);
    let start = |number: u16, host, way| {
        let spec = Spec {
            host,
            way,
            app: App::Web,
            duty: Duty::Active,
        };
        Step::Start(ContainerId(last + number), spec)
    };
    [
        start(1, parted, Way::Reserved),
        Step::Host(HostEvent::CutOff, parted),
        start(2, lost, Way::Reserved),
        Step::Host(HostEvent::Reconnect, parted),
        Step::Container(ContainerEvent::Remove, ContainerId(last + 1)),
        Step::Host(HostEvent::Destroy, lost),
        start(3, third, Way::Reserved),
        start(4, parted, Way::Podman),
        start(5, third, Way::Podman),
    ]
}

/// Takes the first possible one of these steps, until none is left
fn exhaust(model: &mut Model, candidates: &[Step]) -> Vec<Step> {
    let mut steps = Vec::new();
    while let Some(step) = candidates.iter().copied().find(|step| model.allows(*step)) {
        *model = model.after(step);
        steps.push(step);
    }
    steps
}

fn draw(model: &Model, rng: &mut StdRng) -> Step {
    let duty = match rng.random_bool(STANDBY_SHARE) {
        true => Duty::Standby,
        false => Duty::Active,
    };
    let mut choices = choices(model, duty);
    for choice in &mut choices {
        choice.steps.retain(|step| model.allows(*step));
    }
    choices.retain(|choice| !choice.steps.is_empty());
    let choice = choices.choose_weighted(rng, |choice| choice.weight);
    let step = choice.ok().and_then(|choice| choice.steps.choose(rng));
    *step.expect("a wait is always possible")
}

/// Returns all kinds of steps with their weights; the model has not been asked yet
fn choices(model: &Model, duty: Duty) -> Vec<Choice> {
    let running: Vec<ContainerId> = model.all_running().collect();
    let start_weight = match running.len() {
        ..FEWEST_CONTAINERS => 150,
        FEWEST_CONTAINERS..MOST_CONTAINERS => 16,
        _ => 0,
    };
    let mut weighted = vec![
        (start_weight, starts(model, duty)),
        (5, of_containers(model, ContainerEvent::Restart)),
        (6, of_containers(model, ContainerEvent::Crash)),
        (4, of_containers(model, ContainerEvent::Remove)),
        (3, running.iter().copied().map(Step::Damage).collect()),
        (8, combine(&running, App::ALL, Step::Label)),
        (4, combine(&running, Alias::ALL, Step::AddName)),
        (2, combine(&running, Alias::ALL, Step::RemoveName)),
        (9, policy_changes()),
        (5, policy_deletions()),
        (6, combine(&SERVICES, &running, Step::SetService)),
        (1, SERVICES.map(Step::DeleteService).into()),
        (1, vec![Step::Wait(3)]),
    ];
    for &event in HostEvent::ALL {
        weighted.push((weight_of(event), of_hosts(event)));
    }
    let choices = weighted
        .into_iter()
        .map(|(weight, steps)| Choice { weight, steps });
    choices.collect()
}

/// A fault lasts for about three further steps
const fn weight_of(event: HostEvent) -> u32 {
    match event {
        // Most other faults need all hosts, so this one only ends a walk.
        HostEvent::Destroy => 0,
        HostEvent::StopAgent | HostEvent::KillAgent | HostEvent::Replace => 1,
        HostEvent::LoseState | HostEvent::PowerOff | HostEvent::RestartWeaved => 2,
        HostEvent::StopWeaved | HostEvent::KillWeaved | HostEvent::CutOff => 3,
        HostEvent::StartWeaved | HostEvent::Reconnect | HostEvent::FollowAdvice | HostEvent::DamageState => {
            22
        }
        HostEvent::StartAgent | HostEvent::PowerOn => 30,
    }
}

fn recoveries() -> Vec<Step> {
    let events = [
        HostEvent::Reconnect,
        HostEvent::StartWeaved,
        HostEvent::PowerOn,
        HostEvent::StartAgent,
    ];
    events.into_iter().flat_map(of_hosts).collect()
}

fn starts(model: &Model, duty: Duty) -> Vec<Step> {
    let container = next_container(model);
    let mut places = combine(&HOSTS, Way::ALL, |host, way| (host, way));
    // Chance would seldom give the steps of a move, so the ending has them.
    places.retain(|(_host, way)| *way != Way::Reserved);
    combine(&places, App::ALL, |(host, way), app| {
        Step::Start(container, Spec { host, way, app, duty })
    })
}

fn policy_changes() -> Vec<Step> {
    let places = combine(&HOSTS, &isolations(), |host, isolation| (host, isolation));
    let rules = combine(App::ALL, Ports::ALL, |peer, ports| Rule { peer, ports });
    combine(&places, &rules, |(host, isolation), rule| {
        Step::ApplyPolicy(host, isolation, rule)
    })
}

fn policy_deletions() -> Vec<Step> {
    combine(&HOSTS, &isolations(), Step::DeletePolicy)
}

fn isolations() -> Vec<Isolation> {
    combine(App::ALL, Direction::ALL, |app, direction| Isolation {
        app,
        direction,
    })
}

fn of_containers(model: &Model, event: ContainerEvent) -> Vec<Step> {
    let running = model.all_running();
    running
        .map(|container| Step::Container(event, container))
        .collect()
}

fn of_hosts(event: HostEvent) -> Vec<Step> {
    HOSTS.map(|host| Step::Host(event, host)).into()
}

/// Returns a value for each pair from two lists
fn combine<A: Copy, B: Copy, T>(firsts: &[A], seconds: &[B], make: impl Fn(A, B) -> T) -> Vec<T> {
    let make = &make;
    let row = |first: A| seconds.iter().map(move |second| make(first, *second));
    firsts.iter().copied().flat_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::life_cycle::step::format_list;

    #[test]
    fn seed_repeats_its_steps() {
        assert_eq!(generate(7, 50), generate(7, 50));
        assert_ne!(generate(7, 50), generate(8, 50));
    }

    #[test]
    fn walks_get_healthy_and_then_survive_the_loss_of_a_host() {
        for seed in 0..10 {
            let mut model = Model::new();
            for step in generate(seed, 60) {
                assert!(model.allows(step), "seed {seed}: {step}");
                assert!(
                    model.is_healthy() || !matches!(step, Step::Host(HostEvent::Destroy, _)),
                    "seed {seed}"
                );
                model = model.after(step);
            }
        }
    }

    #[test]
    fn long_walk_has_every_event_and_way() {
        let text = format_list(&generate(1, 2000));
        let host_events = HostEvent::ALL.iter().map(HostEvent::to_string);
        let container_events = ContainerEvent::ALL.iter().map(ContainerEvent::to_string);
        let ways = Way::ALL.iter().map(Way::to_string);
        for word in host_events.chain(container_events).chain(ways) {
            assert!(text.contains(&format!(" {word} ")), "{word}");
        }
    }
}
