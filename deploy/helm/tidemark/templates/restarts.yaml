{{- /* Kubernetes replaces pods from the highest number down, and does not look whether the lower ones are ready. */}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $changes := ne (dig "metadata" "annotations" "checksum/pod" "" $set) (include "tidemark.broker" . | sha256sum) }}
{{- if and (not .Values.restartByHand) (or $changes (eq (dig "spec" "updateStrategy" "type" "" $set) "OnDelete")) }}
{{- $down := "" }}
{{- range until (dig "spec" "replicas" 0 $set | int) }}
{{- $name := printf "%s-%d" $.Release.Name . }}
{{- $ready := false }}
{{- range lookup "v1" "Pod" $.Release.Namespace $name | dig "status" "conditions" list }}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if not $ready }}
{{- $down = $name }}
{{- else if $down }}
{{- fail (printf "The pod %s is not ready, and this upgrade would stop a second broker. Repair that pod first. If the upgrade is the repair, add --set restartByHand=true, delete that pod, and upgrade with restartByHand=false once it is ready." $down) }}
{{- end }}
{{- end }}
{{- end }}
