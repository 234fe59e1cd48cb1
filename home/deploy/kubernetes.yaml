# A provider with two replicas of each role. docs/home/kubernetes.md describes the Secrets that it needs.
# The optional key `series` of the Secret hearsay-home lists history stores: REGION=URL REGION=URL.
# The pods meet the `restricted` Pod Security Standard. The APIs' certificate is self-signed unless you mount one for
# --certificate. No Service publishes port 7493, which serves /metrics without TLS.
# Leave the nodes spare processor time for the additional pods of a restart: a command expires if its module has not
# reconnected by its deadline.
# This is one List so that the Deployments can share a pod's definition, which takes its role from its label.
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-gateway, labels: &app {app: hearsay-home, app.kubernetes.io/version: 0.2.0}}
    spec:
      replicas: 2
      strategy: &strategy
        rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
      # Gateways and balancers learn of a new pod before an old one goes.
      minReadySeconds: 5
      selector:
        matchLabels: &gateway {app: hearsay-home, role: gateway}
      template:
        metadata: {labels: *gateway}
        spec: &pod
          automountServiceAccountToken: false
          enableServiceLinks: false
          # For a balancer that needs over 10 s to drop a pod, raise this and --drain-delay alike.
          # More than --drain-delay and the 20 seconds that a process may take after it.
          terminationGracePeriodSeconds: 40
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
              matchLabelKeys: [role, pod-template-hash]
          containers:
            - name: provider
              image: hearsay-home
              imagePullPolicy: IfNotPresent
              command:
                - sh
                - -c
                # An IPv6 address needs brackets before a port, and the default addresses are those of IPv4.
                - |
                  case $POD_IP in
                    *:*) export HEARSAY_HOME_INTERNAL="[$POD_IP]:7492" HEARSAY_HOME_METRICS='[::]:7493' \
                           HEARSAY_HOME_HTTP='[::]:7490' HEARSAY_HOME_GRPC='[::]:7491' HEARSAY_HOME_MQTT='[::]:8883' ;;
                    *) export HEARSAY_HOME_INTERNAL="$POD_IP:7492" HEARSAY_HOME_METRICS=0.0.0.0:7493 ;;
                  esac
                  exec hearsay-home "$@"
                - sh
              args:
                - provider
                - --roles=$(ROLE)
                - --data=/data
                - --join=hearsay-home-gossip:7492
                - --keyring=/secrets/keyring
                - --drain-delay=10s
              ports:
                - {name: metrics, containerPort: 7493}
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
              # No probe uses /health: all pods share the engines, so all would fail together.
              readinessProbe:
                httpGet: &ready {port: metrics, path: /ready}
                periodSeconds: 2
                timeoutSeconds: 5
              livenessProbe:
                httpGet: *ready
                timeoutSeconds: 5
              # A process is ready only after it has prepared the database.
              startupProbe:
                httpGet: *ready
                periodSeconds: 2
                timeoutSeconds: 5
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
    metadata: {name: hearsay-home-registry, labels: *app}
    spec:
      replicas: 2
      strategy: *strategy
      minReadySeconds: 5
      selector:
        matchLabels: &registry {app: hearsay-home, role: registry}
      template:
        metadata: {labels: *registry}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-commander, labels: *app}
    spec:
      replicas: 2
      strategy: *strategy
      minReadySeconds: 5
      selector:
        matchLabels: &commander {app: hearsay-home, role: commander}
      template:
        metadata: {labels: *commander}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-telemetry, labels: *app}
    spec:
      replicas: 2
      strategy: *strategy
      minReadySeconds: 5
      selector:
        matchLabels: &telemetry {app: hearsay-home, role: telemetry}
      template:
        metadata: {labels: *telemetry}
        spec: *pod

  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hearsay-home-collector, labels: *app}
    spec:
      replicas: 2
      strategy: *strategy
      minReadySeconds: 5
      selector:
        matchLabels: &collector {app: hearsay-home, role: collector}
      template:
        metadata: {labels: *collector}
        spec: *pod

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: hearsay-home-gateway}
    spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: *gateway}}

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: hearsay-home-registry}
    spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: *registry}}

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: hearsay-home-commander}
    spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: *commander}}

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: hearsay-home-telemetry}
    spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: *telemetry}}

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: hearsay-home-collector}
    spec: {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: *collector}}

  - apiVersion: v1
    kind: Service
    metadata: {name: hearsay-home-gossip}
    spec:
      clusterIP: None
      # Pods join each other through this name before they are ready.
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
                  # Supply an image with bash, pg_dump and rclone, and influxd for a store in InfluxDB.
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
