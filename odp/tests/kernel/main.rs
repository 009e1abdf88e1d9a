//! This crate against a kernel's Open vSwitch, judged by `ovs-dpctl`, `ip` and `ping`.
//!
//! Each test runs on a thread of its own in a network namespace of its own; the machine's namespace is
//! never touched. Where the kernel has no Open vSwitch the tests count as ignored. With
//! `WEAVE_LAB_GUEST=1`, in the lab's guest, a missing Open vSwitch is a failure. `--bench` measures.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bench;
mod datapath;
mod flows;
mod host;
mod keys;
mod namespace;
mod overlay;
mod upcalls;
mod vports;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use odp::{Odp, OpenError};

use crate::namespace::{NamespaceError, on_own_thread};

macro_rules! trials {
    ($($module:ident: $($name:ident),+;)+) => {
        vec![$($((concat!(stringify!($module), "::", stringify!($name)), $module::$name as fn())),+),+]
    };
}

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let missing = why_not();
    let guest = std::env::var_os("WEAVE_LAB_GUEST").is_some_and(|value| value == "1");
    if let Some(reason) = missing.as_ref().filter(|_| !arguments.list) {
        eprintln!("not run: {reason}");
    }
    let ignored = missing.is_some() && !guest;
    let tests = trials! {
        datapath: a_datapath_is_created_once_and_adopted_afterwards,
            a_new_and_an_adopted_datapath_get_the_largest_cache_of_masks,
            tending_the_masks_neither_changes_nor_adds_a_flow,
            ports_and_flows_survive_their_process_and_are_adopted,
            a_device_of_another_type_keeps_its_name,
            requests_for_a_deleted_datapath_fail_with_datapath_gone,
            open_fails_without_privileges;
        vports: ports_are_added_adopted_and_removed,
            a_port_that_cannot_be_added_gives_the_reason,
            notifies_of_ports_that_are_added_and_removed;
        keys: every_key_is_accepted_matched_and_dumped_as_itself,
            a_tunnel_key_is_accepted_matched_and_dumped_as_itself,
            a_tags_priority_does_not_matter,
            an_untagged_key_does_not_match_tagged_frames,
            actions_are_dumped_as_they_were_put,
            the_length_of_a_frame_chooses_the_branch,
            tags_are_pushed_and_popped;
        flows: three_thousand_flows_are_put_dumped_and_deleted,
            putting_twice_is_putting_once,
            a_refused_flow_does_not_stop_the_others,
            installs_a_flow_and_sends_its_packet_in_one_request,
            statistics_count_what_matched;
        upcalls: upcalls_arrive_while_ovs_dpctl_changes_the_dispatch,
            another_process_takes_over_the_upcalls,
            flows_keep_forwarding_while_upcalls_are_disabled,
            an_overflow_is_reported_and_the_socket_keeps_receiving;
        overlay: two_hosts_ping_over_vxlan,
            a_heartbeat_arrives_as_a_miss_with_its_tunnel;
    };
    let tests = tests.into_iter().map(|(name, run)| {
        let test = move || on_own_thread(run).map_err(|e| Failed::from(e.to_string()));
        Trial::test(name, test).with_ignored_flag(ignored)
    });
    // nextest cannot read the name that libtest-mimic lists a benchmark's kind by.
    let benches = if arguments.bench {
        bench::all(ignored)
    } else {
        vec![]
    };
    libtest_mimic::run(&arguments, tests.chain(benches).collect()).exit_code()
}

/// Returns the reason if the tests cannot run on this host
fn why_not() -> Option<String> {
    let opened = on_own_thread(|| Odp::open().map(drop));
    match opened {
        Ok(Ok(())) => None,
        Ok(Err(OpenError::NoOpenVSwitch)) => Some("this kernel has no Open vSwitch".to_owned()),
        Ok(Err(error)) => Some(error.to_string()),
        Err(NamespaceError::Unshare(errno)) => Some(format!("no network namespace, needs root: {errno}")),
        Err(panicked @ NamespaceError::Panicked(_)) => Some(panicked.to_string()),
    }
}
