{{/* The parts of the pod specification that the nodes and the maintenance Job share. */}}

{{- define "holdfast.podSettings" -}}
serviceAccountName: {{ include "holdfast.serviceAccountName" . | quote }}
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

{{- define "holdfast.containerSettings" -}}
{{- $hint := "is required: build the image with \"make docker\" and push it to your registry" }}
{{- $repository := required (print "image.repository " $hint) .Values.image.repository }}
{{- $tag := required (print "image.tag " $hint) .Values.image.tag -}}
image: {{ printf "%s:%s" $repository $tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* Settings are passed in the environment so that "kubectl exec" commands inherit them. */}}
{{- define "holdfast.env" -}}
{{- $secret := required "auth.existingSecret is required: create a Secret with the keys password, sentinel-password, metrics-password and cluster-secret" .Values.auth.existingSecret -}}
{{/* The root of a volume belongs to root and may contain lost+found, so use a subdirectory. */ -}}
- name: HOLDFAST_DIR
  value: /data/holdfast
{{- range $name, $key := dict "REQUIREPASS" "password" "SENTINEL_REQUIREPASS" "sentinel-password" "METRICS_REQUIREPASS" "metrics-password" "CLUSTER_SECRET" "cluster-secret" }}
- name: HOLDFAST_{{ $name }}
  valueFrom:
    secretKeyRef: {name: {{ quote $secret }}, key: {{ $key }}}
{{- end }}
{{- if .Values.backup.existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom:
    secretKeyRef: {name: {{ quote $.Values.backup.existingSecret }}, key: {{ . }}}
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
  configMap: {name: {{ include "holdfast.fullname" . }}}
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
