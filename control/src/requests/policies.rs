//! Requests about the replicated policies.

use std::time::Instant;

use api::ApiError;
use policy::Record;

use crate::command::Command;
use crate::plane::ControlPlane;
use crate::request::{PolicyRequest, Response};

impl ControlPlane {
    /// Adds the records about policies that an earlier run has stored
    pub fn restore_policies(&mut self, records: Vec<Record>, now: Instant) {
        self.auxiliary.policies.state.restore(records, now);
    }

    pub(super) fn handle_policy_request(&mut self, request: PolicyRequest) -> Result<Response, ApiError> {
        let shared = &mut self.auxiliary.policies.state;
        let response = match request {
            PolicyRequest::Change(changes) => shared
                .change(&changes, self.unix_ms)
                .map(Response::PoliciesChanged),
            PolicyRequest::Report(report) => shared
                .report(report.as_ref(), self.unix_ms)
                .map(Response::Reported),
            PolicyRequest::ReportFully(report) => shared
                .report_fully(report.as_deref(), self.unix_ms)
                .map(Response::Reported),
        };
        // Before the reply, so that its receiver finds the change.
        self.publish_policies();
        response
    }

    /// Publishes the state if it has changed; returns true then
    pub(crate) fn publish_policies(&mut self) -> bool {
        let snapshot = self.auxiliary.policies.state.take_snapshot();
        let has_changed = snapshot.is_some();
        self.commands.extend(snapshot.map(Command::PublishPolicies));
        has_changed
    }
}
