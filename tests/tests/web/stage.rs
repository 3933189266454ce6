//! A state folder with a simulated cluster, and its page on loopback and for a team.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate::procedure::{Procedure, Upgrade};
use quorate::run::{Outcome, RunState, Stamped, View};
use quorate::site::{Deny, Site};
use quorate::spec;
use quorate::store::{Durability, Store, StoredEvent};
use quorate::web::{Access, Dashboard, TeamSettings, issue_team_link};
use quorate::workflow::{self, Caller, Notice, Observer, Paths, Session};
use quorate_tests::lab::edit;
use quorate_tests::sim::name;
use quorate_trust::{OperatorName, Role};
use tempfile::TempDir;
use tokio::task::{JoinHandle, JoinSet};

use super::client::Client;
use super::fleet::StageFleet;
use crate::house::root;
use crate::plan::running;

pub(super) struct Stage {
    _listeners: JoinSet<()>,
    local: Arc<Access>,
    team: Arc<Access>,
    pub fleet: Arc<StageFleet>,
    folder: TempDir,
}

impl Stage {
    pub(super) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (state, file) = (folder.path().join("state"), folder.path().join("cluster.yaml"));
        Site::create(&state, SystemTime::now()).unwrap();
        fs::copy(root().join("tests/web/cluster.yaml"), &file).unwrap();
        let loaded = spec::load(&file).unwrap_or_else(|it| panic!("{}", it.render(false)));
        let fleet = Arc::new(StageFleet::of(running(loaded.spec.clone()).0));
        let paths = Paths { state: state.clone(), credentials: None };
        let session = Session::over(loaded, paths.clone(), fleet.clone()).unwrap();
        let read = Box::new(move || spec::load(&file).ok());
        let dashboard = Arc::new(Dashboard::start(session, read, paths).unwrap());
        let mut listeners = JoinSet::new();
        let [local, team] = [false, true].map(|is_team| {
            let listener = quorate_trust::listen(([127, 0, 0, 1], 0).into()).unwrap();
            let address = listener.local_addr().unwrap();
            let access = if is_team {
                Access::team(&state, address, TeamSettings::default())
            } else {
                Access::local(address, Role::Admin)
            };
            let (dashboard, access) = (Arc::clone(&dashboard), Arc::new(access.unwrap()));
            let served = Arc::clone(&access);
            listeners.spawn(async move { Box::pin(dashboard.serve(listener, served)).await });
            access
        });
        Self { _listeners: listeners, local, team, fleet, folder }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns a link to the page on loopback that was issued this long ago.
    pub(super) fn local_link(&self, age: Duration) -> String {
        self.local.local_link(SystemTime::now() - age).unwrap().unwrap().expose().to_owned()
    }

    /// Returns a link with eight hours of access.
    pub(super) fn team_link(&self, name: &str, role: Role) -> String {
        let (name, lifetime) = (OperatorName::try_from(name).unwrap(), Duration::from_hours(8));
        let link = issue_team_link(&self.path("state"), &name, role, lifetime, SystemTime::now());
        link.unwrap().url.expose().to_owned()
    }

    pub(super) fn local_client(&self) -> Client {
        Client::new(&self.local.announcement().url, &self.path("state"))
    }

    pub(super) fn team_client(&self) -> Client {
        Client::new(&self.team.announcement().url, &self.path("state"))
    }

    /// Returns a client that has opened a link on loopback.
    pub(super) async fn owner(&self) -> Client {
        self.local_client().signed_in(&self.local_link(Duration::ZERO)).await
    }

    /// Returns a client that has opened a link for a team.
    pub(super) async fn member(&self, name: &str, role: Role) -> Client {
        self.team_client().signed_in(&self.team_link(name, role)).await
    }

    pub(super) fn deny(&self, name: &str) {
        let deny = Deny::Operator(name.try_into().unwrap());
        Site::open(&self.path("state")).unwrap().deny(&deny, None, SystemTime::now()).unwrap();
    }

    pub(super) fn lose(&self, node: &str) {
        self.fleet.nodes().world.destroy(&name(node));
    }

    pub(super) fn session(&self) -> Session {
        let loaded = spec::load(&self.path("cluster.yaml")).unwrap();
        let paths = Paths { state: self.path("state"), credentials: None };
        Session::over(loaded, paths, self.fleet.clone()).unwrap()
    }

    /// Starts a run, which reaches the page only through the store and the lock.
    pub(super) fn run(&self, procedure: Procedure) -> JoinHandle<Outcome> {
        let session = self.session();
        tokio::spawn(async move {
            Box::pin(workflow::run_procedure(procedure, &session, Caller::new(&Quiet)))
                .await
                .unwrap()
        })
    }

    /// Specifies the next minor version, and returns the procedure for it.
    pub(super) fn next_version(&self) -> Procedure {
        edit(&self.path("cluster.yaml"), &[("v1.35.4", "v1.36.4")]);
        let spec = self.session().loaded.spec;
        let procedure = Procedure::Upgrade(Upgrade::of(&spec));
        let world = &mut self.fleet.nodes().world;
        world.specify(spec);
        world.procedure = procedure.clone();
        procedure
    }

    /// Adds workers until the cluster has this number of nodes.
    pub(super) fn grow(&self, nodes: usize) {
        let count = nodes - self.session().loaded.spec.nodes.len();
        let pool = format!(
            "  - {{name: 'pool-[1-{count}]', address: 198.18.0.1, roles: [worker], zone: room-c}}\n"
        );
        self.fleet.nodes().copies = (1..=count).map(|at| name(&format!("pool-{at}"))).collect();
        let (last, network) =
            ("  - name: worker-6\n", "{plugin: flannel, podSubnet: 10.128.0.0/10}");
        edit(&self.path("cluster.yaml"), &[(last, &(pool + last)), ("{plugin: flannel}", network)]);
    }

    /// Adds the runs and the drill that a release has recorded on real nodes.
    pub(super) fn add_recorded_runs(&self) {
        let (recorded, copy) = (root().join("tests/compat/30366e60"), self.path("recorded"));
        fs::create_dir(&copy).unwrap();
        fs::copy(recorded.join("state/store.sqlite"), copy.join("store.sqlite")).unwrap();
        let (from, mut to) =
            (Store::open(&copy).unwrap(), Store::open(&self.path("state")).unwrap());
        for run in from.runs().unwrap() {
            let events =
                Vec::from_iter(from.events(&run.id).unwrap().iter().filter_map(StoredEvent::read));
            to.begin_run(&run).unwrap();
            to.append_events(&run.id, &events, Durability::Process).unwrap();
            to.end_run(&run.id, &[], run.ended_ms.unwrap(), &run.outcome.unwrap()).unwrap();
        }
        let drill = fs::read_to_string(recorded.join("drills/lab-20261228T134454Z.json")).unwrap();
        fs::create_dir(self.path("state/drills")).unwrap();
        fs::write(self.path("state/drills/shop.json"), drill.replace("\"lab\"", "\"shop\""))
            .unwrap();
    }
}

struct Quiet;

impl Observer for Quiet {
    fn view(&self) -> Box<dyn View> {
        Box::new(Self)
    }

    fn notify(&self, _: Notice<'_>) {}
}

impl View for Quiet {
    fn show(&mut self, _: &RunState, _: &Stamped) {}
}
