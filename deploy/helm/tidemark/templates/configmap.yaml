apiVersion: v1
kind: ConfigMap
metadata: {{- include "tidemark.metadata" (list . "") | nindent 2 }}
data:
  server.properties: | {{- include "tidemark.server" . | trim | nindent 4 }}
  client.properties: | {{- include "tidemark.client" . | trim | nindent 4 }}
