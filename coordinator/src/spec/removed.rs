//! Feature gates and arguments of the kubelet that Kubernetes has removed, by the first minor
//! version without them. A component does not start with one of these.

use quorate_proto::Version;

/// The differences of `test/compatibility_lifecycle/reference` in the sources of v1.33.13 to
/// v1.37.2.
const GATES: [(u16, &[&str]); 4] = [
    (
        34,
        &[
            "DevicePluginCDIDevices",
            "ElasticIndexedJob",
            "LegacySidecarContainers",
            "PodDisruptionConditions",
            "StatefulSetStartOrdinal",
        ],
    ),
    (
        35,
        &[
            "AllowServiceLBStatusOnNonLB",
            "ComponentSLIs",
            "CronJobsScheduledAnnotation",
            "LoadBalancerIPMode",
            "PodIndexLabel",
            "ProbeHostPodSecurityStandards",
            "SizeMemoryBackedVolumes",
            "StatefulSetAutoDeletePVC",
            "StrictCostEnforcementForVAP",
            "StrictCostEnforcementForWebhooks",
            "UserNamespacesPodSecurityStandards",
        ],
    ),
    (
        36,
        &[
            "CPUCFSQuotaPeriod",
            "CSIMigrationPortworx",
            "HonorPVReclaimPolicy",
            "InPlacePodVerticalScalingAllocatedStatus",
            "InTreePluginPortworxUnregister",
            "MemoryManager",
            "RuntimeClassInImageCriAPI",
            "ServiceTrafficDistribution",
            "StructuredAuthorizationConfiguration",
            "TopologyAwareHints",
            "WatchFromStorageWithoutResourceVersion",
        ],
    ),
    (
        37,
        &[
            "APIServerTracing",
            "AnonymousAuthConfigurableEndpoints",
            "AnyVolumeDataSource",
            "AuthorizeNodeWithSelectors",
            "AuthorizeWithSelectors",
            "BtreeWatchCache",
            "ConsistentListFromCache",
            "GangScheduling",
            "JobBackoffLimitPerIndex",
            "JobPodReplacementPolicy",
            "JobSuccessPolicy",
            "LogarithmicScaleDown",
            "OrderedNamespaceDeletion",
            "PodLifecycleSleepAction",
            "PodLifecycleSleepActionAllowZero",
            "PreventStaticPodAPIReferences",
            "RelaxedDNSSearchValidation",
            "ResilientWatchCacheInitialization",
            "RetryGenerateName",
            "SchedulerQueueingHints",
            "SidecarContainers",
            "StreamingCollectionEncodingToJSON",
            "StreamingCollectionEncodingToProtobuf",
            "StructuredAuthenticationConfiguration",
            "WorkloadAwarePreemption",
        ],
    ),
];

/// The differences of `cmd/kubelet/app/options` in the same sources.
const KUBELET_ARGS: [(u16, &[&str]); 2] = [
    (34, &["cloud-config", "register-schedulable"]),
    (
        37,
        &[
            "application-metrics-count-limit",
            "boot-id-file",
            "container-hints",
            "containerd",
            "containerd-namespace",
            "enable-load-reader",
            "event-storage-age-limit",
            "event-storage-event-limit",
            "global-housekeeping-interval",
            "log-cadvisor-usage",
            "machine-id-file",
            "storage-driver-buffer-duration",
            "storage-driver-db",
            "storage-driver-host",
            "storage-driver-password",
            "storage-driver-secure",
            "storage-driver-table",
            "storage-driver-user",
        ],
    ),
];

/// Returns why a version does not accept a feature gate.
pub(super) fn gate(name: &str, version: Option<Version>) -> Option<String> {
    why(&GATES, name, version?)
}

/// Returns why the kubelet of a version does not accept an argument.
pub(super) fn kubelet_arg(name: &str, version: Option<Version>) -> Option<String> {
    why(&KUBELET_ARGS, &name.replace('_', "-"), version?)
}

fn why(removed: &[(u16, &[&str])], name: &str, version: Version) -> Option<String> {
    let is_it = |(minor, names): &&(u16, &[&str])| *minor <= version.minor && names.contains(&name);
    let (minor, _) = removed.iter().find(is_it)?;
    Some(format!("Kubernetes v1.{minor} has removed {name}"))
}
