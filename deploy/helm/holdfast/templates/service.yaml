{{- include "holdfast.eachCluster" (list . "holdfast.service") }}

{{- define "holdfast.service" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "holdfast.selectorLabels" . | nindent 4 }}
  ports:
    # For clients without Sentinel support: any ready node forwards commands to the master.
    - {name: redis, port: 6379, targetPort: redis}
    - {name: sentinel, port: 26379, targetPort: sentinel}
{{- end }}
