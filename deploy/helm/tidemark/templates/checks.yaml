{{- /* Refuses values that would give a cluster that cannot start, or one that is open by accident. */}}
{{- with .Values }}
{{- if gt (int .voters) (int .replicas) }}
{{- fail "voters cannot be higher than replicas." }}
{{- else if ne (empty .tls.secret) (empty .tls.peerSecret) }}
{{- fail "TLS needs both tls.secret and tls.peerSecret. deploy/helm/certificates makes them." }}
{{- else if and .auth.enabled (not .tls.secret) }}
{{- fail "auth.enabled needs tls.secret and tls.peerSecret. deploy/helm/certificates makes them." }}
{{- else if and (or .external.type (ne .service.type "ClusterIP")) (not .auth.enabled) (not .allowAnonymousFromOutside) }}
{{- fail "Anybody outside Kubernetes could use this cluster. Set auth.enabled, or allowAnonymousFromOutside." }}
{{- else if and (eq .external.type "LoadBalancer") (not (contains "$(NODE_ID)" .external.host)) }}
{{- fail "external.host must give each broker its own name, such as kafka-$(NODE_ID).example.com." }}
{{- else if and (eq .external.type "NodePort") (or (mod .external.firstNodePort 10) (gt (int .replicas) 10)) }}
{{- fail "A broker's id is the last digit of its node port, so external.firstNodePort must end in 0, and replicas can be at most 10." }}
{{- else if and (ne .edges.type "ClusterIP") (not .edges.advertised) }}
{{- fail "edges.advertised must have the HOST:PORT at which edges reach the core." }}
{{- end }}
{{- end }}
