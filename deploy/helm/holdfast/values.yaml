# See docs/guides/kubernetes.md for installation and operating procedures.

image:
  # Required. Build the image with "make docker" and push it to your registry.
  repository: ""
  # Required.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Number of nodes: 3 or 5. Changing it on a running cluster also requires RAFT ADD or RAFT REMOVE.
replicas: 3

auth:
  # Required. Name of a Secret with these keys:
  #   password           for the data port
  #   sentinel-password  for the Sentinel port
  #   metrics-password   for the metrics and the status page
  #   cluster-secret     for authentication between nodes
  # The chart does not generate the Secret, because "helm template" would change it on every run.
  existingSecret: ""

tls:
  # Name of a Secret with the keys tls.crt, tls.key and ca.crt, as issued by cert-manager. Setting
  # it switches all ports to TLS. The certificate must be valid for these names:
  #   *.FULLNAME-headless.NAMESPACE.svc.cluster.local
  #   FULLNAME-sentinel.NAMESPACE.svc.cluster.local
  # After enabling or disabling TLS on an existing cluster, delete all pods at once.
  existingSecret: ""
  # Require a client certificate, in addition to the password, on the data and Sentinel ports.
  requireClientCertificates: false

backup:
  # S3 bucket and prefix, such as https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX. Setting it
  # enables backups.
  url: ""
  # The age public key that encrypts the backups. Without it, backups are not encrypted.
  recipient: ""
  # Name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Omit it if the
  # service account or the host has an IAM role.
  existingSecret: ""

# Additional directives; see docs/reference/configuration.md. A list repeats the directive. They are
# stored in a ConfigMap, so pass secrets through extraEnv or extraVolumes instead.
config: {}
#  maxmemory: 1gb
#  log-format: json

# A node derives its memory-limit from the container's limit.
resources:
  requests:
    cpu: 1
    memory: 2Gi
  limits:
    memory: 2Gi

# Each node's volume. Kubernetes does not allow these values to change after installation.
storage:
  size: 20Gi
  # Defaults to the default storage class of the Kubernetes cluster.
  className: ""

# "required" never schedules two nodes on one host. Use "preferred" only for testing.
podAntiAffinity: required
# Additional affinity rules. A podAntiAffinity key here replaces the chart's rule.
affinity: {}
# A constraint without a labelSelector applies to this release's nodes.
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""

podDisruptionBudget:
  # Allow only one node to be evicted at a time.
  enabled: true

networkPolicy:
  # Allow only this release's nodes to connect to the Raft port.
  enabled: true
  # NetworkPolicy peers that may connect to the data and Sentinel ports. Empty allows all sources.
  clients: []
  #  - podSelector:
  #      matchLabels: {app.kubernetes.io/name: shop}
  # NetworkPolicy peers that may connect to the metrics port. Empty allows all sources.
  monitoring: []
  # Additional ingress rules, for example for cluster-client-port.
  extraIngress: []

# Both objects require the Prometheus Operator. Set the labels that your Prometheus selects.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  # The alerts of deploy/prometheus/rules.yaml, limited to this release. Requires serviceMonitor.
  enabled: false
  labels: {}

# Runs an offline subcommand, such as restore or recover, on one node's volume.
maintenance:
  # Arguments for holdfast. Setting them STOPS ALL NODES and runs the command as a Job, which
  # makes up to four attempts. For example: [recover, /etc/holdfast/holdfast.conf]
  args: []
  # Ordinal of the node whose volume the Job mounts.
  node: 0
  # Create the node's volume, for a restore into a new release.
  createVolume: false
  # Name of a Secret to mount at /etc/holdfast-identity, for the age identity of the backups.
  identitySecret: ""

serviceAccount:
  create: true
  # Defaults to the full name of the release, or to "default" if create is false.
  name: ""
  # For example, eks.amazonaws.com/role-arn to grant access to the backup bucket.
  annotations: {}

sentinelService:
  annotations: {}

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Probe timing. The startup probe allows ten minutes for loading the data.
startupProbe:
  periodSeconds: 2
  timeoutSeconds: 4
  failureThreshold: 300
livenessProbe:
  periodSeconds: 5
  timeoutSeconds: 4
  failureThreshold: 6
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 4
  failureThreshold: 3

extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Neither the names nor the DNS domain may change after installation, because they form the nodes'
# IDs and addresses.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
