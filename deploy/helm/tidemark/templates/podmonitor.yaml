{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "tidemark.metadata" (list . "") | nindent 2 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "tidemark.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The alerts and the dashboards tell clusters apart by their job.
      relabelings:
        - {targetLabel: job, replacement: tidemark-{{ .Release.Namespace }}-{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        serverName: {{ $.Release.Name }}.{{ include "tidemark.domain" $ }}
      {{- end }}
{{- end }}
