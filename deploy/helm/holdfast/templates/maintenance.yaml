{{- if .Values.maintenance.args }}
{{- $node := printf "%s-%d" (include "holdfast.fullname" .) (int .Values.maintenance.node) }}
{{- if .Values.maintenance.createVolume }}
# The StatefulSet adopts this claim by its name, so Helm must not delete it after the Job.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $node }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  {{- include "holdfast.claimSpec" . | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable, so different values need a different name.
  name: {{ include "holdfast.fullname" . }}-{{ toJson .Values | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "holdfast.labels" . | nindent 4 }}
spec:
  backoffLimit: 3 # the data directory stays locked until the node has stopped
  template:
    metadata:
      labels:
        {{- $labels := set (include "holdfast.releaseLabels" . | fromYaml) "app.kubernetes.io/component" "maintenance" }}
        {{- merge $labels .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "holdfast.podSettings" . | nindent 6 }}
      restartPolicy: Never
      {{- with .Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: holdfast
          {{- include "holdfast.containerSettings" . | nindent 10 }}
          args: {{ toJson .Values.maintenance.args }}
          env:
            - name: HOLDFAST_NODE_ID
              value: {{ $node }}
            {{- include "holdfast.env" . | nindent 12 }}
          volumeMounts:
            {{- include "holdfast.volumeMounts" . | nindent 12 }}
            {{- if .Values.maintenance.identitySecret }}
            - {name: identity, mountPath: /etc/holdfast-identity, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $node }}}
        {{- include "holdfast.volumes" . | nindent 8 }}
        {{- with .Values.maintenance.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
        {{- end }}
{{- end }}
