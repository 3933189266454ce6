//! Files that an API server reads from its node.

use super::*;

const MOUNTED: &str = "  kubeadm:
    extraArgs: {apiServer: {token-auth-file: /inside/tokens.csv}}
    extraVolumes: {apiServer: [{name: a, hostPath: /srv/auth/, mountPath: /inside}]}
";

#[test]
fn file_that_no_node_gets_has_a_warning() {
    assert_snapshot!(reported(&current(MOUNTED), &[]));
    assert_eq!(parsed(&with(MOUNTED)).unwrap().warnings, []);
    let given = "  files: [{path: /srv/auth/tokens.csv, from: tokens, secret: true}]\n";
    assert_eq!(checked(&(current(MOUNTED) + given), &[("tokens", "")]), []);
}
