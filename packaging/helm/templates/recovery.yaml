{{- if or .Values.recovery.pod .Values.recovery.command }}
{{- if not (and .Values.recovery.pod .Values.recovery.command) }}
{{- fail "set both `recovery.pod` and `recovery.command`" }}
{{- end -}}
# Runs one command with a node's image, variables and volumes. It lacks the nodes' labels, so that no Service selects it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "hostd.name" . }}-recovery
  namespace: {{ .Release.Namespace | quote }}
  {{- with .Values.podLabels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "hostd.pod" . | nindent 2 }}
    - name: data
      persistentVolumeClaim:
        claimName: data-{{ .Values.recovery.pod }}
  restartPolicy: Never
  containers:
    - {{- include "hostd.container" . | nindent 6 }}
      command: {{- toYaml .Values.recovery.command | nindent 8 }}
{{- end }}
