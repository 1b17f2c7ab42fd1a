package app

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/schemaregistry"
)

func (b *ServedBroker) readRegistry(v settings.Value) {
	b.registry = unusableRegistry(b.Name)
	url := v.Secret()
	if url == "" { // that was reported
		return
	}
	client, err := schemaregistry.New(url)
	if err != nil {
		v.Fail("cannot be used: %v", err)
		return
	}
	b.registry = client
}

// unusableRegistry keeps a command that lacks serve's secrets from asking the registry of another broker.
type unusableRegistry string

func (name unusableRegistry) Schema(context.Context, string, string) (format, text string, references map[string]string, err error) {
	return "", "", nil, fmt.Errorf("schema_registry of the broker %q is wrong, or names a variable or a file that this command does not have", string(name))
}

// Registries returns the argument of [content.UseBrokerRegistries] for a process that browses the broker at a URL.
// It is nil if no broker has its own registry.
func (c *ServeConfig) Registries(browsed string) map[string]content.Registry {
	if !slices.ContainsFunc(c.Brokers, func(b *ServedBroker) bool { return b.registry != nil }) {
		return nil
	}
	all := map[string]content.Registry{}
	for _, b := range c.Brokers {
		all[b.Name] = b.registry
		if b.Config.URL == "" && b.Name == DefaultBroker {
			all[""] = b.registry
		}
	}
	for _, b := range c.Brokers {
		if browsed != "" && brokerAddress(b.Config.URL) == brokerAddress(browsed) {
			all[""] = b.registry
		}
	}
	return all
}

// brokerAddress drops the login and the parameters, because people connect with other rights than serve.
func brokerAddress(url string) string {
	url, _, _ = strings.Cut(url, "?")
	if _, rest, found := strings.Cut(url, "://"); found {
		url = rest
	}
	return strings.TrimSuffix(url[strings.LastIndexByte(url, '@')+1:], "/")
}
