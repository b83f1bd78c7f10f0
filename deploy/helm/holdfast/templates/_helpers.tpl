{{- define "holdfast.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/*
The prefix of all object names. It has at most 52 characters, because Kubernetes appends 11 to a
StatefulSet's name to form a label value. A truncated name ends in a hash, so that it stays unique.
*/}}
{{- define "holdfast.fullname" -}}
{{- $name := include "holdfast.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- $full = .Values.fullnameOverride | default $full | replace "." "-" }}
{{- if gt (len $full) 52 }}
{{- $full = printf "%s-%s" (trunc 43 $full | trimSuffix "-") (sha256sum $full | trunc 8) }}
{{- end }}
{{- $full }}
{{- end }}

{{- define "holdfast.releaseLabels" -}}
app.kubernetes.io/name: {{ include "holdfast.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects this release's nodes, but not its maintenance Job. */}}
{{- define "holdfast.selectorLabels" -}}
{{ include "holdfast.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "holdfast.labels" -}}
{{ include "holdfast.releaseLabels" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "holdfast.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "holdfast.fullname" .) "default") }}
{{- end }}

{{/* The DNS domain of the pods: each node is reachable at POD.DOMAIN. */}}
{{- define "holdfast.podDomain" -}}
{{ include "holdfast.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "holdfast.sentinelHost" -}}
{{ include "holdfast.fullname" . }}-sentinel.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The Prometheus job. The alerts and the dashboard identify a cluster by this label. */}}
{{- define "holdfast.job" -}}
holdfast/{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}
