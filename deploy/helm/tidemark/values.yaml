# docs/kubernetes.md explains these values with examples.

image:
  # Build the image with deploy/image/build, and push it to a registry of your own.
  repository: tidemark
  # The default is the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

replicas: 3
# The first 1, 3 or 5 brokers keep the metadata of a new cluster. With 0, that is 3 if there are as many, and otherwise 1.
voters: 0
# Any settings of docs/settings.md. They replace the chart's own, and ${env:NAME} takes a value from `env`.
settings: {}
env: []
# Further volumes of the brokers, for files that the settings name.
extraVolumes: []
extraVolumeMounts: []
# With true, an upgrade restarts no pod. Each gets the change when you delete it.
restartByHand: false

storage:
  size: 20Gi
  className: ""

tls:
  # Both Secrets have tls.crt, tls.key and ca.crt. The first is for clients, and the second for connections between brokers.
  secret: ""
  peerSecret: ""
auth:
  # Clients then need a password and ACLs. This needs TLS. The user admin may do everything.
  enabled: false

# These open the ports 1883, 1884 and 8081.
mqtt: false
deviceMqtt: false
deviceHttp: false
# These open the ports 5672, 61613 and 5673.
amqp: false
stomp: false
deviceAmqp: false

# The Service with the release's name has the Kafka port for the first connection, HTTP, and the ports above.
service:
  type: ClusterIP
  annotations: {}

# Kafka clients outside Kubernetes need a Service for each broker.
external:
  # LoadBalancer or NodePort turns this on.
  type: ""
  # The name of each broker, such as kafka-$(NODE_ID).example.com. With NodePort, the default is its node's address.
  host: ""
  firstNodePort: 31090
  # $(NODE_ID) works in these too.
  annotations: {}
# This allows Services that are reachable from outside although auth is off, so that anybody can read and delete everything.
allowAnonymousFromOutside: false

# A core accepts edges at the Service RELEASE-edges. This port always has TLS, and admits only invited edges.
edges:
  enabled: false
  type: ClusterIP
  # The HOST:PORT at which edges reach it. The default works only inside this Kubernetes cluster.
  advertised: ""
  nodePort: 0
  annotations: {}

# An edge joins its core with the key `token` of this Secret.
join:
  secret: ""

# After `replicas` has changed, a Job spreads the partitions over the brokers.
balance:
  enabled: true
  throttle: 50MB

# This needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# The pod's label with this name is the broker's rack.
rackLabel: topology.kubernetes.io/zone
clusterDomain: cluster.local
resources:
  requests: {cpu: 100m, memory: 256Mi}
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
