//! Names of images in the full form that containerd uses.

/// Returns the full name: with a registry, and with either a tag or a digest. Of a name with both,
/// containerd keeps the digest.
pub fn full(name: &str) -> String {
    let with_registry = match name.split_once('/') {
        Some((first, rest)) if is_registry(first) => {
            // Docker's registry has two names. A name without a folder belongs to its library.
            if matches!(first, "docker.io" | "index.docker.io") {
                format!("docker.io/{}", in_library(rest))
            } else {
                name.to_owned()
            }
        }
        Some(_) | None => format!("docker.io/{}", in_library(name)),
    };
    let (folder, last) = with_registry.rsplit_once('/').unwrap_or_default();
    match last.split_once('@') {
        Some((_, digest)) => format!("{folder}/{}@{digest}", base(last)),
        None if last.contains(':') => with_registry,
        None => format!("{with_registry}:latest"),
    }
}

/// Returns whether the first part of a name is a registry: it has a dot or a port, or is localhost.
fn is_registry(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost"
}

fn in_library(path: &str) -> String {
    if path.contains('/') { path.to_owned() } else { format!("library/{path}") }
}

/// Returns the name without registry, path, tag and digest.
pub fn base(name: &str) -> &str {
    let last = name.rsplit('/').next().unwrap_or_default();
    last.split([':', '@']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_names_match_containerd() {
        let cases = [
            ("registry.k8s.io/pause:3.10.1", "registry.k8s.io/pause:3.10.1"),
            ("busybox", "docker.io/library/busybox:latest"),
            ("flannel/flannel:v1", "docker.io/flannel/flannel:v1"),
            ("index.docker.io/busybox:1", "docker.io/library/busybox:1"),
            ("localhost/x", "localhost/x:latest"),
            ("10.0.0.1:5000/x", "10.0.0.1:5000/x:latest"),
            ("10.0.0.1:5000/x:1", "10.0.0.1:5000/x:1"),
            ("ghcr.io/a/b@sha256:12", "ghcr.io/a/b@sha256:12"),
            ("10.0.0.1:5000/b:v1@sha256:12", "10.0.0.1:5000/b@sha256:12"),
        ];
        for (short, long) in cases {
            assert_eq!(full(short), long);
        }
    }

    #[test]
    fn base_name_has_no_path_or_tag() {
        assert_eq!(base("registry.k8s.io/coredns/coredns:v1.13.1"), "coredns");
        assert_eq!(base("10.0.0.1:5000/pause@sha256:12"), "pause");
    }
}
