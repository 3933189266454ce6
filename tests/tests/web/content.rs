//! What the pages and the JSON routes show.

use std::fs;

use futures_util::future::join_all;
use quorate::procedure::Procedure;
use quorate::run::Outcome;
use quorate::run::driver::now_ms;
use quorate::store::Store;
use quorate::ui::json;
use quorate_trust::Role;
use serde_json::Value;

use super::access::ROUTES;
use super::fleet::MARKUP;
use super::stage::Stage;

/// Returns the heading of a page with this verdict.
fn verdict(title: &str) -> String {
    format!(">{title}</h1>")
}

#[tokio::test]
async fn page_works_without_quorum_and_api() {
    let stage = Stage::start();
    let (admin, viewer) = (stage.owner().await, stage.member("alice", Role::Viewer).await);
    let healthy = admin.until("/", &verdict("Healthy")).await;
    for text in ["1 failure", "cp-1 leads", "2 h ago", "apiserver.crt on cp-1", "room-c"] {
        assert!(healthy.contains(text), "{text}: {healthy}");
    }

    stage.lose("cp-1");
    let degraded = admin.until("/", "[machine-down]").await;
    assert!(
        degraded.contains(&verdict("Degraded")) && degraded.contains("cp-2 leads"),
        "{degraded}"
    );
    let degraded = viewer.until("/", "need the role operator").await;
    assert!(degraded.contains("0 failures") && !degraded.contains("machine-down"), "{degraded}");

    stage.lose("cp-2");
    let down = admin.until("/", &verdict("Down")).await;
    assert!(
        down.contains("No quorum") && down.contains("quorate restore --from-survivor"),
        "{down}"
    );
    assert!(
        !admin.get("/nodes?role=worker").await.body.contains("badge good"),
        "unknown is not green"
    );
    assert!(admin.get("/nodes/cp-3/logs/etcd").await.body.contains("etcd has started on cp-3"));

    stage.lose("cp-3");
    assert!(!admin.until("/", &verdict("Unknown")).await.contains("card good"));
}

#[tokio::test]
async fn plan_after_shutdown_advises_resume() {
    let stage = Stage::start();
    stage.fleet.nodes().is_shut_down = true;
    let admin = stage.owner().await;
    let page = admin.until("/plan", "<b>Next</b>").await;
    let next = page.lines().find(|line| line.contains("<b>Next</b>")).unwrap();
    assert!(next.contains("quorate cluster resume"), "{next}");
}

#[tokio::test]
async fn page_status_and_doctor_agree_on_health() {
    let stage = Stage::start();
    let admin = stage.owner().await;
    for (lost, title, severity) in [
        (None, "Healthy", None),
        (Some("cp-1"), "Degraded", Some("error")),
        (Some("cp-2"), "Down", Some("critical")),
    ] {
        if let Some(node) = lost {
            stage.lose(node);
        }
        admin.until("/", &verdict(title)).await;
        let doctor = admin.get("/api/doctor").await.json();
        assert_eq!(doctor["findings"][0]["severity"].as_str(), severity, "{doctor}");
        assert_eq!(admin.get("/api/status").await.json()["health"]["state"], title.to_lowercase());
    }
}

#[tokio::test]
async fn status_route_has_a_verdict_for_operators() {
    let stage = Stage::start();
    let (admin, viewer) = (stage.owner().await, stage.member("alice", Role::Viewer).await);
    stage.lose("cp-1");
    admin.until("/", "[machine-down]").await;
    assert_eq!(admin.get("/api/status").await.json()["verdict"]["kind"], "machine-down");
    viewer.until("/", "need the role operator").await;
    let status = viewer.get("/api/status").await.json();
    assert_eq!(status.get("verdict"), Some(&Value::Null));
    assert!(status["diagnostics"].is_array(), "{status}");
}

#[tokio::test]
async fn visitors_share_one_survey() {
    let stage = Stage::start();
    stage.fleet.nodes().is_frozen = true;
    let clients = join_all([0; 10].map(|_| stage.owner())).await;
    while stage.fleet.nodes().described == 0 {
        clients[0].get("/").await;
    }
    for reply in join_all(clients.iter().flat_map(|it| [it.get("/"), it.get("/nodes")])).await {
        assert!(reply.body.contains("Not known yet"), "{reply:?}");
    }
    assert_eq!(stage.fleet.nodes().described, 1);
    stage.fleet.nodes().is_frozen = false;
    join_all(clients.iter().map(|it| it.until("/nodes", "worker-6"))).await;
}

#[tokio::test]
async fn nodes_are_searched_filtered_and_paged() {
    let stage = Stage::start();
    stage.lose("worker-4");
    let client = stage.owner().await;
    client.until("/nodes", "11 nodes").await;
    let found = async |query: &str| {
        let page = client.get(&format!("/nodes?{query}")).await.body;
        let rows = page.split("<tr id=\"node-").skip(1);
        Vec::from_iter(rows.map(|row| row.split('"').next().unwrap().to_owned()))
    };
    assert_eq!(found("q=DISK%3Dssd").await, ["worker-6"]);
    assert_eq!(found("q=cp+room-b").await, ["cp-2"]);
    assert_eq!(found("role=control-plane&zone=room-a").await, ["cp-1"]);
    assert_eq!(found("state=Any+problem").await, ["worker-4"]);

    stage.grow(150);
    assert!(client.until("/nodes?q=-", "150 nodes").await.contains("?q=%2D&#38;page=2"));
    let (first, second) = (found("").await, found("page=2").await);
    assert_eq!((first.len(), second.len(), &*first[0]), (100, 50, "worker-4"));
}

#[tokio::test]
async fn markup_stays_text_and_secrets_are_hidden() {
    let stage = Stage::start();
    stage.fleet.nodes().broken = Some("node-labels".to_owned());
    assert!(matches!(stage.run(Procedure::BringUp).await.unwrap(), Outcome::Failed { .. }));
    let (admin, viewer) = (stage.owner().await, stage.member("alice", Role::Viewer).await);
    let id = admin.get("/api/runs").await.json()["runs"][0]["run"].as_str().unwrap().to_owned();
    let (run, search) =
        (format!("/runs/{id}"), "/nodes?q=%22%3E%3Cimg+src%3Dx&zone=%3Cimg+src%3Dx");
    let escaped = MARKUP.replace('<', "&#60;").replace('>', "&#62;");
    for path in ["/plan", "/nodes/worker-6", "/nodes/cp-1/logs/etcd", &run] {
        admin.until(path, &escaped).await;
    }
    let plan = admin.get("/api/plan").await.body;
    assert!(plan.contains(r#""example.com/api-token":"(secret)""#), "{plan}");
    let events = format!("/api/runs/{id}");
    for path in ROUTES.iter().map(|it| it.0).chain([&*run, &*events, search, "/nodes/cp-1"]) {
        let reply = admin.get(path).await;
        assert!(
            !reply.body.contains("canary") && !reply.body.contains('\u{1b}'),
            "{path}: {reply:?}"
        );
        assert!(
            path.starts_with("/api/") || !reply.body.contains("<img src=x"),
            "{path}: {reply:?}"
        );
    }
    assert!(admin.get(&run).await.body.contains("a line of the journal"));
    let seen = viewer.get(&run).await.body;
    assert!(seen.contains("the webhook has answered") && !seen.contains("a line of the journal"));
    let audit = admin.get("/nodes/cp-1/audit").await.body;
    assert!(audit.contains("entry 400 of") && !audit.contains("entry 100 of"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_of_another_process_is_followed() {
    let stage = Stage::start();
    let client = stage.owner().await;
    let upgrade = stage.next_version();
    assert!(client.until("/plan", "steps pending").await.contains("<code>quorate upgrade"));
    assert_eq!(client.get("/api/plan").await.refusal(), "409 blocked", "as `quorate plan` is");
    stage.fleet.nodes().held = Some("cp-2/static-pods".to_owned());
    let run = stage.run(upgrade);
    client.until("/", &verdict("Upgrading")).await;
    let id = client.get("/api/runs").await.json()["runs"][0]["run"].as_str().unwrap().to_owned();
    let page = client.until(&format!("/runs/{id}"), "waiting for cp-2").await;
    assert!(page.contains("waits for ") && page.contains(">Running<"), "{page}");
    assert_eq!(client.get("/api/plan").await.refusal(), "503 busy");

    stage.fleet.nodes().held = None;
    assert_eq!(run.await.unwrap(), Outcome::Satisfied);
    assert!(!client.until(&format!("/runs/{id}"), ">Complete<").await.contains(">Pending<"));
    client.until("/plan", "The cluster matches").await;
}

#[tokio::test]
async fn json_routes_have_the_types_of_commands() {
    let stage = Stage::start();
    stage.add_recorded_runs();
    let (client, session) = (stage.owner().await, stage.session());
    let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap();

    let plan = session.assess(&Procedure::BringUp).await.unwrap().plan;
    let mut printed = json::plan(&session.loaded.spec, &plan, &session.loaded.defaults);
    printed["verdict"] = Value::Null;
    printed["diagnostics"] = Value::Array(Vec::new());
    assert_eq!(client.get("/api/plan").await.json(), printed);
    let store = Store::open(&stage.path("state")).unwrap();
    let runs = Vec::from_iter(quorate::run::driver::past_runs(&store, None).unwrap().flatten());
    assert_eq!(
        client.get("/api/runs").await.json(),
        parse(&json::runs(&runs, Some(&[]), now_ms()))
    );
    let events = store.events(&runs[0].stored.id).unwrap();
    let lines = client.get(&format!("/api/runs/{}", runs[0].stored.id)).await.body;
    let stored = events.iter().map(|event| parse(&json::stored(event)));
    assert_eq!(Vec::from_iter(lines.lines().map(parse)), Vec::from_iter(stored));

    let status = client.get("/api/status").await.json();
    assert_eq!(
        (&status["versions"][0], &status["etcd"]["tolerance"]),
        (&"v1.35.4".into(), &1.into())
    );
    assert_eq!(client.get("/api/doctor").await.json()["is_complete"], true);
    assert_eq!(client.get("/api/backups").await.json()["backups"], status["backup"]["backups"]);
    assert_eq!(client.get("/api/drills").await.json()["faults"][0]["fault"], "dns-pod-killed");
}

#[tokio::test]
async fn invalid_edit_keeps_the_last_specification() {
    let stage = Stage::start();
    let (client, file) = (stage.owner().await, stage.path("cluster.yaml"));
    let valid = fs::read_to_string(&file).unwrap();
    fs::write(&file, "canary: [").unwrap();
    let page = client.until("/nodes", "quorate spec check").await;
    assert!(!page.contains("canary"), "{page}");
    client.until("/nodes", "worker-6").await;
    fs::write(&file, valid.replace("disk: ssd", "disk: nvme")).unwrap();
    assert!(!client.until("/nodes/worker-6", "disk=nvme").await.contains("spec check"));
}
