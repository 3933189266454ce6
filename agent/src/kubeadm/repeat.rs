//! Which failures of kubeadm a repetition can end.
//!
//! A rejected join has changed nothing, so the agent repeats it immediately. After a request without
//! an answer, the node may have joined, so the coordinator checks the goal before it repeats the step.

use std::collections::BTreeMap;
use std::time::Duration;

/// Each API server watches for new tokens and their rights, and rejects those that it does not know
/// yet. One that is starting knows none, and a load balancer that only checks its port uses it.
const TOKEN_DELAY: Duration = Duration::from_secs(60);
/// A node that was reset counts as Ready until the controller manager misses its kubelet: 50 s, and
/// 40 s up to 1.31. Until then kubeadm rejects its join.
const READY_DELAY: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rejection {
    UnknownToken,
    ReadyNode,
}

impl Rejection {
    fn in_output(output: &[String]) -> Option<Self> {
        let has_error =
            |text: &str| output.iter().any(|line| line.starts_with("error") && line.contains(text));
        if has_error("Unauthorized") || has_error("is forbidden: User \"system:bootstrap:") {
            return Some(Self::UnknownToken);
        }
        has_error("already exists in the cluster").then_some(Self::ReadyNode)
    }

    fn longest(self) -> Duration {
        match self {
            Self::UnknownToken => TOKEN_DELAY,
            Self::ReadyNode => READY_DELAY,
        }
    }
}

/// When a phase of a join first met each kind of rejection. The time counts from then, because
/// kubeadm has retries of its own, so that the first attempt may take all of it.
#[derive(Default)]
pub(super) struct Rejections(BTreeMap<Rejection, u64>);

impl Rejections {
    /// Returns whether the output is a rejection that may still end by itself.
    pub(super) fn may_end(&mut self, output: &[String], now_ms: u64) -> bool {
        Rejection::in_output(output).is_some_and(|rejection| {
            let since_ms = *self.0.entry(rejection).or_insert(now_ms);
            Duration::from_millis(now_ms.saturating_sub(since_ms)) < rejection.longest()
        })
    }
}

/// Returns whether kubeadm got no answer to a request that can be repeated. nginx also sends
/// requests to an API server that is only starting, and HAProxy closes the connections to one that
/// fails a check.
pub(crate) fn got_no_answer(output: &[String]) -> bool {
    const REQUESTS: [&str; 4] = [
        "unable to fetch the kubeadm-config ConfigMap",
        "error downloading the secret",
        "cannot get Node",
        "error patching Node",
    ];
    const NO_ANSWER: [&str; 8] = [
        // Go quotes the URL in each error of a connection, whatever its words.
        " \"https://",
        // These also end an answer that has begun.
        "context deadline exceeded",
        "connection reset",
        "EOF",
        // The API server has got no answer from etcd.
        "etcdserver: request timed out",
        "etcdserver: leader changed",
        "unable to return a response in the time allotted",
        "request did not complete within",
    ];
    const LASTING: [&str; 2] = ["x509:", "failed calling webhook"];
    output.iter().any(|line| {
        let has = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
        has(&REQUESTS) && has(&NO_ANSWER) && !has(&LASTING)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const READY: &str = "error execution phase kubelet-start: a Node with name \"cp-3\" and status \
                         \"Ready\" already exists in the cluster. You must delete the existing Node";

    fn is_repeated(rejections: &mut Rejections, error: &str, at_s: u64) -> bool {
        rejections.may_end(&["[preflight] Running".to_owned(), error.to_owned()], at_s * 1_000)
    }

    #[test]
    fn each_rejection_is_repeated_for_its_own_time() {
        let mut rejections = Rejections::default();
        for (error, at_s, expected) in [
            ("error: no route to host", 0, false),
            (READY, 100, true),
            ("error: Unauthorized", 161, true),
            (READY, 189, true),
            (READY, 190, false),
            ("error: Unauthorized", 220, true),
            ("error: Unauthorized", 221, false),
        ] {
            assert_eq!(is_repeated(&mut rejections, error, at_s), expected, "{error} at {at_s} s");
        }
    }

    #[test]
    fn join_is_repeated_if_an_api_server_lacks_the_rights_of_the_token() {
        for (user, expected) in [("system:bootstrap:abcdef", true), ("kubernetes-admin", false)] {
            let denied = format!(
                "error execution run condition for phase kubelet-wait-bootstrap: unable to fetch the \
                 kubeadm-config ConfigMap: failed to get config map: configmaps \"kubeadm-config\" is \
                 forbidden: User \"{user}\" cannot get resource \"configmaps\""
            );
            assert_eq!(is_repeated(&mut Rejections::default(), &denied, 0), expected, "{user}");
        }
    }

    #[test]
    fn requests_of_a_join_may_get_no_answer() {
        for request in [
            "error execution phase kubelet-start: cannot get Node \"worker-1\"",
            "error execution phase control-plane-prepare/download-certs: error downloading certs: \
             error downloading the secret",
            "error execution phase mark-control-plane: error patching Node \"cp-2\"",
        ] {
            for (why, expected) in [
                ("Get \"https://10.77.0.100:6443/api\": context deadline exceeded", true),
                ("unexpected EOF", true),
                ("etcdserver: request timed out", true),
                ("the server was unable to return a response in the time allotted", true),
                ("failed calling webhook \"a\": Post \"https://a.b.svc\": no such service", false),
            ] {
                let line = format!("{request}: {why}");
                assert_eq!(got_no_answer(std::slice::from_ref(&line)), expected, "{line}");
            }
        }
    }
}
