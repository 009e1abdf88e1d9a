//! Traffic that an IPsec policy of the host covers passes the kernel's VXLAN and IP.

use anyhow::{Context as _, Result, ensure};
use lab::judge::nft;
use lab::judge::pool::Pool;
use lab::requirement::is_guest;
use lab::topology::Lab;
use lab::wait::{only_promises, promised_or};

use super::pools::WARM_ROUNDS;
use super::stage::{AFTER_AN_EVENT, Part, Stage, WHEN_BUSY};
use super::ways::{counts_each, pass};

const SENT: &str = "src $NEAR dst $FAR proto udp dport 6784 dir out";

const STATE: &str = "ip xfrm state add src $NEAR dst $FAR proto esp spi 1000 mode transport \
    aead 'rfc4106(gcm(aes))' 0x000102030405060708090a0b0c0d0e0f10111213 128";

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let [near, far] = stage.members();
    let pools = stage.service_pools()?;
    stage.wait_skipped(&pools)?;

    if !only_promises() {
        // Without a state, the card gets plain VXLAN, as one does that encrypts by itself.
        stage.script(
            near,
            &format!("ip xfrm policy add {SENT} tmpl proto esp level use"),
        )?;
        stage.stay_in_the_kernel(&pools).context("optional policy")?;
        near.restart_with(&[])?;
        stage
            .stay_in_the_kernel(&pools)
            .context("policy before the start")?;
        stage.script(near, &format!("ip xfrm policy delete {SENT}"))?;
        stage.wait_skipped(&pools).context("after the policy")?;
    }

    if let Err(error) = stage.script(near, STATE) {
        ensure!(!is_guest(), error);
        println!("no step with encryption, since this kernel lacks ESP: {error:#}");
        return Ok(());
    }
    stage.script(far, STATE)?;
    stage.script(far, "iptables -I INPUT -p esp -j ACCEPT")?;
    stage.on_the_wire(&format!("ip saddr {} counter name counted", near.address()?))?;
    stage.wait_skipped(&pools).context("with a state alone")?;
    stage.script(near, &format!("ip xfrm policy add {SENT} tmpl proto esp"))?;
    std::thread::sleep(promised_or(AFTER_AN_EVENT, WHEN_BUSY));
    let in_the_clear = || nft::packets(&stage.wire, "bridge wire", "counted");
    let before = in_the_clear()?;
    stage.script(
        far,
        "ip xfrm policy add src $NEAR dst $FAR proto udp dport 6784 dir in tmpl proto esp",
    )?;
    stage.stay_in_the_kernel(&pools).context("with ESP")?;
    let leaked = in_the_clear()? - before;
    ensure!(leaked == 0, "{leaked} packets have left in the clear");
    Ok(())
}

impl Stage {
    fn stay_in_the_kernel(&self, pools: &[Pool]) -> Result<()> {
        pass(pools, WARM_ROUNDS)?;
        self.wait_reason("IPsec")?;
        counts_each(pools, 1, || Part::Tunnel.packets(&self.sites[0].host))
    }
}
