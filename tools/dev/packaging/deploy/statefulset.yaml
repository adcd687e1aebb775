# Gitea on three members, behind HAProxy and the Service "gitea". Build the image and make the secrets as
# gitea/compose.yaml says, make the image available to your nodes, and run:
#
#     kubectl create secret generic gitea --from-file=gitea/secrets
#     kubectl apply -f statefulset.yaml
#
# Only the pod that holds the lock runs Gitea. A pod counts as ready if its member is, because a rolling update waits for
# every pod to be ready. So HAProxy, not a Service, finds the pod that answers, and holds requests while none does.
# See docs/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: gitea-members
spec:
  clusterIP: None
  # A member is ready only when it has a leader, so the members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: gitea
  ports:
    - name: raft
      port: 4001
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gitea
spec:
  serviceName: gitea-members
  replicas: 3
  # With the default policy, the second pod would wait for the first, which cannot become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      app: gitea
  template:
    metadata:
      labels:
        app: gitea
    spec:
      # The links would add variables such as DUST_PORT for any Service whose name begins with "dust".
      enableServiceLinks: false
      # The token would be mounted below /run/secrets, which is read-only here.
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: gitea
      containers:
        - name: gitea
          image: dust-gitea:local
          imagePullPolicy: IfNotPresent
          # The image's entrypoint, with a check of Gitea. A probe cannot do that, because most pods do not run it.
          command: [dust, run, --data, /data, --health, "http://127.0.0.1:3000/api/healthz", "--"]
          args: [gitea, --config, /etc/gitea.ini, web]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DUST_BIND
              value: 0.0.0.0:4001
            - name: DUST_ADVERTISE
              value: $(POD_NAME).gitea-members.$(POD_NAMESPACE).svc.cluster.local:4001
            - name: DUST_JOIN
              value: gitea-members.$(POD_NAMESPACE).svc.cluster.local:4001
            - name: DUST_BOOTSTRAP_EXPECT
              value: "3"
            - name: DUST_KEYFILE
              value: /run/secrets/cluster.key
          ports:
            - name: raft
              containerPort: 4001
            - name: http
              containerPort: 3000
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          readinessProbe:
            exec:
              command: [dust, ready, /data]
            periodSeconds: 5
            timeoutSeconds: 3
          # Not `dust ready`: restarting a member that has no leader, or is still catching up, does not help it.
          livenessProbe:
            tcpSocket:
              port: 4001
            periodSeconds: 10
            failureThreshold: 30
          volumeMounts:
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
            - name: secrets
              mountPath: /run/secrets
              readOnly: true
      volumes:
        - name: tmp
          emptyDir: {}
        - name: secrets
          secret:
            secretName: gitea
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 30Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gitea
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: gitea
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: gitea-proxy
data:
  haproxy.cfg: |
    global
        maxconn 1000

    resolvers cluster
        parse-resolv-conf

    listen gitea
        bind :3000
        mode http
        timeout connect 500ms
        timeout client 1m
        timeout server 1m
        option forwardfor
        option httpclose
        option redispatch 1
        retries 60
        default-server inter 500ms rise 1 fall 2 observe layer4 error-limit 1 on-error mark-down resolvers cluster init-addr none
        server-template pod 7 "gitea-members.${POD_NAMESPACE}.svc.cluster.local:3000" check
        server wait 127.0.0.1:1 backup
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gitea-proxy
spec:
  replicas: 2
  selector:
    matchLabels:
      app: gitea-proxy
  template:
    metadata:
      labels:
        app: gitea-proxy
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 99
        runAsGroup: 99
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: gitea-proxy
      containers:
        - name: haproxy
          image: haproxy:lts
          command: [haproxy, -W, -db, -f, /etc/proxy/haproxy.cfg]
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: http
              containerPort: 3000
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          readinessProbe:
            tcpSocket:
              port: 3000
          volumeMounts:
            - name: settings
              mountPath: /etc/proxy
              readOnly: true
      volumes:
        - name: settings
          configMap:
            name: gitea-proxy
---
apiVersion: v1
kind: Service
metadata:
  name: gitea
spec:
  selector:
    app: gitea-proxy
  ports:
    - name: http
      port: 3000
