apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles: [{schedulerName: default-scheduler}]
clientConnection: {kubeconfig: /etc/kubernetes/scheduler.conf}
