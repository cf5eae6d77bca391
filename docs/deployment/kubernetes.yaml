# Runs a cluster of three nodes. Each node is one pod with its own persistent volume.
#
# Before you apply this file, set `image` and create the Secret `gossip`, as described in
# docs/operating/containers.md. On the first start, no pod becomes ready until all the pods are
# running and have connected to each other.

# Clients use http://gossip:3001, which forwards to any ready pod.
apiVersion: v1
kind: Service
metadata:
  name: gossip
spec:
  selector:
    app.kubernetes.io/name: gossipnode
  ports:
    - name: http
      port: 3001
---
# This headless Service gives each pod a DNS name, such as gossip-0.gossip-peers.
apiVersion: v1
kind: Service
metadata:
  name: gossip-peers
spec:
  clusterIP: None
  # New nodes must connect to each other before they can become ready, so their names have to
  # resolve before then.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: gossipnode
  ports:
    - name: http
      port: 3001
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossip
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: gossipnode
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossip
spec:
  replicas: 3
  serviceName: gossip-peers
  # OrderedReady would deadlock: the first pod isn't ready without the others, which wouldn't start
  # until it is ready. Rolling updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: gossipnode
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossipnode
    spec:
      # Nodes find each other through DNS, so they don't need environment variables for Services.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Allow five seconds for GOSSIP_DRAIN_TIME, plus ten seconds for the node to stop.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Volumes are owned by root. This group lets the node write its data and read the cluster
        # key.
        fsGroup: 10001
        # By default, Kubernetes would give the group access to the node's private files every time
        # a pod starts.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: gossipnode
      containers:
        - name: node
          image: registry.example/gossipnode:0.16.0
          ports:
            - name: http
              containerPort: 3001
          env:
            # Keep these two first, because $(…) can refer only to variables that are defined
            # earlier.
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: GOSSIP_NODE_NAME
              value: $(POD)
            - name: GOSSIP_PUBLIC_URL
              value: ws://$(POD).gossip-peers.$(NAMESPACE).svc:3001/ws
            - name: GOSSIP_MAX_STATE_BYTES
              value: "480000000"
            # List every pod. Update this list when you change `replicas`.
            - name: GOSSIP_BOOTSTRAP_PEERS
              value: >-
                ws://gossip-0.gossip-peers.$(NAMESPACE).svc:3001/ws,
                ws://gossip-1.gossip-peers.$(NAMESPACE).svc:3001/ws,
                ws://gossip-2.gossip-peers.$(NAMESPACE).svc:3001/ws
            # The host names of the two Services and of the pods. If you add an Ingress, add its
            # host name too. The probes work with any host name.
            - name: GOSSIP_ALLOWED_HOSTS
              value: >-
                gossip,
                gossip.$(NAMESPACE),
                gossip.$(NAMESPACE).svc,
                gossip.$(NAMESPACE).svc.cluster.local,
                .gossip-peers,
                .gossip-peers.$(NAMESPACE),
                .gossip-peers.$(NAMESPACE).svc,
                .gossip-peers.$(NAMESPACE).svc.cluster.local
            # Use a subdirectory, which the node creates with private permissions. Other users can
            # access the root of the volume.
            - name: GOSSIP_DATA_DIR
              value: /data/node
            - name: GOSSIP_CLUSTER_KEYS_FILE
              value: /etc/gossipnode/cluster.keys
            # Clients need one of these tokens to read and write. The probes need none.
            - name: GOSSIP_API_TOKENS
              valueFrom:
                secretKeyRef:
                  name: gossip
                  key: tokens
            # Tokens for read-only clients, such as Prometheus.
            - name: GOSSIP_READ_TOKENS
              valueFrom:
                secretKeyRef:
                  name: gossip
                  key: read-tokens
                  optional: true
            # Keep serving for five seconds after SIGTERM, because Kubernetes takes a moment to stop
            # sending requests to the pod.
            - name: GOSSIP_DRAIN_TIME
              value: "5000"
          # The node doesn't listen until it has loaded its data, so allow up to five minutes.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # Don't use /readyz for liveness. It returns 503 while a new node is fetching the data, so
          # Kubernetes would restart the pod.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            # This delay slows down rolling updates. A replaced pod has a new IP address, but DNS
            # may return the old address for 30 seconds. Without the delay, the last pod to be
            # replaced couldn't reach any peer. `minReadySeconds` isn't an alternative, because
            # Kubernetes before 1.34 ignores it when `podManagementPolicy` is Parallel.
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 100m
              memory: 1Gi
            limits:
              # This limit is sized for GOSSIP_MAX_STATE_BYTES above, so raise the two together.
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            # Don't use `subPath`, or the pod won't see changes to the Secret.
            - name: keys
              mountPath: /etc/gossipnode
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: keys
          secret:
            secretName: gossip
            # With the default mode, every user can read the file, and the node logs a warning.
            defaultMode: 0440
            items:
              - key: cluster.keys
                path: cluster.keys
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    # This volume stores the node's private key and its database. Don't use a network file system,
    # because SQLite doesn't work reliably on one.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 4Gi
