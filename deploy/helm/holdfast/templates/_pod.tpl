{{/* The parts of the pod specification that the nodes and the Jobs share. */}}

{{- define "holdfast.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The start of a Job's pod template. The argument is a list of the context and a component. */}}
{{- define "holdfast.jobPod" -}}
{{- $component := last . }}
{{- with first . -}}
metadata:
  labels:
    {{- $labels := set (include "holdfast.releaseLabels" . | fromYaml) "app.kubernetes.io/component" $component }}
    {{- merge $labels .Values.podLabels | toYaml | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "holdfast.podSettings" . | nindent 2 }}
  restartPolicy: Never
  {{- with .Values.affinity.nodeAffinity }}
  affinity:
    nodeAffinity:
      {{- toYaml . | nindent 6 }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "holdfast.containerSettings" -}}
image: {{ printf "%s:%s" (required "image.repository is required: push the image from \"make docker\" to your registry" .Values.image.repository) (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* Settings are passed in the environment so that "kubectl exec" commands inherit them. */}}
{{- define "holdfast.env" -}}
{{/* The root of a volume belongs to root and may contain lost+found, so use a subdirectory. */ -}}
- name: HOLDFAST_DIR
  value: /data/holdfast
{{- include "holdfast.credentials" . }}
{{- if .Values.backup.existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
{{- include "holdfast.secretVariable" (list . $.Values.backup.existingSecret .) }}
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "holdfast.volumeMounts" -}}
- {name: data, mountPath: /data}
- {name: config, mountPath: /etc/holdfast, readOnly: true}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.existingSecret }}
- {name: tls, mountPath: /etc/holdfast-tls, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* All volumes except the data volume. */}}
{{- define "holdfast.volumes" -}}
- name: config
  configMap: {name: {{ .Name }}}
- name: tmp # export and restore need it to read a data directory
  emptyDir: {}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "holdfast.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size }}
{{- end }}
