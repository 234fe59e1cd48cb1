# The example `cache` as a StatefulSet. Replace IMAGE by an image that has the program in its PATH.
# Make the cluster's key first: hearsay keygen | kubectl create secret generic cache --from-file keys=/dev/stdin
apiVersion: v1
kind: Service
metadata:
  name: cache-members
spec:
  clusterIP: None
  # A pod becomes ready only after it has found another, so it needs their addresses before that.
  publishNotReadyAddresses: true
  selector: { app: cache }
  ports:
    - { name: gossip, port: 7400, protocol: UDP }
---
apiVersion: v1
kind: Service
metadata:
  name: cache
spec:
  selector: { app: cache }
  ports:
    - { name: http, port: 7600 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cache
spec:
  serviceName: cache-members
  replicas: 3
  selector:
    matchLabels: { app: cache }
  template:
    metadata:
      labels: { app: cache }
    spec:
      # The program hands its keys over before it ends. If nobody takes them, it gives up after 15 s.
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: cache
          image: IMAGE
          command: [cache, $(POD_NAME), $(POD_IP), cache-0, cache-0.cache-members, cache-1.cache-members]
          env:
            - { name: HEARSAY_KEYRING, value: /secrets/keys }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
          # The program opens this port only when it has caught up with the cluster.
          readinessProbe:
            tcpSocket: { port: 7600 }
            periodSeconds: 1
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /secrets, readOnly: true }
      volumes:
        - name: keys
          secret: { secretName: cache, defaultMode: 0440 }
