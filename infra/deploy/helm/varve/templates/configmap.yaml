apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "varve.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
data:
  varve.yaml: | {{- toYaml .Values.config | nindent 4 }}
