# For clients: any ready node.
apiVersion: v1
kind: Service
metadata: { name: scribe }
spec:
  selector: { app.kubernetes.io/name: scribe }
  ports: [{ name: https, port: 8001 }]
---
# A name for each pod. A node is ready only after it has found its peers, so the names must not wait for readiness.
apiVersion: v1
kind: Service
metadata: { name: scribe-nodes }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: scribe }
  ports: [{ name: https, port: 8001 }, { name: raft, port: 9001 }]
---
# Only the ledger's pods may reach the Raft port. The cluster's network plugin must enforce network policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: scribe }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: scribe }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 8001 }]
    - ports: [{ port: 9001 }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: scribe }
---
# Bind your cloud's role for the archive to it. The pods do not use Kubernetes' own API.
apiVersion: v1
kind: ServiceAccount
metadata: { name: scribe }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: scribe }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: scribe }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: scribe }
spec:
  replicas: 3
  serviceName: scribe-nodes
  # No pod is ready before a majority runs, so all start at once.
  podManagementPolicy: Parallel
  # With that policy, a rolling update would stop scribe-2 while scribe-0 is down. docs/kubernetes.md has the update.
  updateStrategy: { type: OnDelete }
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: scribe }
  template:
    metadata:
      labels: { app.kubernetes.io/name: scribe }
    spec:
      serviceAccountName: scribe
      automountServiceAccountToken: false
      # The node would take SCRIBE_PORT and the like for misspelt settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: scribe }
      containers:
        - name: scribe
          image: scribe-ledger
          command: [sh, /etc/scribe/start]
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: SCRIBE_CONFIG, value: /etc/scribe/scribe.toml }
            # Below the mounts, which belong to root and may hold lost+found.
            - { name: SCRIBE_DATA_DIR, value: /var/lib/scribe/data }
            - { name: SCRIBE_KEY_DIR, value: /var/lib/scribe-keys/keys }
            - { name: SCRIBE_RAFT_ADDR, value: "$(POD).scribe-nodes.$(NAMESPACE).svc:9001" }
            # For commands in `kubectl exec`.
            - { name: SCRIBE_SERVER, value: "unix:/var/lib/scribe-keys/keys/operator.sock" }
          # Credentials of the archive.
          envFrom: [{ secretRef: { name: scribe-env, optional: true } }]
          ports: [{ name: https, containerPort: 8001 }, { name: raft, containerPort: 9001 }]
          # A start may take long when it rebuilds the key index.
          startupProbe:
            httpGet: { path: /health/live, port: 8001, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 720
          # A node that waits for its majority is alive, and a restart would not help it.
          livenessProbe:
            httpGet: { path: /health/live, port: 8001, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: 8001, scheme: HTTPS }
            periodSeconds: 3
            timeoutSeconds: 3
          # The Service needs a moment to stop sending new clients here.
          lifecycle:
            preStop: { exec: { command: [sleep, "3"] } }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/scribe }
            - { name: keys, mountPath: /var/lib/scribe-keys }
            - { name: settings, mountPath: /etc/scribe, readOnly: true }
            - { name: tls, mountPath: /run/scribe/tls, readOnly: true }
            - { name: seed, mountPath: /run/scribe/seed, readOnly: true }
            - { name: join, mountPath: /run/scribe/join, readOnly: true }
            - { name: archive-key, mountPath: /run/scribe/archive-key, readOnly: true }
            - { name: scratch, mountPath: /var/tmp }
      volumes:
        # `scribe audit` sorts there.
        - { name: scratch, emptyDir: {} }
        - { name: settings, configMap: { name: scribe } }
        # 288 is mode 0440.
        - { name: tls, secret: { secretName: scribe-tls, defaultMode: 288 } }
        - { name: seed, secret: { secretName: scribe-seed, defaultMode: 288, optional: true } }
        - { name: join, secret: { secretName: scribe-join, defaultMode: 288, optional: true } }
        - { name: archive-key, secret: { secretName: scribe-archive-key, defaultMode: 288, optional: true } }
  # Two volumes, because a snapshot of data and keys together can sign a second history.
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 20Gi } } }
    - metadata: { name: keys }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
