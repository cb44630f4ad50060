apiVersion: v1
kind: Service
metadata:
  name: {{ include "varve.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "varve.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 4400, targetPort: client}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "varve.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "varve.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # Brokers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "varve.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 4400, targetPort: client}
    - {name: admin, port: 4401, targetPort: admin}
    - {name: catalog-peer, port: 4500, targetPort: catalog-peer}
    - {name: catalog, port: 4600, targetPort: catalog}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
