//! The old kernels that apt would remove automatically, without the running and the previous one.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::ActivityKind;

use super::{Apt, all_packages, apt_get, parse_states, run, with_sources};
use crate::goal::Work;
use crate::goal::host::package_manager::PackageManager as _;
use crate::host::{Command, Host, Profile, Result, Unit};

/// `used` are the releases that the node runs, first, and has run before.
pub(super) async fn old(host: &dyn Host, used: &[String]) -> Result<Vec<String>> {
    let listed = all_packages(host).await?;
    let images = parse_states(&listed, |name| release(name).is_some());
    let releases = BTreeSet::from_iter(images.keys().filter_map(|name| release(name)));
    let Some(running) = used.first().filter(|_| releases.len() > 2) else { return Ok(Vec::new()) };
    let mut unused = oldest_first(host, releases).await?;
    let mut previous = None;
    for release in &unused {
        if Apt.is_newer(host, abi(running), abi(release)).await? {
            previous = Some(*release);
        }
    }
    // The next boot starts the newest one.
    unused.pop();
    unused.retain(|release| Some(*release) != previous && !used.iter().any(|used| used == release));
    let removable = removals(host, &["autoremove"]).await?;
    let chosen = choose(&Vec::from_iter(images.keys().map(String::as_str)), &unused, &removable);
    if chosen.is_empty() {
        return Ok(chosen);
    }
    // A package that depends on one of them would be removed too.
    let args = ["remove", "--"].into_iter().chain(chosen.iter().map(String::as_str));
    let removed = removals(host, &Vec::from_iter(args)).await?;
    Ok(if removed.iter().all(|name| chosen.contains(name)) { chosen } else { Vec::new() })
}

async fn oldest_first<'a>(host: &dyn Host, releases: BTreeSet<&'a str>) -> Result<Vec<&'a str>> {
    let mut sorted: Vec<&str> = Vec::new();
    for release in releases {
        let mut position = 0;
        for other in &sorted {
            position += usize::from(Apt.is_newer(host, release, other).await?);
        }
        sorted.insert(position, release);
    }
    Ok(sorted)
}

pub(super) async fn remove(host: &dyn Host, work: &Work<'_>, names: &[String]) -> Result<()> {
    work.progress.doing(ActivityKind::Packages, format!("apt-get remove {}", names.join(" ")));
    let options = ["-o", "APT::Get::Remove=true", "-o", NOT_AUTOMATIC, "remove", "--"];
    let mut command = apt_get(&options);
    command.args.extend_from_slice(names);
    run(host, &Unit::new(Profile::Packages, with_sources(host, command).await?), work).await
}

/// An administrator may have made every removal an `autoremove`.
const NOT_AUTOMATIC: &str = "APT::Get::AutomaticRemove=false";

async fn removals(host: &dyn Host, args: &[&str]) -> Result<Vec<String>> {
    let options = if args.contains(&"autoremove") { &[][..] } else { &["-o", NOT_AUTOMATIC] };
    let trial = Command::new("apt-get", &[&["--simulate"], options, args].concat());
    let trial = with_sources(host, trial.within(Duration::from_secs(120))).await?;
    let actions = host.output_of(&trial).await?;
    let name = |line: &str| {
        let rest = line.strip_prefix("Remv ").or_else(|| line.strip_prefix("Purg "))?;
        rest.split(' ').next().map(str::to_owned)
    };
    Ok(actions.lines().filter_map(name).collect())
}

/// Returns the removable images of unused releases, with their modules, headers and tools.
fn choose(images: &[&str], unused: &[&str], removable: &[String]) -> Vec<String> {
    let goes = |image: &str| {
        removable.iter().any(|name| name == image)
            && release(image).is_some_and(|release| unused.contains(&release))
    };
    let abis = |going: bool| {
        let images = images.iter().filter(|image| goes(image) == going);
        BTreeSet::from_iter(images.filter_map(|image| release(image)).map(abi))
    };
    let (going, staying) = (abis(true), abis(false));
    let is_part = |name: &&String| {
        name.starts_with("linux-")
            && going
                .difference(&staying)
                .any(|abi| format!("{name}-").contains(&format!("-{abi}-")))
    };
    removable.iter().filter(is_part).cloned().collect()
}

/// Returns what `uname -r` prints for the package of an image.
fn release(package: &str) -> Option<&str> {
    let rest = package.strip_prefix("linux-image-")?.trim_start_matches("unsigned-");
    let rest = rest.trim_end_matches("-unsigned");
    (rest.starts_with(|first: char| first.is_ascii_digit()) && !rest.contains("-dbg"))
        .then_some(rest)
}

/// Returns a release without its flavour: 6.8.0-45 for 6.8.0-45-generic.
fn abi(release: &str) -> &str {
    let mut ends = release.match_indices('-').filter_map(|(at, _)| release.split_at_checked(at));
    let flavour =
        ends.find(|(_, rest)| !rest.chars().nth(1).is_some_and(|next| next.is_ascii_digit()));
    flavour.map_or(release, |(abi, _)| abi)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parts_of_an_old_image_are_chosen() {
        let images = [
            "linux-image-6.8.0-4-generic",
            "linux-image-6.8.0-41-generic",
            "linux-image-6.8.0-45-generic",
        ];
        let old = [
            "linux-image-6.8.0-4-generic",
            "linux-headers-6.8.0-4",
            "linux-modules-6.8.0-4-generic",
        ];
        // The image of 41 was installed by hand, and 45 is the previous one.
        let others = [
            "linux-headers-6.8.0-41",
            "linux-image-6.8.0-45-generic",
            "libfoo-6.8.0-4",
            "linux-base",
        ];
        let removable = Vec::from_iter(old.into_iter().chain(others).map(str::to_owned));
        assert_eq!(choose(&images, &["6.8.0-4-generic", "6.8.0-41-generic"], &removable), old);
    }

    #[test]
    fn flavours_of_debian_are_recognised() {
        let of = |package| release(package).map(abi);
        assert_eq!(of("linux-image-6.1.0-18-cloud-amd64-unsigned"), Some("6.1.0-18"));
        assert_eq!(of("linux-image-6.12.38+deb13-amd64"), Some("6.12.38+deb13"));
        assert_eq!([of("linux-image-amd64"), of("linux-image-generic-6.8")], [None, None]);
    }
}
