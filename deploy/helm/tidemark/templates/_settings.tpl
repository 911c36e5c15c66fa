{{/* The files of settings. They do not depend on `replicas` from three on, so that scaling restarts no broker. */}}

{{- define "tidemark.voters" -}}
{{ .Values.voters | default (ternary 3 1 (ge (int .Values.replicas) 3)) }}
{{- end }}

{{- define "tidemark.defaults" -}}
{{- $domain := printf "%s-brokers.%s" .Release.Name (include "tidemark.domain" .) }}
{{- $host := printf "%s-${env:NODE_ID}.%s" .Release.Name $domain }}
{{- $protocol := ternary "SASL_SSL" (ternary "PLAINTEXT" "SSL" (empty .Values.tls.secret)) .Values.auth.enabled }}
{{- $voters := list }}
{{- range until (include "tidemark.voters" . | int) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . $domain) }}
{{- end }}
config.providers: env
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
node.id: ${env:NODE_ID}
log.dirs: /var/lib/tidemark/data
controller.quorum.voters: {{ join "," $voters }}
default.replication.factor: {{ min 3 (len $voters) }}
listeners: INTERNAL://:9092
  {{- if .Values.external.type }},EXTERNAL://:9094{{ end }}
  {{- if .Values.auth.enabled }},ADMIN://:9095{{ end }}
advertised.listeners: INTERNAL://{{ $host }}:9092
  {{- if .Values.external.type }},EXTERNAL://${env:EXTERNAL_ADDRESS}{{ end }}
  {{- if .Values.auth.enabled }},ADMIN://{{ $host }}:9095{{ end }}
listener.security.protocol.map: INTERNAL:{{ $protocol }},EXTERNAL:{{ $protocol }},ADMIN:SSL
tidemark.raft.listener: ":9093"
tidemark.raft.advertised: {{ $host }}:9093
tidemark.http.listener: ":8080"
{{ if .Values.mqtt }}tidemark.mqtt.listeners: ":1883"{{ end }}
{{ if .Values.deviceMqtt }}tidemark.devices.mqtt.listeners: ":1884"{{ end }}
{{ if .Values.amqp }}tidemark.amqp.listeners: ":5672"{{ end }}
{{ if .Values.stomp }}tidemark.stomp.listeners: ":61613"{{ end }}
{{ if .Values.deviceAmqp }}tidemark.devices.amqp.listeners: ":5673"{{ end }}
{{ if .Values.deviceHttp }}tidemark.devices.http.listeners: ":8081"{{ end }}
{{- if .Values.edges.enabled }}
tidemark.edge.listener: ":7443"
tidemark.edge.advertised: {{ .Values.edges.advertised | default (printf "%s-edges.%s:7443" .Release.Name (include "tidemark.domain" .)) | quote }}
{{- end }}
{{- if .Values.tls.secret }}
ssl.certificate.location: /run/tls/tls.crt
ssl.key.location: /run/tls/tls.key
listener.name.raft.ssl.certificate.location: /run/peer/tls.crt
listener.name.raft.ssl.key.location: /run/peer/tls.key
listener.name.raft.ssl.truststore.location: /run/peer/ca.crt
{{- else }}
tidemark.allow.plaintext: true
{{- end }}
{{- if .Values.auth.enabled }}
sasl.enabled.mechanisms: SCRAM-SHA-512,SCRAM-SHA-256,PLAIN
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: User:admin
# Whoever has the brokers' own key controls the cluster anyway, so commands in the pods log in with it.
listener.name.admin.ssl.client.auth: required
listener.name.admin.ssl.truststore.location: /run/peer/ca.crt
listener.name.admin.ssl.principal.mapping.rules: RULE:^.*$/admin/
{{- end }}
{{- end }}

{{- define "tidemark.server" -}}
{{- $all := include "tidemark.defaults" . | fromYaml }}
{{- range $key, $value := .Values.settings }}
{{- if and (kindIs "float64" $value) (ge $value 9007199254740992.0) }}
{{- fail (printf "Helm would round the setting %s. Put its value in quotes." $key) }}
{{- end }}
{{- $_ := set $all $key $value }}
{{- end }}
{{- range $key, $value := $all }}
{{- /* JSON has no exponent in numbers such as 604800000. */}}
{{ $key }}={{ ternary $value (toJson $value) (kindIs "string" $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{- define "tidemark.client" -}}
{{- $servers := list }}
{{- range until (include "tidemark.voters" . | int) }}
{{- $host := printf "%s-%d.%s-brokers.%s" $.Release.Name . $.Release.Name (include "tidemark.domain" $) }}
{{- $servers = append $servers (printf "%s:%d" $host (ternary 9095 9092 $.Values.auth.enabled)) }}
{{- end }}
bootstrap.servers={{ join "," $servers }}
{{- if .Values.tls.secret }}
security.protocol=SSL
ssl.ca.location=/run/tls/ca.crt
{{- end }}
{{- if .Values.auth.enabled }}
ssl.certificate.location=/run/peer/tls.crt
ssl.key.location=/run/peer/tls.key
{{- end }}
{{- end }}
