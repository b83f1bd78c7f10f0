apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.fullname" . }}-sentinel
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: sentinel
  {{- with .Values.sentinelService.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "holdfast.selectorLabels" . | nindent 4 }}
  ports:
    - {name: sentinel, port: 26379, targetPort: sentinel}
