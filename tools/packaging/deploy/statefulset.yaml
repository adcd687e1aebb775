# Three members with one command line. Build the image (see Dockerfile), make it available to your nodes, and run:
#
#     dust key cluster.key
#     kubectl create secret generic dust-key --from-file=cluster.key
#     kubectl apply -f statefulset.yaml
#
# See "Deploying" in docs/operations.md.
apiVersion: v1
kind: Service
metadata:
  name: dust
spec:
  clusterIP: None
  # A member is ready only when it has a leader, so the members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: dust
  ports:
    - name: raft
      port: 4001
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dust
spec:
  serviceName: dust
  replicas: 3
  # With the default policy, the second pod would wait for the first, which cannot become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      app: dust
  template:
    metadata:
      labels:
        app: dust
    spec:
      # The links would add variables such as DUST_PORT for any other Service whose name begins with "dust".
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: dust
      containers:
        - name: dust
          image: dust:local
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - /data/app.db
            - --bind=0.0.0.0:4001
            - --advertise=$(POD_NAME).dust.$(POD_NAMESPACE).svc.cluster.local:4001
            - --join=dust.$(POD_NAMESPACE).svc.cluster.local:4001
            - --bootstrap-expect=3
            - --keyfile=/etc/dust/cluster.key
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: raft
              containerPort: 4001
          readinessProbe:
            exec:
              command: [dust, ready, /data/app.db]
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
            - name: key
              mountPath: /etc/dust
              readOnly: true
      volumes:
        - name: key
          secret:
            secretName: dust-key
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dust
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: dust
