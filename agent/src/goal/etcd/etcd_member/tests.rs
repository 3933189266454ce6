//! The next action of a control plane, for each state of etcd.

use insta::assert_snapshot;

use super::*;
use crate::host::fake::FakeHost;
use crate::kubeadm::sample;

fn voter(name: &str) -> Member {
    let last = name.trim_start_matches("cp-");
    Member {
        id: last.parse().unwrap(),
        name: name.to_owned(),
        peer_urls: vec![format!("https://10.77.0.1{last}:2380")],
        learner: false,
        healthy: true,
    }
}

fn etcd(members: &[Member]) -> EtcdFacts {
    EtcdFacts {
        cluster_id: 7,
        leader: Some(1),
        revision: 1,
        database_bytes: 0,
        members: members.to_vec(),
    }
}

/// Returns the next action of cp-2.
fn cp2(facts: &EtcdFacts, has_pod: bool, has_data: bool) -> Next {
    let own = facts.members.iter().find(|member| member.id == 2);
    next(facts, own, has_pod, has_data, &"cp-2".parse().unwrap())
}

#[test]
fn member_joins_healthy_cluster() {
    assert_eq!(cp2(&etcd(&[voter("cp-1")]), false, false), Next::Join);
    assert_eq!(cp2(&etcd(&[voter("cp-1"), voter("cp-3")]), false, false), Next::Join);
}

#[test]
fn member_waits_for_unhealthy_cluster() {
    let unhealthy = Member { healthy: false, ..voter("cp-3") };
    let learner = Member { learner: true, ..voter("cp-3") };
    let unstarted = Member { name: String::new(), ..voter("cp-3") };
    let leaderless = EtcdFacts { leader: None, ..etcd(&[voter("cp-1")]) };
    let with_other = [unhealthy, learner, unstarted].map(|other| etcd(&[voter("cp-1"), other]));
    let reasons = with_other.into_iter().chain([leaderless]).map(|facts| {
        let action = cp2(&facts, false, false);
        let Next::NotYet(why) = action else { panic!("{action:?}") };
        why
    });
    assert_snapshot!(reasons.collect::<Vec<_>>().join("\n"));
}

#[test]
fn interrupted_join_continues() {
    let unstarted = Member { name: String::new(), learner: true, healthy: false, ..voter("cp-2") };
    let facts = etcd(&[voter("cp-1"), unstarted]);
    assert_eq!(cp2(&facts, false, false), Next::Join, "announced, no static pod yet");
    assert_eq!(cp2(&facts, true, false), Next::Join, "static pod there, not promoted");
    let learner = Member { learner: true, healthy: false, ..voter("cp-2") };
    assert_eq!(cp2(&etcd(&[voter("cp-1"), learner]), true, true), Next::Join, "to be promoted");
    let unhealthy = Member { healthy: false, ..voter("cp-2") };
    assert_eq!(cp2(&etcd(&[voter("cp-1"), unhealthy.clone()]), true, true), Next::Wait);
    assert_eq!(
        cp2(&etcd(&[voter("cp-1"), unhealthy]), false, true),
        Next::Join,
        "its data is there"
    );
}

#[test]
fn data_of_unknown_member_is_refused() {
    let lost = cp2(&etcd(&[voter("cp-1"), voter("cp-2")]), false, false);
    let removed = cp2(&etcd(&[voter("cp-1")]), false, true);
    let (Next::Refuse(lost), Next::Refuse(removed)) = (lost, removed) else {
        panic!("it is not refused")
    };
    let down = Member { healthy: false, ..voter("cp-2") };
    assert_eq!(cp2(&etcd(&[voter("cp-1"), down]), true, false), Next::Refuse(lost.clone()));
    assert_snapshot!([lost, removed].join("\n"));
}

/// The state of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Is {
    Healthy,
    Down,
    Learner,
    Unstarted,
}

/// Returns every membership of one to seven others.
fn memberships() -> impl Iterator<Item = Vec<Is>> {
    let all = [Is::Healthy, Is::Down, Is::Learner, Is::Unstarted];
    (1..=7).flat_map(move |size| {
        (0..4_usize.pow(size)).map(move |number| {
            (0..size).map(|place| all[number / 4_usize.pow(place) % 4]).collect()
        })
    })
}

/// Returns whether more than half of these voters are up.
fn majority_is_up(up: &[bool]) -> bool {
    (0..1_u32 << up.len()).any(|set| {
        let chosen: Vec<bool> =
            up.iter().enumerate().filter(|(at, _)| set & (1 << at) != 0).map(|it| *it.1).collect();
        chosen.iter().all(|up| *up) && chosen.len() * 2 > up.len()
    })
}

fn members(others: &[Is]) -> Vec<Member> {
    let member = |(at, is): (usize, &Is)| Member {
        name: if *is == Is::Unstarted { String::new() } else { format!("cp-{}", at + 3) },
        learner: matches!(is, Is::Learner | Is::Unstarted),
        healthy: *is == Is::Healthy,
        ..voter(&format!("cp-{}", at + 3))
    };
    others.iter().enumerate().map(member).collect()
}

/// The coordinator tests its own rule for the quorum with the same arithmetic.
#[test]
fn join_never_risks_quorum() {
    for others in memberships() {
        let votes = others.iter().filter(|is| matches!(is, Is::Healthy | Is::Down));
        let mut after: Vec<bool> = votes.map(|is| *is == Is::Healthy).collect();
        after.push(after.len() == 1);
        let allowed = others.iter().all(|is| *is == Is::Healthy) && majority_is_up(&after);

        let new = etcd(&members(&others));
        assert_eq!(cp2(&new, false, false) == Next::Join, allowed, "{others:?}");
        let leaderless = EtcdFacts { leader: None, ..new.clone() };
        assert!(matches!(cp2(&leaderless, false, false), Next::NotYet(_)), "{others:?}");

        // etcd knows the new member already, but it is not a voter yet.
        for name in ["", "cp-2"] {
            let own =
                Member { name: name.to_owned(), learner: true, healthy: false, ..voter("cp-2") };
            let joining = etcd(&[vec![own], new.members.clone()].concat());
            assert_eq!(cp2(&joining, true, true) == Next::Join, allowed, "{others:?} and {name:?}");
        }
    }
}

#[tokio::test]
async fn etcd_of_an_application_does_not_end_the_wait_for_the_member() {
    let pod = "spec: {containers: [{image: a.test/etcd:3, command: [etcd, --name=cp-1]}]}";
    let (host, node) = (FakeHost::bare(), sample::node(Entry::Init));
    host.state().put(MANIFEST, pod);
    host.state().started.insert("etcd".to_owned(), (pod.into(), u64::MAX));
    host.state().in_pods.push(("etcd".to_owned(), vec!["--name=shop-0".to_owned()]));
    let before = Starts::count(&host, &node.node, &["etcd"]).await.unwrap();
    let missing = Finding::Drifted(vec![Drift::new("process etcd", "none", "running")]);
    assert_eq!(running(&host, &node, &before, false).await.unwrap(), missing);
}
