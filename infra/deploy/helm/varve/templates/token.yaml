{{- if and .Values.auth.generate (not .Values.insecure) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "varve.tokenSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
  annotations:
    # The volumes outlast the release, so the token does too.
    helm.sh/resource-policy: keep
data:
  token: {{ lookup "v1" "Secret" .Release.Namespace (include "varve.tokenSecret" .) | dig "data" "token" (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
