{{/* The pod of a broker. */}}

{{- define "tidemark.broker" -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secret) -}}
metadata:
  labels: {{ merge (include "tidemark.selector" . | fromYaml) .Values.podLabels | toJson }}
  annotations: {{ merge (dict "checksum/settings" (include "tidemark.server" . | sha256sum)) .Values.podAnnotations | toJson }}
spec:
  {{- include "tidemark.pod" . | nindent 2 }}
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
  terminationGracePeriodSeconds: 60
  affinity: {{ toJson .Values.affinity }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "tidemark.selector" $ | nindent 10 }}
    {{- end }}
  containers:
    - name: tidemark
      args: [server, --config, /etc/tidemark/server.properties, --env]
      {{- include "tidemark.container" . | nindent 6 }}
        - {name: data, mountPath: /var/lib/tidemark}
        {{- range .Values.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
      resources: {{ toJson .Values.resources }}
      env:
        - {name: NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
        - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: TIDEMARK_CLIENT_CONFIG, value: /etc/tidemark/client.properties}
        {{- with .Values.rackLabel }}
        - {name: KAFKA_BROKER_RACK, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}}
        {{- end }}
        {{- if .Values.external.type }}
        {{- $port := ternary (printf "%d$(NODE_ID)" (div .Values.external.firstNodePort 10)) "9094" (eq .Values.external.type "NodePort") }}
        - {name: EXTERNAL_ADDRESS, value: {{ printf "%s:%s" (.Values.external.host | default "$(NODE_IP)") $port | quote }}}
        {{- end }}
        {{- with .Values.join.secret }}
        - {name: TIDEMARK_JOIN, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: token}}}
        {{- end }}
        {{- range .Values.env }}
        - {{ toJson . }}
        {{- end }}
      ports:
        {{- range $name, $port := include "tidemark.clientPorts" . | fromYaml }}
        - {name: {{ $name }}, containerPort: {{ $port }}}
        {{- end }}
      livenessProbe:
        httpGet: {path: /healthy, port: 8080, scheme: {{ $scheme }}}
        timeoutSeconds: 5
        failureThreshold: 12
      readinessProbe:
        httpGet: {path: "/ready?scope=broker", port: 8080, scheme: {{ $scheme }}}
        periodSeconds: 3
        timeoutSeconds: 5
{{- end }}
