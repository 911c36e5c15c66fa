apiVersion: v2
name: tidemark
description: A core or an edge of Tidemark, the replayable event log for Kafka, HTTP and MQTT clients
version: 0.3.0
appVersion: 0.3.0
# A broker takes its id from the label apps.kubernetes.io/pod-index.
kubeVersion: ">= 1.28.0-0"
