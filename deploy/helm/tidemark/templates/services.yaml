apiVersion: v1
kind: Service
metadata: {{- include "tidemark.metadata" (list . "-brokers") | nindent 2 }}
spec:
  clusterIP: None
  # The brokers must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "tidemark.selector" . | nindent 4 }}
  ports: [{name: kafka, port: 9092}, {name: raft, port: 9093}]
---
apiVersion: v1
kind: Service
metadata: {{- include "tidemark.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "tidemark.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "tidemark.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}}
    {{- end }}
{{- if .Values.edges.enabled }}
---
apiVersion: v1
kind: Service
metadata: {{- include "tidemark.metadata" (list . "-edges") | nindent 2 }}
  annotations: {{ toJson .Values.edges.annotations }}
spec:
  type: {{ .Values.edges.type }}
  selector: {{- include "tidemark.selector" . | nindent 4 }}
  ports: [{name: edges, port: 7443 {{- with .Values.edges.nodePort }}, nodePort: {{ . }}{{ end }}}]
{{- end }}
{{- if .Values.external.type }}
{{- range until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata: {{- include "tidemark.metadata" (list $ (printf "-external-%d" .)) | nindent 2 }}
  annotations: {{ toJson $.Values.external.annotations | replace "$(NODE_ID)" (toString .) }}
spec:
  type: {{ $.Values.external.type }}
  # A broker can lead some partitions while it catches up in others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ . }}
  ports:
    - name: kafka
      port: 9094
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ add $.Values.external.firstNodePort . }}
      {{- end }}
{{- end }}
{{- end }}
