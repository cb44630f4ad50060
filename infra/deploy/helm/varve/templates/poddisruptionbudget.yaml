{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "varve.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
spec:
  # Any two brokers may hold a majority of one shard's three replicas.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "varve.selector" . | nindent 6 }}
{{- end }}
