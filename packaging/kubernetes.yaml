# Three agents as a StatefulSet. Replace IMAGE by that of packaging/image.sh.
# docs/library/containers.md has the commands, also for the Secret with the cluster's key.
apiVersion: v1
kind: Service
metadata:
  name: hearsay
spec:
  clusterIP: None
  # A pod becomes ready only after it has found another, so it needs their addresses before that.
  publishNotReadyAddresses: true
  selector: { app: hearsay }
  ports:
    - { name: gossip, port: 7400, protocol: UDP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hearsay
spec:
  serviceName: hearsay
  replicas: 3
  selector:
    matchLabels: { app: hearsay }
  template:
    metadata:
      labels: { app: hearsay }
    spec:
      # The Service's variables, such as HEARSAY_PORT, would look like settings of the agent.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65534
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: agent
          image: IMAGE
          args:
            - agent
            - --name=$(POD_NAME)
            - --bind=$(POD_IP)
            # This includes IPv4.
            - --http=[::]:7402
            - --keyring=/secrets/keys
            - --join=hearsay-0.hearsay,hearsay-1.hearsay
            # The second pod starts only when the first is ready, so the first must not wait for it.
            - --first-member=hearsay-0
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
          readinessProbe:
            httpGet: { path: "/readyz?synced=true", port: 7402 }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /secrets, readOnly: true }
      volumes:
        - name: keys
          secret: { secretName: hearsay, defaultMode: 0440 }
