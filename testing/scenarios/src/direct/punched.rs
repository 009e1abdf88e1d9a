//! Hole punching between hosts behind NATs of nftables.
//!
//! ```text
//! open ───── nat1 ─┐
//! filtered ─ nat2 ─┼─ internet ── public
//! symmetric  nat3 ─┘
//! ```

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use api::RelayCause;
use lab::judge::conversation::{Conversation, Way};
use lab::judge::nft;
use lab::requirement::Skip;
use lab::site::Site;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{only_promises, promised};
use lab::weave::{Launch, MEETING};
use model::PathKind;

use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "direct-through-nats",
    "hosts behind different NATs get a direct sleeve; a symmetric NAT stays relayed, with that reason",
    act,
)
.timed(Timed::InAll);

/// Time limit of the move to a direct path
const MOVE: Duration = Duration::from_secs(5);

/// Rules of most home routers: packets to the router itself leave no state in its NAT
const FILTER: &str = "add chain ip lab in { type filter hook input priority 0; }; \
                      add rule ip lab in meta l4proto { tcp, udp } drop";

fn act(lab: &mut Lab) -> Result<()> {
    let (internet, public) = (lab.router("internet")?, lab.host("public")?);
    if let Some(why) = nft::lacks_masquerading(internet.namespace())? {
        return Err(Skip(why).into());
    }
    link_up(lab, &public, &internet)?;
    let open = behind_nat(lab, "open", &internet, "masquerade")?;
    let filtered = behind_nat(lab, "filtered", &internet, &format!("masquerade; {FILTER}"))?;
    let symmetric = behind_nat(lab, "symmetric", &internet, "masquerade fully-random")?;
    public.launch(&Launch::plain())?;
    let joining = Launch::plain().peer(public.address()?);
    for (site, _) in [&open, &filtered, &symmetric] {
        site.host.launch(&joining)?;
        site.host.wait_path(&public, PathKind::Sleeve, MEETING)?;
        site.attach()?;
    }
    for (site, _) in [&open, &filtered, &symmetric] {
        site.host.wait_peers(4, 6, MEETING)?;
    }

    let punched = Conversation::start_from((&open.0, open.1), (&filtered.0, filtered.1))?;
    let relayed = Conversation::start_from((&open.0, open.1), (&symmetric.0, symmetric.1))?;
    println!(
        "direct after {:.2?}",
        punched.wait_way(Way::Sleeve, promised(MOVE))?
    );
    for (near, far) in [(&open, &symmetric), (&symmetric, &open)] {
        near.0
            .host
            .wait_relayed(&far.0.host, RelayCause::SymmetricNat, MEETING)?;
    }
    relayed.wait_way(Way::Relayed, promised(MOVE))?;
    relayed.finish()?.is_whole()?;

    public.stop()?;
    punched.wait_way(Way::Sleeve, promised(MOVE))?;
    public.launch(&Launch::plain())?;
    open.0.host.wait_peers(4, 6, MEETING)?;
    punched.wait_way(Way::Sleeve, promised(MOVE))?;
    punched.finish()?.is_whole()?;
    if only_promises() {
        return Ok(());
    }

    let punched = Conversation::start_from((&open.0, open.1), (&filtered.0, filtered.1))?;
    open.0.host.stop()?;
    open.0.host.launch(&joining)?;
    punched.wait_way(Way::Sleeve, MEETING)?;
    println!("one end restarted: {:?}", punched.finish()?);
    Ok(())
}

/// Creates a site behind a router with this rule for packets to the internet; returns it with its public address
fn behind_nat(lab: &mut Lab, name: &str, internet: &Host, rule: &str) -> Result<(Site, Ipv4Addr)> {
    let (site, router) = (Site::create(lab, name)?, lab.router(&format!("nat-{name}"))?);
    link_up(lab, &router, internet)?;
    link_up(lab, &site.host, &router)?;
    let leg = router.leg_towards(internet)?;
    let script = format!(
        "add table ip lab; add chain ip lab out {{ type nat hook postrouting priority 100; }}; \
         add rule ip lab out oifname {} {rule}",
        leg.device
    );
    nft::apply(router.namespace(), &script)?;
    Ok((site, leg.address))
}

/// Links a host with its default gateway
fn link_up(lab: &mut Lab, host: &Host, gateway: &Host) -> Result<()> {
    lab.link(host, gateway, ETHERNET)?;
    let via = gateway.address_for(host)?.to_string();
    host.namespace()
        .ip(&["route", "add", "default", "via", &via])
        .map(drop)
}
