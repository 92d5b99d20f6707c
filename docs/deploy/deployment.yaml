# Runs the example `jobs` as three interchangeable pods. Apply it together with service.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jobs
spec:
  replicas: 3
  # The time for replacing one pod. Raise it if children wait for a shared rate. If Helm waits for the update, raise its --timeout too,
  # which allows only 5 minutes for all pods together. See "Timeouts of a rolling update" in docs/kubernetes.md.
  progressDeadlineSeconds: 600
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0 # no pod stops before its replacement has joined the cluster
  selector:
    matchLabels:
      app: jobs
  template:
    metadata:
      labels:
        app: jobs
      annotations: # for a Prometheus that discovers pods by annotation; in a PodMonitor, use the port `probes` instead
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/path: /metrics
    spec:
      # Enough for a node to leave, even with running tasks. See "How long a shutdown takes" in docs/deployments.md.
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway # only a preference, so that a pod still fits when machines are few or full
          labelSelector:
            matchLabels:
              app: jobs
          matchLabelKeys: [pod-template-hash] # old pods don't count, because they are about to go
      securityContext: # together with the container's securityContext, this meets the Pod Security level `restricted`
        seccompProfile:
          type: RuntimeDefault
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534 # lets this user read the keys
      containers:
        - name: jobs
          image: jobs:1
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          resources: # set these to what your service uses, plus its share of a lost pod's children
            requests:
              cpu: 500m
              memory: 256Mi
            limits: # no CPU limit, because a pod that is throttled for 2 s is declared down
              memory: 256Mi
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: HAULOUT_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: JOBS_VERSION # changes with every rollout, so that each job moves once
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['pod-template-hash']
            - name: HAULOUT_BIND # all interfaces, including 127.0.0.1, which kubectl port-forward connects to
              value: 0.0.0.0:7946
            - name: HAULOUT_ADVERTISE
              value: $(POD_IP):7946
            - name: HAULOUT_STORE
              valueFrom:
                secretKeyRef:
                  name: jobs-store
                  key: url
            - name: HAULOUT_SEEDS # lets a pod join the others while the database is down
              value: jobs:7946
            - name: HAULOUT_SECURITY_FILE
              value: /etc/haulout/keys
          ports:
            - name: haulout-tcp
              containerPort: 7946
              protocol: TCP
            - name: haulout-udp
              containerPort: 7946
              protocol: UDP
            - name: probes
              containerPort: 8080
          readinessProbe: # ready_for_rollout: the node has joined, and its version can start the children
            httpGet:
              path: /ready
              port: probes
            periodSeconds: 2
          livenessProbe: # checks only that the protocol loop and the children's runtime are running
            httpGet:
              path: /live
              port: probes
          volumeMounts:
            - name: keys
              mountPath: /etc/haulout
              readOnly: true
      volumes:
        - name: keys
          secret:
            secretName: jobs-haulout
            defaultMode: 0440
