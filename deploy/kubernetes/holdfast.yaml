# A three-node Holdfast cluster, spread over three Kubernetes hosts, with a volume per pod.
#
#   kubectl create secret generic holdfast \
#     --from-literal=HOLDFAST_CLUSTER_SECRET=$(openssl rand -hex 24) \
#     --from-literal=HOLDFAST_REQUIREPASS=$(openssl rand -hex 24)
#   kubectl apply -f deploy/kubernetes/holdfast.yaml
#
# Applications use the Sentinel address holdfast-sentinel:26379 with the master name "mymaster".
# Build the image with "make docker", push it to a registry, and set its name below.

apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels: {app: holdfast}
spec:
  # The nodes find each other through this service's DNS names. The names must resolve before the
  # pods are ready, because readiness requires a quorum.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: holdfast}
  ports:
    - {name: redis, port: 6379}
    - {name: sentinel, port: 26379}
    - {name: raft, port: 16379}
    - {name: metrics, port: 9121}
---
# Any ready node can report the master's address to clients.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-sentinel
  labels: {app: holdfast}
spec:
  selector: {app: holdfast}
  ports:
    - {name: sentinel, port: 26379}
---
# Allow only one pod to be drained at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: holdfast}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels: {app: holdfast}
spec:
  serviceName: holdfast
  replicas: 3
  # Start all pods in parallel. An ordered start would deadlock, because the first pod cannot
  # become ready without the second.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: holdfast}
  template:
    metadata:
      labels: {app: holdfast}
    spec:
      terminationGracePeriodSeconds: 30 # leaves time for the master to hand over
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # Run each pod on a different host. Remove this to test on a single host.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: holdfast}
      containers:
        - name: holdfast
          image: holdfast:latest
          args:
            - --node-id=$(POD_NAME)
            - --peers=holdfast-0=holdfast-0.holdfast:16379,holdfast-1=holdfast-1.holdfast:16379,holdfast-2=holdfast-2.holdfast:16379
            # Advertise the pod's IP address, which changes on every restart.
            - --replica-announce-ip=$(POD_IP)
            - --sentinel-announce-ip=$(POD_IP)
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          envFrom:
            - secretRef: {name: holdfast}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: sentinel, containerPort: 26379}
            - {name: raft, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          livenessProbe: # checks only the process; losing quorum must not cause a restart
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 6
          readinessProbe: # the node has caught up
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 4
          resources: # the node rejects new data as it approaches the memory limit
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
