{{/*
holdfast.pod is the pod template of every workload. Besides root, component and values it takes:

  args            the command and the flags that the chart decides
  live, ready     the paths of the probes; without ready, there is no readiness probe
  stopSeconds     how long the pod may take to stop
  consolePort     if it serves the console
  commands        if it runs commands or workers
  env, volumeMounts, volumes, initContainers    what this workload adds
*/}}
{{- define "holdfast.pod" -}}
{{- $all := .root.Values }}
{{- $config := .values.config }}
{{- $selector := include "holdfast.selector" . | fromYaml }}
{{- if regexMatch `://([^/\s"]*@|[^\s"]*password=)|[\s"]password\s*=` (toJson (list $config .values.args .values.env)) }}
  {{- fail (printf "%s has a URL with a login in config, args or env: put it into a Secret, and name that under %s.secrets" .component .component) }}
{{- end }}
{{- range .values.env }}
  {{- if and .value (regexMatch `(PASSWORD|SECRET|SECRET_ACCESS_KEY|TOKEN)$` (toString .name)) }}
    {{- fail (printf "%s.env has the value of %s: put it into a Secret, and use valueFrom" $.component .name) }}
  {{- end }}
{{- end }}

{{- $args := concat .args (list "--log=json") (ternary (list) (list "--config=/etc/holdfast/holdfast.yaml") (empty $config)) .values.args }}
{{- $env := .env | default list }}
{{- $files := list }}
{{- if $config }}
  {{- if include "holdfast.configIsSecret" $config }}
    {{- $files = append $files (dict "secret" (dict "name" (print (include "holdfast.name" .) "-config"))) }}
  {{- else }}
    {{- $files = append $files (dict "configMap" (dict "name" (include "holdfast.name" .))) }}
  {{- end }}
{{- end }}
{{- range $name, $secret := .values.secrets }}
  {{- if has $name (list "broker" "store" "management" "prometheus") }}
    {{- $env = append $env (dict "name" (printf "HOLDFAST_%s_FILE" (upper $name)) "value" ($secret.path | default (print "/etc/holdfast/secrets/" $name))) }}
  {{- end }}
  {{- if not $secret.path }}
    {{- $files = append $files (dict "secret" (dict "name" $secret.name "items" (list (dict "key" $secret.key "path" (print "secrets/" $name))))) }}
  {{- end }}
{{- end -}}

metadata:
  labels:
    {{- merge (deepCopy $selector) $all.podLabels | toYaml | nindent 4 }}
  {{- $annotations := deepCopy $all.podAnnotations }}
  {{- if $config }}
    {{- /* Some settings are read only at startup, so a change must replace the pods. */}}
    {{- $_ := set $annotations "checksum/config" (toYaml $config | sha256sum) }}
  {{- end }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ $all.serviceAccount.name | default (include "holdfast.name" .) }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- if and .commands (not .initContainers) }}
  # Process 1 is then the pod's own, which collects the children of a killed command.
  shareProcessNamespace: true
  {{- end }}
  terminationGracePeriodSeconds: {{ .stopSeconds }}
  securityContext:
    {{- toYaml $all.podSecurityContext | nindent 4 }}
  {{- range $key, $value := pick $all "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
  {{- if $value }}
  {{- dict $key $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with $all.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    {{- list (merge (deepCopy .) (dict "labelSelector" (dict "matchLabels" $selector))) | toYaml | nindent 4 }}
    {{- end }}
  {{- end }}
  {{- with .initContainers }}
  # The service is an init container that keeps running. So it starts before Holdfast, and
  # is told to stop only after Holdfast has finished its calls.
  # Without Helm, change --release below whenever you change its image.
  initContainers:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: holdfast
      image: {{ include "holdfast.image" .root }}
      imagePullPolicy: {{ $all.image.pullPolicy }}
      command: [/holdfast]
      args:
        {{- toYaml $args | nindent 8 }}
      env:
        # Go then collects garbage before the kernel kills the process.
        - name: GOMEMLIMIT
          valueFrom:
            resourceFieldRef: {resource: limits.memory, divisor: "1"}
        {{- concat $env .values.env | toYaml | nindent 8 }}
      ports:
        - {name: holdfast, containerPort: {{ $all.port }}}
        {{- with .consolePort }}
        - {name: console, containerPort: {{ . }}}
        {{- end }}
      startupProbe:
        httpGet: {path: {{ .live }}, port: holdfast}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 60
      # It never depends on the broker. It is patient, because a restart can charge messages with a crash.
      livenessProbe:
        httpGet: {path: {{ .live }}, port: holdfast}
        timeoutSeconds: 5
        failureThreshold: 6
      {{- with .ready }}
      readinessProbe:
        httpGet: {path: {{ . }}, port: holdfast}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- end }}
      resources:
        {{- toYaml .values.resources | nindent 8 }}
      securityContext:
        {{- toYaml $all.securityContext | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - {name: holdfast, mountPath: /etc/holdfast, readOnly: true}
        {{- with concat (.volumeMounts | default list) .values.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: holdfast
      projected:
        defaultMode: 288 # 0440: the files belong to root and to fsGroup
        sources:
          {{- toYaml $files | nindent 10 }}
    {{- with concat (.volumes | default list) .values.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
