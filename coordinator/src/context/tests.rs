//! Tests of the store of contexts, and of the selection among them.

use std::fs;

use tempfile::TempDir;

use super::*;

fn folders(home: &Path) -> Folders {
    Folders { config: home.join("config"), data: home.join("data") }
}

/// Returns a home with the contexts `prod`, which is current, and `staging`.
fn two() -> (TempDir, Contexts) {
    let home = tempfile::tempdir().unwrap();
    let mut contexts = Contexts::open(folders(home.path())).unwrap();
    for name in ["prod", "staging"] {
        let file = home.path().join(format!("{name}.yaml"));
        fs::write(&file, "").unwrap();
        contexts.add(&contexts.draft(name, &file).unwrap()).unwrap();
    }
    (home, contexts)
}

fn by_name(name: &str) -> Choices {
    Choices { context: Some(name.to_owned()), ..Choices::default() }
}

fn by_state() -> Choices {
    Choices { state: Some("/srv/site".into()), ..Choices::default() }
}

#[test]
fn relative_xdg_folder_is_ignored() {
    let of = |pairs: &[(&str, &str)]| {
        Folders::of(|name| pairs.iter().find(|it| it.0 == name).map(|it| it.1.into()))
    };
    let found = of(&[("HOME", "/h"), ("XDG_CONFIG_HOME", "/c"), ("XDG_DATA_HOME", "d")]).unwrap();
    assert_eq!(found.config, Path::new("/c/quorate"));
    assert_eq!(found.data, Path::new("/h/.local/share/quorate"));
    assert_eq!(of(&[("HOME", "")]), None);
}

#[test]
fn simultaneous_changes_are_both_kept() {
    let (home, mut first) = two();
    let mut second = Contexts::open(folders(home.path())).unwrap();
    first.set_current("staging").unwrap();
    second.remove("prod").unwrap();
    let read = Contexts::open(folders(home.path())).unwrap();
    assert_eq!((read.all().len(), read.current().unwrap().name.as_str()), (1, "staging"));
    second.remove("staging").unwrap();
    assert_eq!(Contexts::open(folders(home.path())).unwrap().current(), None);
}

#[test]
fn name_and_site_belong_to_one_cluster() {
    let (home, mut contexts) = two();
    let prod = contexts.get("prod").unwrap().clone();
    assert_eq!(contexts.add(&prod).unwrap(), prod);
    let moved = Context { file: home.path().join("other.yaml"), ..prod };
    assert!(matches!(contexts.add(&moved), Err(ContextError::Exists { .. })));
    let sharing = Context { name: "other".to_owned(), ..moved };
    assert!(matches!(contexts.add(&sharing), Err(ContextError::SharedSite { .. })));
    for name in ["", "..", "a/b", "-x", "a b"] {
        assert!(matches!(contexts.draft(name, home.path()), Err(ContextError::Name(_))), "{name}");
    }
}

#[test]
fn file_of_version_1_is_read() {
    let recorded = include_str!("../../../tests/compat/contexts-1/contexts.yaml");
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("config")).unwrap();
    let open = |text: &str| {
        fs::write(home.path().join("config/contexts.yaml"), text).unwrap();
        Contexts::open(folders(home.path()))
    };
    let contexts = open(recorded).unwrap();
    assert!(contexts.get("production").unwrap().confirm);
    assert!(contexts.current().unwrap().credentials.is_some());
    assert_eq!(open("").unwrap().all(), []);
    let newer = recorded.replace("formatVersion: 1", "formatVersion: 2");
    assert!(matches!(open(&newer), Err(ContextError::Format(_))));
    for (right, wrong) in [
        ("confirm: true", "confrim: true"),
        ("file: /home/alice", "file: ~"),
        ("current: staging", "current: test"),
        ("name: production", "name: staging"),
        ("contexts:", "contexts: ["),
    ] {
        let read = open(&recorded.replace(right, wrong));
        assert!(matches!(read, Err(ContextError::Invalid { .. })), "{wrong}");
    }
}

#[test]
fn file_never_gets_the_site_of_another() {
    let (home, contexts) = two();
    let select = |flags, variables, local: Option<&str>| {
        let local = local.map(|name| home.path().join(name));
        Selection::of(flags, variables, local.as_deref(), || Ok(contexts.clone()))
    };
    let site = |flags, variables, local| {
        let state = select(flags, variables, local).unwrap().state;
        state.file_name().unwrap().to_str().unwrap().to_owned()
    };
    let none = Choices::default;
    let file = |name: &str| Choices { file: Some(home.path().join(name)), ..none() };
    assert_eq!(site(none(), none(), None), "prod");
    assert_eq!(site(none(), none(), Some("staging.yaml")), "staging");
    assert_eq!(site(none(), none(), Some("unknown.yaml")), "quorate");
    assert_eq!(site(file("config/../staging.yaml"), none(), Some("prod.yaml")), "staging");
    assert_eq!(site(file("unknown.yaml"), none(), None), "quorate");
    assert_eq!(site(file("staging.yaml"), by_name("prod"), None), "staging");
    assert_eq!(site(by_name("staging"), by_state(), Some("prod.yaml")), "staging");
    assert_eq!(site(by_state(), by_name("staging"), None), "site");

    let both = |name| Choices { context: Some("prod".to_owned()), ..file(name) };
    let foreign = select(both("staging.yaml"), none(), None);
    assert!(matches!(foreign, Err(ContextError::OtherFile { .. })));
    assert!(select(both("copy.yaml"), none(), None).unwrap().context_of_other_file().is_some());
    let local = select(none(), none(), Some("staging.yaml")).unwrap();
    assert_eq!(local.passed_over.as_deref(), Some("prod"));
    assert_eq!(local.flags(), [("context", "staging".to_owned())]);
}

#[test]
fn chosen_state_folder_needs_no_contexts() {
    let unreadable = || Err(ContextError::NoHome);
    let selection = Selection::of(Choices::default(), by_state(), None, unreadable).unwrap();
    assert_eq!(selection.file, Path::new("cluster.yaml"));
    assert_eq!(selection.flags(), [("state", "/srv/site".to_owned())]);
}

#[test]
fn each_context_keeps_ports_of_its_own() {
    let (home, contexts) = two();
    let recorded = include_str!("../../../tests/compat/contexts-1/ports.json");
    fs::write(home.path().join("config/ports.json"), recorded).unwrap();
    let staging = contexts.assign_ports("staging", |port| port != 7446).unwrap();
    assert_eq!(staging, Ports { enrolment: 7452, metrics: 7453 });
    assert_eq!(contexts.assign_ports("third", |_| true).unwrap().enrolment, 7444);
    assert_eq!(contexts.assign_ports("staging", |_| false).unwrap(), staging);
    assert_eq!(contexts.ports().unwrap()["prod"], Ports { enrolment: 7450, metrics: 7451 });
}
