//! The commands of the IPAM plugin, which gives addresses of the network to the interfaces of other plugins.

use std::fs;
use std::path::PathBuf;

use api::{ContainerRequest, InterfaceRef, ReserveRequest, routes};
use cni::call::{Config, interface};
use cni::{Code, Failure};
use model::ContainerId;

use crate::weaved::Weaved;
use crate::{Reply, variable, warn};

/// Runs a known command
pub(crate) fn run(command: &str, config: &Config, weaved: &Weaved) -> Reply {
    match command {
        "ADD" => return add(config, weaved),
        "DEL" => release(holder(&interface(&variable)?)?, weaved),
        "STATUS" => weaved.status(true)?,
        // weaved keeps an address until it is released.
        _check_or_gc => {}
    }
    Ok(None)
}

fn add(config: &Config, weaved: &Weaved) -> Reply {
    let holder = holder(&interface(&variable)?)?;
    let subnet = weaved.default_subnet(config.needs_default_subnet(&variable))?;
    let specs = config.addresses(&variable, subnet)?;
    release_noted(weaved)?;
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

/// Returns the directory with a note for each release that weaved has missed; a reboot ends both notes and holders
fn notes(weaved: &Weaved) -> PathBuf {
    weaved.socket().with_file_name("released")
}

fn release(container: ContainerId, weaved: &Weaved) {
    let request = ContainerRequest { container };
    if weaved.call(&routes::RELEASE_ADDRESS, &request).is_ok() {
        return;
    }
    let (notes, holder) = (notes(weaved), request.container.as_str());
    // The name is the whole note, so that none is read before it is complete.
    let noted = fs::create_dir_all(&notes).and_then(|()| fs::write(notes.join(holder.replace('/', " ")), ""));
    if let Err(error) = noted {
        warn(&format_args!(
            "weaved keeps the address until the next boot: {}: {error}",
            notes.display()
        ));
    }
}

fn release_noted(weaved: &Weaved) -> Result<(), Failure> {
    let notes = notes(weaved);
    // Another call must not release a holder that this one is about to use again.
    let Ok(directory) = fs::File::open(&notes) else {
        return Ok(());
    };
    directory
        .lock()
        .map_err(|error| Code::Io.because(format!("cannot lock {}: {error}", notes.display())))?;
    for note in fs::read_dir(&notes).into_iter().flatten().flatten() {
        if let Ok(container) = note.file_name().to_string_lossy().replace(' ', "/").parse() {
            weaved.call(&routes::RELEASE_ADDRESS, &ContainerRequest { container })?;
        }
        let removed = fs::remove_file(note.path());
        removed
            .map_err(|error| Code::Io.because(format!("cannot remove {}: {error}", note.path().display())))?;
    }
    Ok(())
}
