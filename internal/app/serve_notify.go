package app

import (
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/operations/webhook"
)

func readWebhook(v settings.Value) (hook webhook.Hook) {
	v.Fields(settings.Fields{
		"url":         func(v settings.Value) { hook.URL = v.Secret() },
		"secret":      func(v settings.Value) { hook.Secret = v.Secret() },
		"format":      func(v settings.Value) { hook.Format = v.Text() },
		"routing_key": func(v settings.Value) { hook.RoutingKey = v.Secret() },
	})
	if err := hook.Check(); err != nil {
		v.Fail("%v", err)
	}
	return hook
}
