# See docs/guides/kubernetes.md for installation and operating procedures.

image:
  # Required. The repository to which you have pushed the image; see docs/guides/install.md.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Number of nodes in the cluster, or in each shard: 3 or 5.
replicas: 3

# Number of shards, which serve Redis Cluster clients. 0 deploys one unsharded cluster.
shards: 0

auth:
  # Required. Name of a Secret that applications must not be able to read, with these keys:
  #   password          for the user "admin"
  #   metrics-password  for the metrics and the status page
  #   cluster-secret    for authentication between nodes; shard N > 0 appends "-sN"
  #   shard-password    for authentication between shards, if there are any
  # The chart generates no Secrets, because "helm template" would change them on every run.
  existingSecret: ""
  # Secret keys with the accepted passwords of "admin" and the shard user. Logins use the first key.
  passwordKeys: [password]
  shardPasswordKeys: [shard-password]

# ACL users for applications, by name; see docs/reference/users.md. Each user can also look up the
# master on the Sentinel port. Passwords must not contain single quotes. To delete a user, set it to
# null.
users:
  app:
    # Required. Name of the Secret with the user's password.
    existingSecret: ""
    # Secret keys with the accepted passwords. List two while changing the password.
    passwordKeys: [password]
    # The last two rules let the application list a user's sessions and log the user out.
    rules: ~* &* +@all -@admin -@dangerous +info +role +keys +restore +session|list +session|revoke

# Session policies by name; see docs/guides/session-policies.md.
sessionPolicies: {}
#  web: "PREFIX sess: OWNER @json/passport/user TOMBSTONE 86400 MAXAGE 43200"

tls:
  # Name of a Secret with the keys tls.crt, tls.key and ca.crt, as issued by cert-manager. Setting
  # it switches all ports to TLS. The certificate must be valid for these names:
  #   *.FULLNAME-headless.NAMESPACE.svc.cluster.local
  #   FULLNAME.NAMESPACE.svc.cluster.local
  # After enabling or disabling TLS on an existing cluster, delete all pods at once.
  existingSecret: ""
  # Require a client certificate, in addition to the password, on the data and Sentinel ports.
  requireClientCertificates: false

backup:
  # S3 bucket and prefix, such as https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX. Setting it
  # enables backups. Shard N appends /shard-N.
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
  # $(BACKUP_URL) expands to the location of the backups.
  args: []
  # Ordinal of the node whose volume the Job mounts.
  node: 0
  # The shards to stop and run the command on. Empty selects all.
  shards: []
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

service:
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
# A ready pod has caught up and is a voter, so the next pod may be stopped.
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
