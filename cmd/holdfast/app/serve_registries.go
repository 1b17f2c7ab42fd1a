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

// readRegistry reads the setting schema_registry. If that has a mistake, the broker gets an unusableRegistry.
func (b *ServedBroker) readRegistry(v settings.Value) {
	b.registry = unusableRegistry(b.Name)
	url := v.Secret()
	if url == "" { // Secret has reported why
		return
	}
	client, err := schemaregistry.New(url)
	if err != nil {
		v.Fail("cannot be used: %v", err)
		return
	}
	b.registry = client
}

// unusableRegistry replaces a broker's schema registry whose URL cannot be used, as in a command that lacks serve's
// secrets. It fails every lookup. Without it, the process's default registry would be asked, where the same schema id
// means something else. Its value is the broker's name.
type unusableRegistry string

func (name unusableRegistry) Schema(context.Context, string, string) (format, text string, references map[string]string, err error) {
	return "", "", nil, fmt.Errorf("schema_registry of the broker %q is wrong, or names a variable or a file that this command does not have", string(name))
}

// Registries returns the schema registries by broker name, for [content.UseBrokerRegistries]. The result is nil if no
// broker has its own registry.
//
// A message that a command reads straight from a broker has no broker name, and uses the entry "". That is the registry
// of the broker at browsedURL. Without such a broker, it is the default broker's, if the file gives that one no
// URL.
func (c *ServeConfig) Registries(browsedURL string) map[string]content.Registry {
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
		if browsedURL != "" && brokerAddress(b.Config.URL) == brokerAddress(browsedURL) {
			all[""] = b.registry
		}
	}
	return all
}

// brokerAddress drops a URL's scheme, login and parameters, so that a person's URL matches serve's for the same broker.
func brokerAddress(url string) string {
	url, _, _ = strings.Cut(url, "?")
	if _, rest, found := strings.Cut(url, "://"); found {
		url = rest
	}
	return strings.TrimSuffix(url[strings.LastIndexByte(url, '@')+1:], "/")
}
