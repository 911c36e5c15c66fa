{{- /* These Jobs exist only when `replicas` changes, so that an upgrade can also repair a cluster that is down. */}}
{{- $wanted := int .Values.replicas }}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "replicas" $wanted | int }}
{{- if lt $wanted $present }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "tidemark.metadata" (list . "-drained") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "tidemark.pod" . | nindent 6 }}
      containers: {{- include "tidemark.command" (list . "scale" $wanted "--check") | nindent 8 }}
{{- end }}
{{- if ne $wanted $present }}
---
# This is no hook, because the moves can take longer than Helm waits.
apiVersion: batch/v1
kind: Job
metadata: {{- include "tidemark.metadata" (list . (printf "-scale-%d" .Release.Revision)) | nindent 2 }}
spec:
  template:
    spec:
      restartPolicy: Never
      {{- include "tidemark.pod" . | nindent 6 }}
      {{ ternary "initContainers" "containers" .Values.balance.enabled }}: {{- include "tidemark.command" (list . "scale" $wanted) | nindent 8 }}
      {{- if .Values.balance.enabled }}
      containers: {{- include "tidemark.command" (list . "balance" "--yes" "--throttle" .Values.balance.throttle) | nindent 8 }}
      {{- end }}
{{- end }}
