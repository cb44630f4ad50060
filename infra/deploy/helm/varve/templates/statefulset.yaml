{{- include "varve.check" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "varve.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "varve.labels" . | nindent 4 }}
  annotations:
    varve.io/catalog-members: {{ .Values.catalog.members | quote }}
spec:
  serviceName: {{ include "varve.name" . }}-headless
  replicas: {{ .Values.replicas }}
  # No broker is ready until a majority of the catalog's members runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "varve.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "varve.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ toYaml .Values.config | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "varve.serviceAccount" . }}
      automountServiceAccountToken: false
      # The variables of a service whose name starts with "varve" could be taken for settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.zones.topologyKey | quote }}
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- include "varve.selector" . | nindent 14 }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "varve.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "varve.selector" . | nindent 20 }}
          {{- end }}
      containers:
        - name: varve
          image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: {{- include "varve.args" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if ne .Values.zones.source "none" }}
            - name: VARVE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: {{ eq .Values.zones.source "node" | ternary "spec.nodeName" (printf "metadata.labels['%s']" .Values.zones.topologyKey) }}
            {{- end }}
            {{- if not .Values.insecure }}
            # These let "kubectl exec POD -- varve ..." work as the root token.
            - name: VARVE_SERVER
              value: $(POD_NAME).{{ include "varve.domain" . }}:4400
            - name: VARVE_CA
              value: /etc/varve/certs/ca.crt
            - name: VARVE_TOKEN_FILE
              value: /etc/varve/token/token
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.objects.credentialsSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - {name: client, containerPort: 4400}
            - {name: admin, containerPort: 4401}
            - {name: catalog-peer, containerPort: 4500}
            - {name: catalog, containerPort: 4600}
            {{- if .Values.kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
          # A start may wait for the other brokers for as long as --catalog-wait, and then recover a large log.
          # Until its replicas have caught up, the pod is not ready, which holds back updates and evictions.
          startupProbe:
            httpGet: {path: "/healthz?catch-up={{ dig "catchUpSeconds" 600 .Values.AsMap }}s", port: admin}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 1440
          # /healthz does not depend on other brokers or on the bucket, so their outage restarts no pod.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/varve}
            - {name: run, mountPath: /run/varve}
            - {name: config, mountPath: /etc/varve/config, readOnly: true}
            {{- if not .Values.insecure }}
            - {name: certs, mountPath: /etc/varve/certs, readOnly: true}
            - {name: token, mountPath: /etc/varve/token, readOnly: true}
            {{- if .Values.tls.clientSecretName }}
            - {name: client-cert, mountPath: /etc/varve/client-cert, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        # This outlasts a restart of the container but not a reboot, as --fsync periodic requires.
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: config
          configMap:
            name: {{ include "varve.name" . }}
        {{- if not .Values.insecure }}
        - name: certs
          {{- if .Values.tls.caSecretName }}
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: {{ include "varve.tlsSecret" . | quote }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              - secret:
                  name: {{ quote .Values.tls.caSecretName }}
                  items: [{key: ca.crt, path: ca.crt}]
          {{- else }}
          secret: {secretName: {{ include "varve.tlsSecret" . | quote }}, defaultMode: 288}
          {{- end }}
        - name: token
          secret: {secretName: {{ include "varve.tokenSecret" . | quote }}, defaultMode: 288}
        {{- with .Values.tls.clientSecretName }}
        - name: client-cert
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
