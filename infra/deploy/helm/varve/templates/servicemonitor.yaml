{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "varve.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- with .Values.serviceMonitor.tokenSecretName }}
      authorization:
        credentials: {name: {{ . | quote }}, key: token}
      {{- if not $.Values.insecure }}
      scheme: https
      {{- if $.Values.serviceMonitor.tlsConfig }}
      tlsConfig: {{- toYaml $.Values.serviceMonitor.tlsConfig | nindent 8 }}
      {{- else }}
      tlsConfig:
        ca:
          secret: {name: {{ $.Values.tls.caSecretName | default (include "varve.tlsSecret" $) | quote }}, key: ca.crt}
        # All pods have one certificate, which names none of their addresses.
        serverName: {{ include "varve.name" $ }}-0.{{ include "varve.domain" $ }}
      {{- end }}
      {{- end }}
      {{- end }}
      # Varve's own "namespace" label must not be renamed.
      honorLabels: true
      relabelings:
        # The alert rules select jobs whose name contains "varve", and treat each job as one cluster.
        - action: replace
          targetLabel: job
          replacement: {{ printf "varve/%s/%s" .Release.Namespace .Release.Name | quote }}
        # A pod keeps its name when its address changes.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
