apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "hostd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hostd.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "hostd.selector" . | nindent 6 }}
