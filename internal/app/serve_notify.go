package app

import (
	"github.com/holdfast-mq/holdfast/internal/settings"
	"github.com/holdfast-mq/holdfast/internal/webhook"
)

func readWebhook(v settings.Value) (hook webhook.Hook) {
	v.Fields(settings.Fields{
		"url":    func(v settings.Value) { hook.URL = v.Secret() },
		"secret": func(v settings.Value) { hook.Secret = v.Secret() },
	})
	if !webhook.ValidURL(hook.URL) {
		v.Fail("needs a url that begins with https:// or http://")
	}
	return hook
}
