{{- if .Values.sidecar.enabled }}
{{- $values := .Values.sidecar }}
{{- if not $values.config.queues }}
  {{- fail "sidecar.config.queues is empty: name a queue, and the URL to which its messages go" }}
{{- end }}
{{- range $queue, $settings := $values.config.queues }}
  {{- if and $settings.exec (hasSuffix "holdfast-mq/holdfast" $.Values.image.repository) }}
    {{- fail (printf "the queue %s has exec, but Holdfast's image has no shell: use http, or set image.repository to an image with your command and /holdfast" $queue) }}
  {{- end }}
  {{- if and (regexMatch `://(127\.0\.0\.1|localhost)\b` (toString $settings.http)) (not $values.service.image) }}
    {{- fail (printf "nothing in the pod would answer for the queue %s: set sidecar.service.image" $queue) }}
  {{- end }}
{{- end }}

{{- $pod := dict "root" . "component" "sidecar" "values" $values "live" "/live" "ready" (ternary "/ready" "" $values.readinessProbe) }}
{{- range $values.config.queues }}
  {{- if .exec }}{{ $_ := set $pod "commands" true }}{{ end }}
{{- end }}
{{- $args := list "consume" (printf "--listen=:%d" (int .Values.port)) (printf "--grace=%ds" (int $values.graceSeconds)) }}
{{- /* After its grace, consume needs up to 5 s to settle the messages and to end its workers. */}}
{{- $stop := add $values.graceSeconds 5 }}
{{- $containers := $values.initContainers }}
{{- $tmp := dict "sizeLimit" "1Gi" }}
{{- $volumes := list }}

{{- if $values.service.image }}
  {{- $service := set (deepCopy $values.service) "restartPolicy" "Always" }}
  {{- if not (include "holdfast.mountsTmp" $service) }}
    {{- $_ := set $service "volumeMounts" (append ($service.volumeMounts | default list) (dict "name" "holdfast-tmp" "mountPath" "/tmp")) }}
    {{- $volumes = append $volumes (dict "name" "holdfast-tmp" "emptyDir" $tmp) }}
  {{- end }}
  {{- $containers = append $containers $service }}
  {{- $stop = add $stop $values.serviceGraceSeconds }}
{{- end }}
{{- if and $pod.commands (not (include "holdfast.mountsTmp" $values)) }}
  {{- $_ := set $pod "volumeMounts" (list (dict "name" "holdfast-commands-tmp" "mountPath" "/tmp")) }}
  {{- $volumes = append $volumes (dict "name" "holdfast-commands-tmp" "emptyDir" $tmp) }}
{{- end }}

{{- /* helm upgrade --reuse-values leaves out the defaults of a newer chart. */}}
{{- $serve := $values.serve | default dict }}
{{- if $serve.url }}
  {{- if not (regexMatch `^https?://[^@]+$` $serve.url) }}
    {{- fail "sidecar.serve.url must be that of the console, such as http://holdfast-serve.ops, without a login" }}
  {{- end }}
  {{- if not (and ($serve.token).name ($serve.token).key) }}
    {{- fail "reports need a token with the role reporter: give the name and the key of its Secret under sidecar.serve.token" }}
  {{- end }}
  {{- $args = append $args (print "--serve=" $serve.url) }}
  {{- if $serve.required }}
    {{- $args = append $args "--serve-required" }}
  {{- end }}
  {{- $_ := set $pod "env" (list (dict "name" "HOLDFAST_SERVE_TOKEN" "valueFrom" (dict "secretKeyRef" $serve.token))) }}
  {{- $_ = set $pod "reports" true }}
{{- else if or $serve.required ($serve.token).name }}
  {{- fail "the sidecar does not know where to report: set sidecar.serve.url" }}
{{- end }}

{{- /* The console's advice compares releases. The tag of the service's image is one, or else its digest. */}}
{{- with regexFind `:[^:/@]+(@|$)` ($values.service.image | default (include "holdfast.image" .)) | trimAll ":@" }}
  {{- $args = append $args (print "--release=" .) }}
{{- end }}

{{- $pod = merge $pod (dict "args" $args "stopSeconds" $stop "initContainers" $containers "volumes" $volumes) }}
{{- include "holdfast.companions" $pod }}
{{- include "holdfast.deployment" $pod }}
{{- end }}
