apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$CONTAINERD
protectKernelDefaults: true
cgroupRoot: $CGROUP
failSwapOn: false
oomScoreAdj: 0
volumePluginDir: $DIR/plugins
podLogsDir: $DIR/pods
clusterDomain: cluster.local
clusterDNS: [$NODE_IP]
resolvConf: ""
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
# The machine's other programs must not cause evictions, or the deletion of images that cannot be pulled.
evictionHard: { memory.available: 10Mi, nodefs.available: 10Mi, imagefs.available: 10Mi }
imageGCHighThresholdPercent: 100
