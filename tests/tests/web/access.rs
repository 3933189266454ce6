//! Links, hosts, origins, roles and limits.

use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use quorate::site::{Deny, Site};
use quorate::web::serve_scrapes;
use quorate_trust::Role;

use super::client::{Client, Open};
use super::stage::Stage;
use crate::programs::site::LocalSite;

/// Each route of a visitor, with its least role.
pub(super) const ROUTES: [(&str, Role); 14] = [
    ("/", Role::Viewer),
    ("/nodes", Role::Viewer),
    ("/nodes/worker-6", Role::Viewer),
    ("/runs", Role::Viewer),
    ("/plan", Role::Viewer),
    ("/api/status", Role::Viewer),
    ("/api/plan", Role::Viewer),
    ("/api/backups", Role::Viewer),
    ("/api/runs", Role::Viewer),
    ("/api/doctor", Role::Operator),
    ("/api/drills", Role::Operator),
    ("/nodes/cp-1/logs/etcd", Role::Operator),
    ("/api/nodes/cp-1/logs/etcd", Role::Operator),
    ("/nodes/cp-1/audit", Role::Admin),
];

#[tokio::test]
async fn link_is_valid_once_and_expires() {
    let stage = Stage::start();
    let local = |hours| stage.local_link(Duration::from_hours(hours));
    let team = stage.team_link("alice", Role::Viewer);
    let cases = [(stage.local_client(), local(0)), (stage.team_client(), team)];
    for (client, link) in cases {
        let replies = join_all([0; 8].map(|_| client.redeem(&link))).await;
        let (used, refused): (Vec<_>, Vec<_>) = replies.iter().partition(|it| it.status == 204);
        assert_eq!(used.len(), 1, "{replies:?}");
        assert!(refused.iter().all(|it| it.refusal() == "401 used-link"), "{refused:?}");
        assert!(used[0].head.contains("HttpOnly; SameSite=Lax"));
        assert_eq!(used[0].head.contains("; Secure"), client.url.starts_with("https"));
        for wrong in [String::new(), "../page".to_owned(), "x".repeat(300)] {
            assert_eq!(client.send("POST /login", &[], &wrong).await.refusal(), "401 used-link");
        }
    }
    assert_eq!(stage.local_client().redeem(&local(2)).await.refusal(), "401 expired");
}

#[tokio::test]
async fn stranger_gets_no_data_and_causes_no_call() {
    let stage = Stage::start();
    let link = stage.team_link("alice", Role::Admin);
    let mut with_link = stage.team_client();
    let port = with_link.address.rsplit(':').next().unwrap();
    with_link.cookie = format!("__Host-quorate-{port}={}", link.split_once('#').unwrap().1);
    for client in [stage.local_client(), stage.team_client(), with_link] {
        for path in ROUTES.iter().map(|it| it.0).chain(["/events", "/runs/0", "/none"]) {
            let reply = client.get(path).await;
            assert!(reply.status == 401 && !reply.body.contains("shop"), "{path}: {reply:?}");
            assert!(reply.head.contains("content-security-policy: default-src 'none'"));
        }
    }
    assert_eq!(stage.fleet.nodes().described, 0);
}

#[tokio::test]
async fn foreign_host_or_origin_is_refused() {
    let stage = Stage::start();
    for client in [stage.owner().await, stage.member("alice", Role::Admin).await] {
        let with = async |name, value: &str| {
            client.send("GET /api/runs", &[(name, value)], "").await.refusal()
        };
        for host in ["evil.test", "127.0.0.1.evil.test", "192.0.2.1:7448", ""] {
            assert_eq!(with("Host", host).await, "421 foreign-host", "{host}");
        }
        for origin in ["https://evil.test", "null", "http://127.0.0.1:1"] {
            assert_eq!(with("Origin", origin).await, "403 foreign-origin", "{origin}");
        }
        assert_eq!(with("Sec-Fetch-Site", "same-site").await, "403 foreign-origin");
        assert_eq!(with("Origin", &client.url).await, "200 none");
        assert_eq!(with("Host", "localhost:9000").await, "200 none", "the near end of a tunnel");
        let followed = [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Dest", "document")];
        assert_eq!(client.send("GET /runs", &followed, "").await.status, 200);
    }
    let (client, link) = (stage.local_client(), stage.local_link(Duration::ZERO));
    let token = link.split_once('#').unwrap().1;
    let foreign = client.send("POST /login", &[("Origin", "https://evil.test")], token).await;
    assert_eq!(foreign.refusal(), "403 foreign-origin");
    assert_eq!(client.redeem(&link).await.status, 204, "the link was not used up");
}

#[tokio::test]
async fn each_route_needs_its_role() {
    let stage = Stage::start();
    stage.add_recorded_runs();
    for role in Role::ALL {
        let client = stage.member(role.as_str(), role).await;
        let of_runs = [("/runs/01a2bce3", Role::Viewer), ("/api/runs/01a2bce3", Role::Operator)];
        for (path, least) in ROUTES.into_iter().chain(of_runs) {
            let reply = client.get(path).await;
            assert_eq!(
                reply.status,
                if role >= least { 200 } else { 403 },
                "{role}: {path}: {reply:?}"
            );
            assert_eq!(
                reply.body.contains(&format!("needs the role {least}")),
                role < least,
                "{path}"
            );
        }
    }
    assert_eq!(stage.fleet.nodes().operations, 0);
}

#[tokio::test]
async fn wrong_requests_get_clear_answers() {
    let stage = Stage::start();
    let client = stage.owner().await;
    client.until("/nodes", "cp-1").await;
    for path in ["/none", "/nodes/cp-9", "/nodes/%3Cb%3E", "/runs/f", "/nodes/cp-1/logs/sshd"] {
        let reply = client.get(path).await;
        assert!(reply.status == 404 && reply.body.contains("<h1>"), "{path}: {reply:?}");
    }
    assert_eq!(client.send("DELETE /api/runs", &[], "").await.refusal(), "405 read-only");
    assert_eq!(client.get("/nodes?page=-7&role=none&other").await.status, 200);
    stage.lose("cp-1");
    assert_eq!(client.get("/api/nodes/cp-1/logs/etcd").await.refusal(), "502 node");
}

#[tokio::test]
async fn denial_ends_links_visits_and_open_streams() {
    let stage = Stage::start();
    let (alice, bob) =
        (stage.member("alice", Role::Admin).await, stage.member("bob", Role::Viewer).await);
    let unused = stage.team_link("alice", Role::Admin);
    let events = alice.open("GET /events", &[], "").await;
    assert_eq!(events.status, 200);
    stage.deny("alice");
    assert_eq!(alice.get("/api/runs").await.refusal(), "401 revoked");
    assert_eq!(stage.team_client().redeem(&unused).await.refusal(), "401 revoked");
    assert!(events.rest().await.body.contains("event: ended"));
    assert_eq!(bob.get("/api/runs").await.status, 200);

    assert_eq!(bob.send("POST /logout", &[], "").await.status, 303);
    assert_eq!(bob.get("/api/runs").await.refusal(), "401 no-link");
}

#[tokio::test]
async fn thousand_streams_leave_the_page_usable() {
    let stage = Stage::start();
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(stage.owner().await);
    }
    // Fifty at a time, because both ends share the descriptors of this process.
    let requests = clients.iter().flat_map(|client| [client; 50]).map(async |client: &Client| {
        let open = client.open("GET /events", &[], "").await;
        if open.status == 200 {
            return Some(open);
        }
        assert!(open.head.contains("retry-after: "), "{}", open.head);
        assert_eq!(open.rest().await.refusal(), "503 busy");
        None
    });
    let answers: Vec<Option<Open>> = stream::iter(requests).buffered(50).collect().await;
    assert_eq!(answers[..50].iter().flatten().count(), 16, "of one visitor");
    assert_eq!((answers.len(), answers.iter().flatten().count()), (1_000, 128));
    clients[0].until("/", "Healthy").await;

    drop(answers);
    while clients[0].open("GET /events", &[], "").await.status != 200 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn coordinator_serves_only_its_metrics() {
    let listener = quorate_trust::listen(([127, 0, 0, 1], 0).into()).unwrap();
    let client = Client::new(&format!("http://{}", listener.local_addr().unwrap()), "".as_ref());
    let collect = Box::new(|| async { "quorate_up 1\n".to_owned() }.boxed());
    tokio::spawn(serve_scrapes(listener, collect));
    let reply = client.get("/metrics").await;
    assert!(reply.head.contains("application/openmetrics-text"), "{reply:?}");
    assert_eq!((&*reply.body, client.get("/").await.status), ("quorate_up 1\n# EOF\n", 404));
}

#[test]
fn programs_report_a_taken_or_wrong_address() {
    let site = LocalSite::empty();
    site.exits(0, "init");
    let spec = crate::house::root().join("tests/web/cluster.yaml");
    std::fs::copy(spec, site.path("state/cluster.yaml")).unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap();
    let printed = site.exits(1, &format!("dashboard --listen {taken}"));
    assert!(printed.contains("in use") && printed.contains("--listen"), "{printed}");
    assert!(site.exits(2, "dashboard --listen 0.0.0.0:0").contains("--web"));
    assert!(site.exits(1, "operator link alice").contains("--web"));
    // It calls no node before a link is opened.
    drop(site.until("dashboard --listen 127.0.0.1:0", "/login#"));
}

#[test]
fn serve_offers_the_page_that_links_name() {
    let site = LocalSite::empty();
    site.exits(0, "init");
    let serve = "serve --listen 127.0.0.1:0 --web";
    assert!(site.exits(2, &format!("{serve} 127.0.0.1:0")).contains("--file"));
    let spec = crate::house::root().join("tests/web/cluster.yaml");
    std::fs::copy(spec, site.path("state/cluster.yaml")).unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let printed = site.exits(1, &format!("{serve} {}", taken.local_addr().unwrap()));
    assert!(printed.contains("in use") && printed.contains("--web"), "{printed}");
    site.exits(2, &format!("{serve} 127.0.0.1:0 --web-name https://a.test"));

    let _serving = site.until(&format!("{serve} 127.0.0.1:0"), "listening");
    let link = site.report("operator link alice")["link"].as_str().unwrap().to_owned();
    let client = Client::new(link.split_once("/login").unwrap().0, &site.path("state"));
    // Without a denial the link would start a survey of the addresses in the specification.
    Site::open(&site.path("state"))
        .unwrap()
        .deny(&Deny::Operators, None, SystemTime::now())
        .unwrap();
    assert_eq!(site.runtime.block_on(client.redeem(&link)).refusal(), "401 revoked");
}
