# Number of mining nodes. Each is a pod with a volume of its own, which outlives the pod.
# 0 stops the nodes and the dashboard.
nodes: 3

# The name of the StatefulSet and its Service, and the prefix of the other objects' names. The default
# is the release's name, or RELEASE-quarry (RELEASE-ALIAS) in a dependency. Another name gets new volumes.
fullnameOverride: ""
# The cluster's DNS domain, under which the explorers and the dashboard accept their full names.
clusterDomain: cluster.local

# The image that `make docker` builds. Push it to a registry, or load it into the cluster.
image:
  repository: quarry
  # The default is the chart's appVersion. Quote a tag such as "1.0" or "007", which YAML would
  # change by reading it as a number.
  tag: ""
  pullPolicy: IfNotPresent
# Secrets with the registry's credentials, such as [{name: registry}].
imagePullSecrets: []

# The text of a chain spec: --set-file chainSpec=mynet.toml. The default is files/lab.toml, whose
# difficulty is fixed. `helm install` gives it a genesis block of its own and a faucet, but `helm template` cannot.
chainSpec: ""
# Mean block interval, such as 500ms, 2s or 1m, on a chain with a fixed difficulty. The default is
# the spec's target_spacing. At the first installation, it also becomes the default chain's
# target_spacing, rounded up to whole seconds.
blockTime: ""

# The IPv4 address of one of the cluster's machines. With it, colleagues reach P2P, the explorer, Esplora
# and the faucet through node ports, which consist of portPrefix and the digit 7 or 9.
lanAddress: ""
portPrefix: 3065

# Makes the network private: nodes without its pre-shared key cannot connect.
networkKey:
  # Generates a key at the first installation. `helm template` generates another one each time.
  enabled: false
  # Uses the entry `network.key` of this Secret instead, whether or not `enabled` is set.
  # `quarry network-key new --out network.key` writes one.
  existingSecret: ""

# The RPC password of the user `lab` and the dashboard's token are generated at the first
# installation. Upgrades read them back from the cluster, which `helm template` cannot do.
credentials:
  # Uses the entries `rpc-password`, `rpc-auth` and `dashboard-token` of this Secret instead.
  # `quarry rpc-auth lab` prints the first two. A token has 16 to 128 letters and digits.
  existingSecret: ""

# Each node's volume. Kubernetes does not let an upgrade change these.
storage:
  size: 1Gi
  # The default is the cluster's default StorageClass.
  className: ""

# Variables for the nodes, such as QUARRY_LOG_LEVEL: debug. They override the chart's own, except that
# QUARRY_RPC_AUTH adds users and QUARRY_ALLOW_HOST adds host names.
env: {}

# There is no memory limit, because a node's memory grows with its chain.
resources:
  requests:
    cpu: 20m
    memory: 64Mi

# Lets Prometheus discover the /metrics of each node and of the dashboard.
prometheus:
  annotations: true

# Each field replaces the chart's, and null removes it. The pods run with runAsNonRoot, the
# RuntimeDefault seccompProfile, and 10001 as runAsUser, runAsGroup and fsGroup. Choose the user at
# the first installation: a node does not start on a volume that another user wrote.
podSecurityContext: {}
# The same for the containers, which have readOnlyRootFilesystem, no allowPrivilegeEscalation and no
# capabilities.
securityContext: {}

podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}

# Runs `quarry network attach`, which paces the miners, makes partitions and serves the dashboard.
dashboard:
  enabled: true
  # mesh, ring, line, star or random:DEGREE. By default, the nodes choose their peers.
  topology: ""
  # More flags, such as ["--latency=100ms", "--traffic=1"].
  args: []
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
