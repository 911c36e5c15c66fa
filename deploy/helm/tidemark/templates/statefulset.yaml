{{- /* Kubernetes refuses any change to the template for claims, so it keeps its size. NOTES.txt says how to grow them. */}}
{{- $claims := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "volumeClaimTemplates" (list dict) }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "tidemark.metadata" (list . "") | nindent 2 }}
  annotations: {checksum/pod: {{ include "tidemark.broker" . | sha256sum | quote }}}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-brokers
  # No broker of a new cluster is ready before all voters run. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {{ ternary "{type: OnDelete, rollingUpdate: null}" "{type: RollingUpdate, rollingUpdate: {partition: 0}}" (not (empty .Values.restartByHand)) }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "tidemark.selector" . | nindent 6 }}
  template: {{- include "tidemark.broker" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ first $claims | dig "spec" "resources" "requests" "storage" .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "tidemark.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tidemark.selector" . | nindent 6 }}
