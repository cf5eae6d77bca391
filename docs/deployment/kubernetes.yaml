# A cluster of three nodes, each one process with a volume of its own. It needs your image and the
# Secret `gossip`: docs/operating/containers.md has the commands. A first start needs all replicas: no pod is
# ready until they have met.

# For clients: http://gossip:3001 leads to a node that is ready.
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
# Gives each pod a name, such as gossip-0.gossip-peers.
apiVersion: v1
kind: Service
metadata:
  name: gossip-peers
spec:
  clusterIP: None
  # A new node looks for its peers before it is ready, and so do they.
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
  # With OrderedReady the first pod would wait for the others, and they for it. Updates still go one
  # by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: gossipnode
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossipnode
    spec:
      # A node finds others by their names, and needs no variables for each Service.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # GOSSIP_DRAIN_TIME, and ten seconds for the stop.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Volumes belong to root. This group may write the data and read the keys.
        fsGroup: 10001
        # Otherwise each new pod would open the node's private files to the group.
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
          image: registry.example/gossipnode:0.8.0
          ports:
            - name: http
              containerPort: 3001
          env:
            # $(…) finds only variables that stand above it.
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
            - name: PUBLIC_URL
              value: http://$(POD).gossip-peers.$(NAMESPACE).svc:3001
            - name: GOSSIP_PUBLIC_URL
              value: ws://$(POD).gossip-peers.$(NAMESPACE).svc:3001/ws
            - name: GOSSIP_MAX_STATE_BYTES
              value: "480000000"
            # A pod with an empty volume must not take silent peers for a new cluster.
            - name: GOSSIP_FOUND_AFTER
              value: never
            # Every pod: change this list with `replicas`.
            - name: GOSSIP_BOOTSTRAP_PEERS
              value: >-
                ws://gossip-0.gossip-peers.$(NAMESPACE).svc:3001/ws,
                ws://gossip-1.gossip-peers.$(NAMESPACE).svc:3001/ws,
                ws://gossip-2.gossip-peers.$(NAMESPACE).svc:3001/ws
            # The names of both Services and of this pod; add that of an Ingress. Probes need none.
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
            # The node creates this directory for itself alone; the volume's top is open to others.
            - name: GOSSIP_DATA_DIR
              value: /data/node
            - name: GOSSIP_CLUSTER_KEYS_FILE
              value: /etc/gossipnode/cluster.keys
            # Not GOSSIP_HTTP_ACCESS=local in their place: it would refuse the Service's clients.
            - name: GOSSIP_API_TOKENS
              valueFrom:
                secretKeyRef:
                  name: gossip
                  key: tokens
            # Requests still arrive for a moment after the signal to stop.
            - name: GOSSIP_DRAIN_TIME
              value: "5000"
          # The port opens once the stored state is loaded.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # Not /readyz: a new node says 503 there until it has fetched the state.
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
            # A new pod has a new address, and DNS may give the old one for 30 seconds. In a faster
            # update the last pod would find nobody. `minReadySeconds` would not do: before
            # Kubernetes 1.34, Parallel ignores it.
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 100m
              memory: 1Gi
            limits:
              # Enough for the GOSSIP_MAX_STATE_BYTES above.
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            # No subPath: with it, a changed Secret would not reach the pod.
            - name: keys
              mountPath: /etc/gossipnode
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: keys
          secret:
            secretName: gossip
            # The default lets every user read the file, and the node warns of that.
            defaultMode: 0440
            items:
              - key: cluster.keys
                path: cluster.keys
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    # The identity and the state. SQLite needs a disk, not a network file system.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 4Gi
