{{/* What the brokers and the Jobs share. */}}

{{- define "tidemark.selector" -}}
app.kubernetes.io/name: tidemark
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes the root context and the ending of the name. */}}
{{- define "tidemark.metadata" -}}
name: {{ print (first .).Release.Name (last .) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "tidemark.selector" (first .) | nindent 2 }}
{{- end }}

{{- define "tidemark.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "tidemark.clientPorts" -}}
kafka: 9092
http: 8080
{{ if .Values.mqtt }}mqtt: 1883{{ end }}
{{ if .Values.deviceMqtt }}device-mqtt: 1884{{ end }}
{{ if .Values.amqp }}amqp: 5672{{ end }}
{{ if .Values.stomp }}stomp: 61613{{ end }}
{{ if .Values.deviceAmqp }}device-amqp: 5673{{ end }}
{{ if .Values.deviceHttp }}device-http: 8081{{ end }}
{{- end }}

{{/* It ends with the list of volumes, which the broker continues. */}}
{{- define "tidemark.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
volumes:
  - {name: settings, configMap: {name: {{ .Release.Name | quote }}}}
  {{- if .Values.tls.secret }}
  # The broker refuses a key that every user can read. 288 is the mode 0440.
  - {name: tls, secret: {secretName: {{ .Values.tls.secret | quote }}, defaultMode: 288}}
  - {name: peer, secret: {secretName: {{ .Values.tls.peerSecret | quote }}, defaultMode: 288}}
  {{- end }}
{{- end }}

{{/* It ends with the list of mounts, which the broker continues. */}}
{{- define "tidemark.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
  - {name: settings, mountPath: /etc/tidemark, readOnly: true}
  {{- if .Values.tls.secret }}
  - {name: tls, mountPath: /run/tls, readOnly: true}
  - {name: peer, mountPath: /run/peer, readOnly: true}
  {{- end }}
{{- end }}

{{/* A container that runs `tidemark cluster`. Takes the root context, and then the arguments. */}}
{{- define "tidemark.command" -}}
- name: {{ index . 1 }}
  args: {{ concat (list "cluster") (rest .) (list "--client-config" "/etc/tidemark/client.properties") | toStrings | toJson }}
  resources: {requests: {cpu: 50m, memory: 64Mi}}
  {{- include "tidemark.container" (first .) | nindent 2 }}
{{- end }}
