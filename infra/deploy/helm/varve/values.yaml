# Replaces the name of every object. The default is the release name, with "-varve" added unless it contains "varve".
fullnameOverride: ""
clusterDomain: cluster.local

image:
  # No image is published. Build one with `make image`, and push it to your registry.
  repository: localhost/varve
  tag: dev
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of brokers. Before you lower it, run `varve cluster drain` for the brokers that go.
replicas: 3

catalog:
  # The first pods are the members of the catalog: 1, 3 or 5. Other pods connect to them.
  members: 3
  # An upgrade that changes the members is refused unless this is set, because it can cost the
  # catalog its majority. Add or remove the members with `varve cluster member` first.
  allowResize: false

objects:
  # Required: s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME]. The bucket must exist.
  url: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and
  # AWS_SECRET_ACCESS_KEY. Leave it empty to use the identity of the service account.
  credentialsSecret: ""

tls:
  # A Secret with ca.crt, tls.crt and tls.key. The default is NAME-tls.
  secretName: ""
  certManager:
    # Have cert-manager write that Secret.
    enabled: false
    # The issuer must allow URI names and fill in ca.crt. The default is a new CA for this release.
    issuerRef: {}
    # Further names by which clients reach the brokers.
    dnsNames: []
    duration: 2160h
  # An optional Secret with tls.crt and tls.key that clients are shown instead. It must cover kafka.advertise.
  # In a pod, varve then needs a --server and a --ca that fit it.
  clientSecretName: ""
  # An optional Secret whose ca.crt the brokers trust, in place of the one beside their certificate. It can hold
  # both CAs while one replaces the other.
  caSecretName: ""

auth:
  # A Secret whose key "token" holds the root token. The default is NAME-root-token.
  secretName: ""
  # Have the chart create that Secret. Leave this off with tools that render the chart without
  # access to the cluster, such as Argo CD: each rendering would replace the root token.
  generate: false

# Run without TLS and tokens. Anyone who reaches a pod can then read and delete every stream.
insecure: false

kafka:
  # Serve Kafka clients on port 9092, with the same TLS and tokens.
  enabled: false
  # The HOST:PORT at which Kafka clients reach one pod, as in "$(POD_NAME).kafka.example.com:9092".
  # The default is the pod's own DNS name, which works inside the Kubernetes cluster.
  advertise: ""

# Further server settings. The keys are the flags of `varve server`, as in "wal-budget: 4GiB".
config: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

persistence:
  # The volume holds the log (wal-budget, 1GiB), the cache (cache-disk, 1GiB) and the catalog.
  # A later change resizes nothing by itself. The upgrade prints the commands that do.
  size: 20Gi
  storageClass: ""

resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

zones:
  # Where a broker learns its zone, over which the replicas of each shard are spread:
  # label (the pod's label topologyKey), node (each node is a zone) or none.
  source: label
  topologyKey: topology.kubernetes.io/zone
  # DoNotSchedule keeps a pod pending rather than let the zones become uneven.
  whenUnsatisfiable: ScheduleAnyway

# required: no two brokers share a node. preferred: they may, as on a test cluster with one node.
antiAffinity: required
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# The longest time for which a started broker stays unready while its replicas catch up.
catchUpSeconds: 600
# A further pause before a rolling update stops the next broker. Some releases of Kubernetes ignore it.
minReadySeconds: 30
# How long a stopping broker keeps serving, while Services and load balancers remove its address.
shutdownDelaySeconds: 5
# The time to stop after that delay. It must be longer than the server's shutdown-timeout, which is 30s.
terminationGracePeriodSeconds: 60

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Close the catalog's ports to everything but the brokers and the restore Job. Policies add up, so if the namespace
  # denies traffic by default, an empty list below opens its ports. If it denies outgoing traffic too,
  # allow DNS, the other brokers and the bucket yourself.
  enabled: false
  # Who may connect, as in the "from" of a NetworkPolicy. An empty list allows everyone.
  clients: []
  monitoring: []

service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

serviceMonitor:
  # This needs the Prometheus operator.
  enabled: false
  interval: 30s
  # A Secret whose key "token" holds a token with the scope monitor. Without it, the metrics have pseudonyms in place
  # of the names of namespaces, streams and groups.
  tokenSecretName: ""
  # The token is sent over TLS. The default trusts the brokers' CA; set this if you use tls.clientSecretName.
  tlsConfig: {}
  labels: {}

backup:
  # A CronJob that runs `varve backup copy` and `varve backup verify`.
  enabled: false
  # Required: the URL of the target, as in objects.url.
  to: ""
  schedule: "0 3 * * *"
  # Verify every record of the copy, which downloads all of it.
  deep: true
  # A run that takes longer fails, and the next one continues its copy.
  deadlineSeconds: 82800
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the target. The default is the brokers' credentials.
  credentialsSecret: ""
  # A Secret whose key "token" holds a token with the scope cluster:*. The default is the root token.
  tokenSecretName: ""
  # With tls.clientSecretName: a HOST:PORT that this certificate covers, and a Secret with its ca.crt unless that CA is public.
  server: ""
  caSecretName: ""
  # The default is the brokers' resources.
  resources: {}

restore:
  # The brokers, which need empty volumes, wait for a Job that runs `varve restore`. Turn this off afterwards.
  enabled: false
  # A backup copy or another cluster's bucket, which is copied into objects.url.
  # Without it, the new cluster takes objects.url over from the old one.
  from: ""
  # Confirms that the brokers of the old cluster are gone, if they have not shut down cleanly.
  confirm: false
  # These are the flags of `varve restore`. After a dry run, the brokers keep waiting.
  dryRun: false
  snapshot: ""
  include: []
  acceptLoss: false
  deep: false
  # The default is the brokers' resources.
  resources: {}

maintenance:
  # Once you delete these pods, they return with a shell in the container "maintenance", and their
  # brokers stay stopped. While any pod is listed, an upgrade restarts no pod.
  brokers: []
  # An image with a statically linked /bin/busybox, which provides the shell.
  image: docker.io/library/busybox:1.37.0-musl
