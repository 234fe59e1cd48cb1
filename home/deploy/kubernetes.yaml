# A provider with two replicas of each role. docs/home/kubernetes.md describes the Secrets that it needs.
# This is one List so that the Deployments can share a pod's definition, which takes its role from its label.
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-gateway}
    spec:
      replicas: 2
      selector:
        matchLabels: &gateway {app: hearsay-home, role: gateway}
      template:
        metadata: {labels: *gateway}
        spec: &pod
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: &user
            runAsNonRoot: true
            runAsUser: 65534
            runAsGroup: 65534
            fsGroup: 65534
            seccompProfile: {type: RuntimeDefault}
          topologySpreadConstraints:
            - topologyKey: kubernetes.io/hostname
              maxSkew: 1
              whenUnsatisfiable: ScheduleAnyway
              labelSelector: {matchLabels: {app: hearsay-home}}
              matchLabelKeys: [role]
          containers:
            - name: provider
              image: hearsay-home
              imagePullPolicy: IfNotPresent
              args:
                - provider
                - --roles=$(ROLE)
                - --data=/data
                - --internal=$(POD_IP):7492
                - --join=hearsay-home-gossip:7492
                - --keyring=/secrets/keyring
              env:
                - name: ROLE
                  valueFrom: {fieldRef: {fieldPath: "metadata.labels['role']"}}
                - name: POD_IP
                  valueFrom: {fieldRef: {fieldPath: status.podIP}}
                - &database
                  name: HEARSAY_HOME_DATABASE
                  valueFrom: {secretKeyRef: {name: hearsay-home, key: database}}
                - &series
                  name: HEARSAY_HOME_SERIES
                  valueFrom: {secretKeyRef: {name: hearsay-home, key: series, optional: true}}
                - name: HEARSAY_HOME_NATS
                  valueFrom: {secretKeyRef: {name: hearsay-home, key: nats}}
                - name: HEARSAY_HOME_CACHE
                  valueFrom: {secretKeyRef: {name: hearsay-home, key: cache}}
                - name: HEARSAY_HOME_UPLINK
                  valueFrom: {secretKeyRef: {name: hearsay-home, key: uplink}}
              readinessProbe:
                httpGet: {scheme: HTTPS, port: 7490, path: /health}
                periodSeconds: 5
                timeoutSeconds: 5
              # Not /health, since a restart does not repair an engine.
              livenessProbe:
                tcpSocket: {port: 7490}
              # A process listens only after it has prepared the database.
              startupProbe:
                tcpSocket: {port: 7490}
                periodSeconds: 2
                failureThreshold: 150
              resources:
                requests: {cpu: 50m, memory: 64Mi}
              securityContext: &confined
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: data, mountPath: /data}
                - {name: secrets, mountPath: /secrets, readOnly: true}
          volumes:
            - {name: data, emptyDir: {}}
            - name: secrets
              secret:
                secretName: hearsay-home
                defaultMode: 0440
                items: [{key: keyring, path: keyring}]

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-registry}
    spec:
      replicas: 2
      selector:
        matchLabels: &registry {app: hearsay-home, role: registry}
      template:
        metadata: {labels: *registry}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-commander}
    spec:
      replicas: 2
      selector:
        matchLabels: &commander {app: hearsay-home, role: commander}
      template:
        metadata: {labels: *commander}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-telemetry}
    spec:
      replicas: 2
      selector:
        matchLabels: &telemetry {app: hearsay-home, role: telemetry}
      template:
        metadata: {labels: *telemetry}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-collector}
    spec:
      replicas: 2
      selector:
        matchLabels: &collector {app: hearsay-home, role: collector}
      template:
        metadata: {labels: *collector}
        spec: *pod

  - apiVersion: v1
    kind: Service
    metadata: {name: hearsay-home-gossip}
    spec:
      clusterIP: None
      # A gateway becomes ready only after it has found a commander through this name.
      publishNotReadyAddresses: true
      selector: {app: hearsay-home}
      ports:
        - {name: gossip, port: 7492, protocol: UDP}
        - {name: internal, port: 7492, protocol: TCP}

  - apiVersion: v1
    kind: Service
    metadata: {name: hearsay-home}
    spec:
      type: LoadBalancer
      selector: *gateway
      ports:
        - {name: rest, port: 7490}
        - {name: grpc, port: 7491}

  - apiVersion: v1
    kind: Service
    metadata: {name: hearsay-home-uplink}
    spec:
      type: LoadBalancer
      selector: *collector
      ports:
        - {name: mqtt, port: 8883}

  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: hearsay-home-backup}
    spec:
      schedule: 17 3 * * *
      concurrencyPolicy: Forbid
      jobTemplate:
        spec:
          backoffLimit: 2
          # A job that hangs, or cannot start, would block all later ones.
          activeDeadlineSeconds: 43200
          template:
            metadata: {labels: {app: hearsay-home-backup}}
            spec:
              restartPolicy: Never
              automountServiceAccountToken: false
              enableServiceLinks: false
              securityContext: *user
              containers:
                - name: backup
                  # Supply an image with bash, pg_dump and rclone.
                  image: hearsay-home-backup
                  imagePullPolicy: IfNotPresent
                  command: [bash, /scripts/backup.sh, $(REMOTE)]
                  # REMOTE and rclone's RCLONE_CONFIG_* variables.
                  envFrom: [{secretRef: {name: hearsay-home-backup}}]
                  env: [*database, *series, {name: HOME, value: /tmp}]
                  securityContext: *confined
                  volumeMounts:
                    - {name: scripts, mountPath: /scripts, readOnly: true}
                    - {name: tmp, mountPath: /tmp}
              volumes:
                - {name: scripts, configMap: {name: hearsay-home-backup}}
                - {name: tmp, emptyDir: {}}
