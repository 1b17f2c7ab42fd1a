{{- if .Values.relay.enabled }}
{{- $values := .Values.relay }}
{{- $pod := dict "root" . "component" "relay" "values" $values "live" "/live" "ready" "/ready" }}
{{- $_ := set $pod "args" (list "relay" (printf "--listen=:%d" (int .Values.port)) (printf "--grace=%ds" (int $values.graceSeconds))) }}
{{- /* After its grace, a relay needs up to 5 s to record its rows, and then closes its connections. */}}
{{- $_ = set $pod "stopSeconds" (add $values.graceSeconds 10) }}
{{- include "holdfast.companions" $pod }}
{{- include "holdfast.deployment" $pod }}
{{- end }}
