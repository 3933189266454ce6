//! Where and how often etcd and the files of the control planes are backed up.

use quorate_proto::goal::Backups;

use super::calendar;
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

const PATH: &str = "spec.backup";
/// On each of two nodes.
pub(super) const REPOSITORY: &str = "/var/backups/quorate";

/// Returns `None` if the operator makes other backups.
pub(in crate::spec) fn backups(
    file: Option<&file::Backup>,
    report: &mut Report,
) -> Option<Backups> {
    let default = file::BackupSettings::default();
    let settings = match file {
        Some(file::Backup::Named(file::BackupName::None)) => return None,
        Some(file::Backup::Set(settings)) => settings,
        None => &default,
    };
    let schedule =
        report.or(&format!("{PATH}.schedule"), settings.schedule.clone(), "daily".to_owned());
    if !calendar::is_event(&schedule) {
        let hint = "write daily, 02:00 or Sat 02:00, not the five fields of cron; `systemd-analyze \
                    calendar TEXT` tests a schedule";
        let message = format!("{schedule:?} is not a calendar event of systemd");
        report.error(&format!("{PATH}.schedule"), message, hint);
    }
    let path = format!("{PATH}.repository");
    let repository = report.or(&path, settings.repository.clone(), REPOSITORY.to_owned());
    if !repository.starts_with('/') && !repository.contains(':') {
        let hint = "write an absolute path on the nodes, or another repository of restic such as \
                    sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET";
        report.error(&path, format!("{repository:?} is no repository"), hint);
    }
    // Such as rest:https://USER:PASSWORD@HOST/. An sftp repository has no password.
    let authority = repository.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    let login = authority.and_then(|it| it.rsplit_once('@'));
    // Elsewhere the user may be a token.
    let has_password = login.is_some_and(|(user, host)| {
        user.contains(':') || (host.contains(':') && !repository.starts_with("sftp:"))
    });
    if has_password {
        let hint = "write RESTIC_REST_USERNAME=NAME and RESTIC_REST_PASSWORD=PASSWORD into a file, \
                    and name it in credentialsFile (restic 0.16 or newer)";
        report.error(&path, "the repository contains credentials", hint);
    }
    let mut keep = settings.keep.clone();
    if keep.is_empty() {
        report.default(&format!("{PATH}.keep"), "daily: 7");
        keep.insert(file::Period::Daily, 7);
    }
    if keep.values().all(|count| *count == 0) {
        let hint = "keep one backup or more, as in keep: {daily: 7}";
        report.error(&format!("{PATH}.keep"), "no backup would be kept", hint);
    }
    let keep = keep.into_iter().map(|(period, count)| (period.as_str().to_owned(), count));
    Some(Backups { schedule, repository, keep: keep.collect() })
}
