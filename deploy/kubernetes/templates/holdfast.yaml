{{- /* Renders the objects in holdfast.yaml with the chart values applied. */}}
{{- range splitList "\n---\n" (.Files.Get "holdfast.yaml") }}
{{- $object := fromYaml . }}
{{- if eq $object.kind "StatefulSet" }}
{{- $node := first $object.spec.template.spec.containers }}
{{- $volume := (first $object.spec.volumeClaimTemplates).spec }}
{{- $_ := set $node "args" (concat $node.args $.Values.args) }}
{{- with $.Values.image }}{{ $_ := set $node "image" . }}{{ end }}
{{- with $.Values.resources }}{{ $_ := set $node "resources" . }}{{ end }}
{{- with $.Values.storage }}{{ $_ := set $volume.resources.requests "storage" . }}{{ end }}
{{- with $.Values.storageClass }}{{ $_ := set $volume "storageClassName" . }}{{ end }}
{{- end }}
---
{{ toYaml $object }}
{{- end }}
