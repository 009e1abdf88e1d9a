//! The commands of the IPAM plugin, which gives addresses of the network to the interfaces of other plugins.

use std::fs;
use std::path::{Path, PathBuf};

use api::{ContainerRequest, InterfaceRef, ReserveRequest, routes};
use cni::call::{Config, interface};
use cni::{Code, Failure};
use model::ContainerId;

use crate::weaved::Weaved;
use crate::{Reply, status, variable, warn};

/// Directories beside the socket with a note for each holder: with the name of its network and the namespace of a
/// pod, and for a release that weaved has missed. A reboot ends both notes and holders
const HELD: &str = "held";
const RELEASED: &str = "released";

/// Runs a known command
pub(crate) fn run(command: &str, config: &Config, weaved: &Weaved) -> Reply {
    match command {
        "ADD" => return add(config, weaved),
        "DEL" => release(holder(&interface(&variable)?)?, weaved),
        "STATUS" => status::answer(config, weaved, true)?,
        "GC" => collect(config, weaved)?,
        // weaved keeps an address until it is released.
        _check => {}
    }
    Ok(None)
}

fn add(config: &Config, weaved: &Weaved) -> Reply {
    let holder = holder(&interface(&variable)?)?;
    let subnet = weaved.default_subnet(config.needs_default_subnet(&variable))?;
    let specs = config.addresses(&variable, subnet)?;
    release_noted(weaved)?;
    let pod_netns = variable("CNI_NETNS").filter(|_netns| config.identity(&variable).is_pod());
    let text = format!("{}\n{}", config.network()?, pod_netns.unwrap_or_default());
    let note = note(&weaved.socket().with_file_name(HELD), &holder, text.trim_end());
    note.map_err(|error| {
        Code::Io.because(format!(
            "cannot note the address beside the socket of weaved: {error}"
        ))
    })?;
    let reserve = |address: &_| {
        let request = ReserveRequest {
            address: *address,
            container: Some(holder.clone()),
        };
        weaved.call(&routes::RESERVE_ADDRESS, &request)
    };
    let addresses: Result<Vec<_>, _> = specs.iter().map(reserve).collect();
    let addresses = addresses.inspect_err(|_failure| release(holder.clone(), weaved))?;
    Ok(Some(config.allocated(&addresses)?.to_json(config.version()?)))
}

fn holder(InterfaceRef { container, interface }: &InterfaceRef) -> Result<ContainerId, Failure> {
    let holder = format!("{}{container}/{interface}", api::HOLDER_PREFIX).parse();
    holder.map_err(|_long| Code::Variable.because("CNI_CONTAINERID has more than 100 characters"))
}

/// Releases the addresses of this network's interfaces that the runtime does not list, but none of a pod that still
/// exists
fn collect(config: &Config, weaved: &Weaved) -> Result<(), Failure> {
    let (network, keeps) = (config.network()?, config.keeps());
    for (note, holder) in notes(&weaved.socket().with_file_name(HELD)) {
        let interface = holder.as_str().strip_prefix(api::HOLDER_PREFIX);
        let interface = interface.and_then(|text| text.rsplit_once('/'));
        let is_stale = interface.is_some_and(|(container, name)| !keeps(container, name));
        let text = fs::read_to_string(note).unwrap_or_default();
        let (noted_network, pod_netns) = text.split_once('\n').unwrap_or((&text, ""));
        if is_stale && noted_network == network.as_str() && !Path::new(pod_netns).exists() {
            release(holder, weaved);
        }
    }
    Ok(())
}

fn release(container: ContainerId, weaved: &Weaved) {
    let request = ContainerRequest { container };
    let missed = weaved.socket().with_file_name(RELEASED);
    if weaved.call(&routes::RELEASE_ADDRESS, &request).is_err()
        && let Err(error) = note(&missed, &request.container, "")
    {
        let missed = missed.display();
        return warn(&format_args!(
            "weaved keeps the address until GC or the next boot: {missed}: {error}"
        ));
    }
    let _never_added = fs::remove_file(note_of(&weaved.socket().with_file_name(HELD), &request.container));
}

fn note_of(directory: &Path, holder: &ContainerId) -> PathBuf {
    directory.join(holder.as_str().replace('/', " "))
}

fn note(directory: &Path, holder: &ContainerId, text: &str) -> std::io::Result<()> {
    fs::create_dir_all(directory).and_then(|()| fs::write(note_of(directory, holder), text))
}

/// Returns the notes in a directory, with their holders
fn notes(directory: &Path) -> impl Iterator<Item = (PathBuf, ContainerId)> + use<> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    files.filter_map(|file| {
        Some((
            file.path(),
            file.file_name().to_str()?.replace(' ', "/").parse().ok()?,
        ))
    })
}

fn release_noted(weaved: &Weaved) -> Result<(), Failure> {
    let missed = weaved.socket().with_file_name(RELEASED);
    let cannot = |what: &str, path: &Path, error| {
        Code::Io.because(format!("cannot {what} {}: {error}", path.display()))
    };
    // Another call must not release a holder that this one is about to use again.
    let Ok(directory) = fs::File::open(&missed) else {
        return Ok(());
    };
    directory.lock().map_err(|error| cannot("lock", &missed, error))?;
    for (note, container) in notes(&missed) {
        weaved.call(&routes::RELEASE_ADDRESS, &ContainerRequest { container })?;
        fs::remove_file(&note).map_err(|error| cannot("remove", &note, error))?;
    }
    Ok(())
}
