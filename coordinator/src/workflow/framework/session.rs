//! An open cluster: its specification, its state folder, and the calls to its nodes.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use quorate_proto::{Diagnose as _, Diagnostic, NodeName, PasswordTag, Secret, ServedCertificate};
use quorate_trust::{Credentials, Leaf, Right, Role, SiteId};

use super::basis::Basis;
use super::purge;
use crate::doctor::verdict;
use crate::fleet::{Channels, Fleet, FleetError, GrpcFleet, Pushed, Statuses, TrustCalls};
use crate::plan::{Observed, Warning, backup_password, fitness_warnings};
use crate::procedure::{Advice, During, Password, Procedure};
use crate::run::PastRun;
use crate::run::driver::{Assessment, Discarded, Survey, assess, now_ms, past_runs, survey};
use crate::site::{
    OperatorCredentials, RenewalMode, Renewed, Site, SiteError, due, own_history, renew_all,
};
use crate::spec::secrets::Secrets;
use crate::spec::{self, Loaded, NodeSpec, Variant};
use crate::status::{AGENT, Unsettled};
use crate::store::{Store, seconds};
use crate::workflow::applied::{Author, Departed};
use crate::workflow::team::{self, Shared};
use crate::workflow::{Applied, Notice, Observer, Problem, ProblemKind, WorkflowError, roles};

/// An agent gets 90 days, and no more than its authority has left.
pub(crate) const REISSUE_S: i64 = 120 * 86_400;

/// The state folder, and the credentials that replace those of the site.
#[derive(Debug, Clone)]
pub struct Paths {
    pub state: PathBuf,
    pub credentials: Option<PathBuf>,
}

/// An open cluster. It reads and plans; only a [`Flow`](crate::workflow::Flow) changes the cluster.
pub struct Session {
    pub loaded: Loaded,
    pub fleet: Arc<dyn Fleet>,
    pub(in crate::workflow) paths: Paths,
    operator: OperatorCredentials,
    /// `None` on a machine with credentials only.
    site: Option<Arc<Site>>,
    /// `None` with the fleet of a caller.
    trust: Option<TrustCalls>,
    /// Whether its commands take the lease from another one, instead of waiting.
    pub(crate) takes_over: bool,
    skips_gates: bool,
    /// Shared with the sessions that are derived from it, because a repair asks between its runs.
    pub(super) given_up: Arc<Mutex<Discarded>>,
    /// Whether its specification leaves out nodes that cluster.yaml has.
    is_partial: bool,
    /// `None` if the specification is the one that its caller has given.
    pub(super) basis: Option<Arc<Basis>>,
}

impl Paths {
    /// Returns the credentials of the operator, and the site if this machine has it.
    fn open(&self) -> Result<(OperatorCredentials, Option<Arc<Site>>), SiteError> {
        let now = SystemTime::now();
        if let Some(path) = &self.credentials {
            return Ok((OperatorCredentials::read(path, now)?, None));
        }
        let site = Site::open(&self.state)?;
        Ok((site.run_credentials(now)?, Some(Arc::new(site))))
    }

    /// Opens the store for runs: of the site or, with credentials, of this machine.
    pub(crate) fn history(&self) -> Result<Store, SiteError> {
        if self.credentials.is_none() {
            return Store::open(&self.state).map_err(SiteError::Store);
        }
        own_history(&self.state)
    }

    /// Opens the store for digests of audit logs. A machine with credentials gets one with its
    /// first run only.
    pub(crate) fn anchors(&self) -> Result<Option<Store>, SiteError> {
        if self.credentials.is_some() && !Store::exists(&self.state) {
            return Ok(None);
        }
        self.history().map(Some)
    }
}

impl Session {
    /// Opens the state folder, and creates the channels without connecting them.
    pub fn open(loaded: Loaded, paths: Paths) -> Result<Self, SiteError> {
        Ok(Self::open_with_trust(loaded, paths)?.0)
    }

    /// Also returns the calls about trust, over the same channels.
    pub(crate) fn open_with_trust(
        loaded: Loaded,
        paths: Paths,
    ) -> Result<(Self, TrustCalls), SiteError> {
        let (operator, site) = paths.open()?;
        let known = site.as_deref().map(Site::known_keys).transpose()?.unwrap_or_default();
        let credentials = Arc::new(ArcSwap::from_pointee(operator.credentials.clone()));
        let channels = Channels::new(&loaded.spec, &operator.identity.site, &credentials, &known);
        let channels = channels.map_err(SiteError::Trust)?;
        let fleet = Arc::new(GrpcFleet::over(channels.clone(), paths.anchors()?));
        let trust = TrustCalls::over(channels);
        let session = Self::with_fleet(loaded, paths, fleet, operator, site);
        Ok((Self { trust: Some(trust.clone()), ..session }, trust))
    }

    /// Opens the state folder, and calls nodes through this fleet. Its runs neither send the trust
    /// bundle nor renew the certificates of agents.
    pub fn over(loaded: Loaded, paths: Paths, fleet: Arc<dyn Fleet>) -> Result<Self, SiteError> {
        let (operator, site) = paths.open()?;
        Ok(Self::with_fleet(loaded, paths, fleet, operator, site))
    }

    fn with_fleet(
        loaded: Loaded,
        paths: Paths,
        fleet: Arc<dyn Fleet>,
        operator: OperatorCredentials,
        site: Option<Arc<Site>>,
    ) -> Self {
        Self {
            loaded,
            fleet,
            paths,
            operator,
            site,
            trust: None,
            takes_over: false,
            skips_gates: false,
            given_up: Arc::default(),
            is_partial: false,
            basis: None,
        }
    }

    /// Opens the same cluster with another specification, such as one without a removed node.
    pub fn with(&self, loaded: Loaded) -> Result<Self, SiteError> {
        let session = match self.trust {
            Some(_) => Self::open(loaded, self.paths.clone()),
            None => Self::over(loaded, self.paths.clone(), Arc::clone(&self.fleet)),
        };
        let mut session = Self {
            takes_over: self.takes_over,
            given_up: Arc::clone(&self.given_up),
            is_partial: self.is_partial,
            basis: self.basis.clone(),
            ..session?
        };
        if self.skips_gates {
            session.skip_gates();
        }
        Ok(session)
    }

    /// Opens the same cluster with only some of its nodes, so that no run waits for the others.
    pub(crate) fn with_nodes(&self, keep: impl Fn(&NodeSpec) -> bool) -> Result<Self, SiteError> {
        let mut loaded = self.loaded.clone();
        loaded.spec.nodes.retain(keep);
        Ok(Self { is_partial: true, ..self.with(loaded)? })
    }

    /// Lets no run of this session, or of those derived from it, wait for gates.
    pub(crate) fn skip_gates(&mut self) {
        self.skips_gates = true;
        self.loaded.spec.custom.upkeep.gates.clear();
    }

    /// Opens it again with new credentials. Those of a session expire within a day.
    pub fn reopened(&self) -> Result<Self, SiteError> {
        self.with(self.loaded.clone())
    }

    /// Returns the site.
    ///
    /// # Errors
    /// On a machine with credentials only.
    pub fn site(&self) -> Result<&Site, WorkflowError> {
        self.site.as_deref().ok_or_else(|| Problem::needs_state_folder().into())
    }

    pub(crate) fn state(&self) -> &Path {
        &self.paths.state
    }

    /// Returns the site that has issued the credentials of this session.
    pub(crate) fn site_id(&self) -> SiteId {
        self.operator.identity.site
    }

    pub(in crate::workflow) fn credentials(&self) -> &Credentials {
        &self.operator.credentials
    }

    /// Returns the operator of this session, as the author of a change that ends now.
    pub(in crate::workflow) fn author(&self) -> Author {
        let operator = self.operator.name.to_string();
        Author { operator, machine: team::machine(), at_s: now_ms() / 1_000 }
    }

    /// Returns what is known of a node that is not in the specification: from its enrolment, or else
    /// from what was applied, which a machine with credentials only has too.
    pub(in crate::workflow) async fn departed(
        &self,
        node: &NodeName,
    ) -> Result<Departed, WorkflowError> {
        if let Some(store) = self.store()? {
            let tokens = store.spent_tokens_of(node)?;
            let was_balancer = tokens.iter().any(|it| it.role == spec::Role::LoadBalancer);
            let mut addresses = crate::workflow::remove::enrolled_at(&store, node)?;
            if !addresses.is_empty() || was_balancer {
                // The machine may have moved since.
                let applied = Applied::read(self.state(), &self.loaded.spec.name).ok().flatten();
                let mut latest =
                    applied.and_then(|it| it.departed(node)).unwrap_or_default().addresses;
                latest.retain(|address| !addresses.contains(address));
                addresses.splice(..0, latest);
                return Ok(Departed { addresses, was_balancer });
            }
        }
        let applied = self.shared(None).await.applied;
        Ok(applied.and_then(|it| it.departed(node)).unwrap_or_default())
    }

    /// Opens the store of the site; `None` on a machine with credentials only.
    pub(crate) fn store(&self) -> Result<Option<Store>, SiteError> {
        self.site.as_deref().map(Site::store).transpose()
    }

    pub(in crate::workflow) fn backup_password(&self) -> Result<Option<Secret>, SiteError> {
        self.site.as_deref().map(Site::backup_password).transpose()
    }

    /// Returns the tag of the saved password; `None` on a machine with credentials only.
    pub(crate) fn password_tag(&self) -> Result<Option<PasswordTag>, SiteError> {
        Ok(self.backup_password()?.as_ref().map(PasswordTag::of))
    }

    /// Requests the facts of all nodes.
    pub async fn observe(&self) -> Observed {
        survey(&self.fleet, &self.loaded.spec, None).await.observed
    }

    /// Returns the runs of this state folder, newest first.
    pub(in crate::workflow) fn past_runs(&self) -> Result<Vec<PastRun>, WorkflowError> {
        let Some(store) = self.paths.anchors()? else { return Ok(Vec::new()) };
        Ok(past_runs(&store, None)?.collect::<Result<_, _>>()?)
    }

    /// Returns the certificates with which the servers of each node answer, or why they are
    /// unknown. That of its agent is an entry of its own, and needs the state folder.
    pub(crate) async fn served(&self) -> Vec<(NodeName, Result<Vec<ServedCertificate>, String>)> {
        let of_agent = async |node| {
            let status = self.site.as_ref().and(self.trust.as_ref())?.status(node).await;
            Some(status.map_err(|error| error.why()).and_then(|status| {
                let leaf = Leaf::read(&status.certificate.into()).map_err(|it| it.to_string())?;
                Ok(vec![ServedCertificate { server: AGENT.to_owned(), expires_s: leaf.not_after }])
            }))
        };
        let of_nodes = self.loaded.spec.nodes.iter().map(async |NodeSpec { name, .. }| {
            let (others, agent) = tokio::join!(self.fleet.served(name), of_agent(name));
            let answers = [others.map_err(|error| error.why())].into_iter().chain(agent);
            Vec::from_iter(answers.map(|answer| (name.clone(), answer)))
        });
        join_all(of_nodes).await.concat()
    }

    /// Checks the operator's role before any node is contacted.
    pub(crate) fn require_role(&self, least: Role) -> Result<(), WorkflowError> {
        let OperatorCredentials { name, role, .. } = &self.operator;
        if *role >= least {
            return Ok(());
        }
        Err(WorkflowError::Role { name: name.clone(), role: *role, least })
    }

    pub(crate) fn role(&self) -> Role {
        self.operator.role
    }

    /// Checks all nodes without a claim, and plans the pending steps of a procedure.
    pub async fn assess(&self, procedure: &Procedure) -> Result<Assessment, WorkflowError> {
        self.assess_for(procedure, None, None).await
    }

    /// Does the same, and tells an observer why the plan is blocked. `recent` saves a survey.
    pub(crate) async fn assess_for(
        &self,
        procedure: &Procedure,
        observer: Option<&dyn Observer>,
        recent: Option<&Survey>,
    ) -> Result<Assessment, WorkflowError> {
        let Self { loaded, fleet, .. } = self;
        // Without the store of the site it is unknown how nodes were enrolled.
        let spent = self.store()?.as_ref().map(Store::spent_tokens).transpose()?;
        let against = roles::enrolled_with_lesser_role(&loaded.spec, &spent.unwrap_or_default());
        if !against.is_empty() {
            return Err(WorkflowError::Blocked(against));
        }
        let traits = procedure.traits();
        let uses_file = procedure.applies_specification() || traits.advice == Advice::Fitness;
        let shared = async { if uses_file { self.shared(None).await } else { Shared::default() } };
        let (assessed, shared) =
            tokio::join!(assess(fleet, &loaded.spec, procedure, recent), Box::pin(shared));
        let undone =
            shared.applied.iter().flat_map(|it| it.undone_by(loaded, &self.author().operator));
        let new_defaults =
            shared.applied.iter().flat_map(|applied| applied.new_defaults_of(loaded));
        let of_record = Vec::from_iter(undone.chain(shared.warning.clone()).chain(new_defaults));
        let mut found = match (assessed, observer) {
            (Err(blocked), Some(observer)) => {
                let has_cause = traits.advice == Advice::Both && blocked.may_be_a_symptom();
                let verdict =
                    if has_cause { Box::pin(self.verdict_after_failure()).await } else { None };
                // An outdated file may be the reason.
                of_record.iter().for_each(|warning| observer.notify(Notice::Warning(warning)));
                observer.notify(Notice::Blocked(&blocked.diagnostics(), verdict.as_ref()));
                return Err(blocked.into());
            }
            (assessed, _) => assessed?,
        };
        if traits.rotation == During::Waits
            && shared.is_ahead_of_rotation(&loaded.spec, &found.observed)
        {
            let message = "the rotation of the backup password is not complete, and this command would \
                           use the new repository with the previous password";
            let hint = "run `quorate backup rotate-key` again; to apply other edits first, set \
                        spec.backup.repository back to its previous value";
            return Err(Problem::blocked(message).unchanged().hint(hint).into());
        }
        // The timer for renewals must not fail while no certificate is due.
        if !found.plan.steps.is_empty() {
            Box::pin(self.require_basis(procedure, &found.observed)).await?;
        }
        if uses_file {
            Box::pin(self.require_room(&mut found, shared.applied.as_ref())).await?;
            Box::pin(self.require_decisions(&found, shared.applied.as_ref())).await?;
        }
        Box::pin(crate::workflow::preview::complete(self, &mut found)).await;
        let drained = Vec::from_iter(
            found.plan.steps.iter().filter_map(|it| it.step.drained_node()).cloned(),
        );
        let risks = Box::pin(self.drain_warnings(&found.observed, &drained)).await;
        found
            .plan
            .warnings
            .extend(risks.into_iter().map(|it| Warning::Risk { reason: Box::new(it) }));
        let other =
            self.password_tag()?.and_then(|it| backup_password::warning(it, &found.observed));
        // Its hint would save the previous password again, with which the rotation cannot continue.
        let is_rotating = traits.password == Password::Replaced
            || self.is_moving()
            || shared.unsettled() == Some(Unsettled::Password);
        found.plan.warnings.extend(other.filter(|_| !is_rotating));
        if self.is_partial {
            // Their hints would advise to remove the nodes that are left out.
            found.plan.warnings.retain(|warning| {
                !matches!(warning, Warning::Unspecified { .. } | Warning::ManyUnspecified { .. })
            });
        }
        let of_record = of_record.into_iter().map(|it| Warning::Record { reason: Box::new(it) });
        found.plan.warnings.splice(..0, of_record);
        if !found.plan.steps.is_empty() {
            let secrets = Secrets::of(&loaded.spec);
            found.plan.steps.iter_mut().for_each(|it| secrets.hide_in_finding(&mut it.finding));
        }
        if matches!(traits.advice, Advice::Fitness | Advice::Both) {
            found.plan.warnings.extend(fitness_warnings(&loaded.spec, &found.observed));
        }
        let purges = purge::follows(self, procedure, &found);
        procedure.foresee(&loaded.spec, &found.observed, purges, &mut found.plan);
        Ok(found)
    }

    /// Returns the cause of the cluster's trouble, if the operator may examine it.
    pub(crate) async fn verdict(&self, survey: &Survey, is_suspect: bool) -> Option<Diagnostic> {
        self.require_role(Right::Examine.least()).ok()?;
        let worst = verdict::of(&self.fleet, &self.loaded.spec, survey, is_suspect);
        Some(Box::pin(worst).await?.diagnostic())
    }

    pub(in crate::workflow) async fn verdict_after_failure(&self) -> Option<Diagnostic> {
        self.require_role(Right::Examine.least()).ok()?;
        verdict::after_failure(&self.fleet, &self.loaded.spec).await
    }

    /// Learns what another copy of the site has done, as far as these answers of the nodes show it.
    /// Returns whether the site has changed.
    pub(crate) async fn follow_trust(
        &self,
        statuses: &Statuses,
        root_keys: Option<&Path>,
    ) -> Result<bool, SiteError> {
        let (Some(site), Some(calls)) = (&self.site, &self.trust) else { return Ok(false) };
        let own = site.bundle()?.0.generation;
        let bundles = calls.distinct_bundles(statuses, |generation| generation != own).await;
        if !bundles.is_empty() {
            site.merge_bundles(bundles, root_keys, SystemTime::now())?;
        }
        Ok(site.learn_keys(calls, statuses).await? || site.bundle()?.0.generation != own)
    }

    /// Does the same thoroughly, before a change of trust.
    pub(in crate::workflow) async fn catch_up(
        &self,
        root_keys: Option<&Path>,
    ) -> Result<(), WorkflowError> {
        let (Some(site), Some(calls)) = (&self.site, &self.trust) else { return Ok(()) };
        crate::workflow::catch_up(site, calls, root_keys).await
    }

    /// Sends the newest trust bundle to reachable nodes, and renews certificates that are past a
    /// third of their lifetime. The run continues if that fails. Returns whether the site has learnt
    /// from the nodes, so that more of them may answer now.
    pub(in crate::workflow) async fn update_trust(
        &self,
        observer: &dyn Observer,
    ) -> Result<bool, SiteError> {
        let (Some(site), Some(calls)) = (&self.site, &self.trust) else { return Ok(false) };
        let mut statuses = calls.statuses().await;
        let has_learnt = Box::pin(self.follow_trust(&statuses, None)).await?;
        if has_learnt {
            statuses = calls.statuses().await;
        }
        let (bundle, signed) = site.bundle()?;
        let due = due(site, &statuses, SystemTime::now())?;
        let mut pushed = calls.push(statuses, bundle.generation, &signed.to_json()).await;
        pushed.retain(|(_, answer)| {
            matches!(answer, Ok(Pushed::Newer(_)) | Err(FleetError::Refused { .. }))
        });
        observer.notify(Notice::NotPushed(bundle.generation, &pushed));
        let reissued = reissued_if_due(site).unwrap_or_else(|error| {
            observer.notify(Notice::Warning(&error.diagnostic().with_sources(&error)));
            None
        });
        let site = reissued.as_ref().unwrap_or(site);
        let mut renewed =
            renew_all(site, calls, due, RenewalMode::WhenDue, SystemTime::now()).await;
        renewed.retain(|(_, answer)| !matches!(answer, Ok(Renewed::NotDue(_))));
        observer.notify(Notice::Renewed(&renewed));
        Ok(has_learnt)
    }
}

/// Returns the site with new intermediate CAs, if the present ones end soon and the root keys are in
/// the state directory. An agent's certificate ends with its CA at the latest.
fn reissued_if_due(site: &Site) -> Result<Option<Site>, SiteError> {
    let now = SystemTime::now();
    let ends = site.authority_ends()?;
    let ends_soon = |kind: &str| {
        let mut of_kind = ends.iter().filter(|(name, _)| name.ends_with(kind));
        of_kind.any(|(_, end_s)| end_s - seconds(now) < REISSUE_S)
    };
    // Only `quorate trust rotate` helps against the end of the roots.
    if !ends_soon("issuing") || ends_soon("root") || !site.has_root_keys(None) {
        return Ok(None);
    }
    let mut site = site.reopened()?;
    site.reissue(None, now)?;
    Ok(Some(site))
}

/// Reads a specification, and reports its errors.
pub(crate) fn load(
    file: &Path,
    variant: Variant,
    observer: &dyn Observer,
) -> Result<Loaded, Problem> {
    spec::load_as(file, variant).map_err(|problems| {
        observer.notify(Notice::InvalidSpec(&problems));
        let invalid = Problem::failed(format!("{} is invalid", file.display())).unchanged();
        Problem { kind: ProblemKind::Spec, ..invalid }
            .hint("fix the problems above, then run the same command again")
    })
}
