# Pod discovery and the disruption budget, for both deployment.yaml and statefulset.yaml.
apiVersion: v1
kind: Service
metadata:
  name: jobs
spec:
  clusterIP: None # headless: the name resolves to the addresses of all pods
  publishNotReadyAddresses: true # pods become ready by finding each other, so DNS must list them before that
  selector:
    app: jobs
  ports:
    - name: haulout-tcp
      port: 7946
      protocol: TCP
    - name: haulout-udp
      port: 7946
      protocol: UDP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jobs
spec:
  maxUnavailable: 1 # the other pods take over its children
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: jobs
