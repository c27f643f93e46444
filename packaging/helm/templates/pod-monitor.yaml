{{- if .Values.metrics.enabled }}
{{- $secret := required "set `metrics.certificateSecret`; see docs/reference/containers.md" .Values.metrics.certificateSecret -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "hostd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (deepCopy .Values.metrics.labels) (include "hostd.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  # Names the job `hostd`, as alerts.yml expects.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "hostd.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: tcp
      path: /metrics
      scheme: https
      tlsConfig:
        # Prometheus dials the pod's address, which no certificate names. All of them name localhost.
        serverName: localhost
        ca:
          secret: {name: {{ quote $secret }}, key: ca.pem}
        cert:
          secret: {name: {{ quote $secret }}, key: prometheus.pem}
        keySecret: {name: {{ quote $secret }}, key: prometheus-key.pem}
{{- end }}
