apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
data:
  holdfast.conf: |
    {{- print (include "holdfast.peers" .) (include "holdfast.directives" .) | nindent 4 }}
