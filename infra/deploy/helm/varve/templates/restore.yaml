{{- define "varve.restorePod" -}}
{{- $restore := .Values.restore -}}
{{ include "varve.jobPod" (list . "restore") }}
  containers:
    - name: restore
      {{- include "varve.container" . | nindent 6 }}
      args:
        - restore
        - --config=/etc/varve/config/varve.yaml
        - --broker=restore
        - --data=/var/lib/varve
        - --catalog-endpoints={{ include "varve.members" (list . "http://%s:4600") }}
        - --catalog-wait=1h
        - {{ printf "--objects=%s" .Values.objects.url | quote }}
        {{- if not .Values.insecure }}
        - --certs-dir=/etc/varve/certs
        {{- end }}
        {{- if or .Values.insecure .Values.config.permissive }}
        - --insecure
        {{- end }}
        {{- with $restore.from }}
        - {{ printf "--from=%s" . | quote }}
        - {{ printf "--into=%s" $.Values.objects.url | quote }}
        {{- end }}
        {{- with $restore.snapshot }}
        - {{ printf "--snapshot=%s" . | quote }}
        {{- end }}
        {{- range $restore.include }}
        - {{ printf "--include=%s" . | quote }}
        {{- end }}
        {{- if $restore.confirm }}
        - --yes
        {{- end }}
        {{- range list "dryRun" "acceptLoss" "deep" }}
        {{- if get $restore . }}
        - --{{ kebabcase . }}
        {{- end }}
        {{- end }}
      env:
        {{- include "varve.env" . | nindent 8 }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.objects.credentialsSecret }}
      envFrom: [{secretRef: {name: {{ quote . }}}}]
      {{- end }}
      resources: {{- $restore.resources | default .Values.resources | toYaml | nindent 8 }}
      volumeMounts:
        {{- include "varve.mounts" . | nindent 8 }}
        {{- with include "varve.tmpMount" . }}{{ nindent 8 . }}{{ end }}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: varve-tmp, emptyDir: {}}
    {{- include "varve.volumes" . | nindent 4 }}
{{- end -}}

{{- if dig "restore" "enabled" false .Values.AsMap }}
{{- if not (int .Values.replicas) }}{{ fail "restore.enabled needs the brokers' catalog, but replicas is 0" }}{{ end }}
{{- $pod := include "varve.restorePod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so other values replace it with a Job of another name.
  name: {{ include "varve.name" . | trunc 46 }}-restore-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
spec:
  backoffLimit: 2
  # With a failure policy, a pod is replaced only once it has ended, so two attempts do not overlap.
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  template: {{- $pod | nindent 4 }}
{{- end }}
