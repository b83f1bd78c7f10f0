apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.fullname" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # The nodes' names must resolve before the pods are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    {{- include "holdfast.selectorLabels" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    - {name: raft, port: 16379, targetPort: raft}
    - {name: metrics, port: 9121, targetPort: metrics}
