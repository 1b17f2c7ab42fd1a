package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// GatherTarget is one call of [Gather] in a run of the doctor, which makes one for each broker.
type GatherTarget struct {
	GatherConfig
	Name string // goes before its findings, unless it is empty
	Err  error  // why the broker cannot be examined; usually nil
}

var errUnknownURL = errors.New("its url is empty, or names a variable or a file that this command does not have")

// ConfiguredTargets returns a target for each broker in serve's configuration file, so that the doctor checks what
// serve uses. base has the sources from flags and variables, and is always the first target. givenAPI is the management
// API that a variable names, if any.
//
// It fails only if the file cannot be read at all. Other mistakes are ignored, because the file may name secrets that
// only serve has.
func ConfiguredTargets(ctx context.Context, base GatherConfig, givenAPI string, file *settings.File) ([]GatherTarget, error) {
	content, err := settings.Load(file.Name)
	if err != nil {
		return nil, err
	}
	var c ServeConfig
	if err := c.Read(file, content); errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) {
		return nil, err
	}
	all := []GatherTarget{{GatherConfig: base}}
	if len(c.Brokers) == 0 {
		return all, nil
	}
	c.PrimaryBroker().Management = cmp.Or(c.PrimaryBroker().Management, givenAPI)
	var usable []*ServedBroker
	for _, b := range c.Brokers {
		if err := b.completeForDoctor(base.Broker); err != nil {
			all = append(all, GatherTarget{Name: b.Name, Err: err})
			continue
		}
		usable = append(usable, b)
	}
	c.Brokers = usable
	if err := c.FindVirtualHosts(ctx, base.Timeout); err != nil {
		all = append(all, GatherTarget{Err: fmt.Errorf("other virtual hosts: %w", err)})
	}
	// If the file has base's own broker too, that entry is merged into the first target, which stays without a name. A
	// name would change the text of its findings, so a saved baseline of known findings would no longer match them.
	baseIndex := slices.IndexFunc(c.Brokers, func(b *ServedBroker) bool {
		if b.Config.URL == base.Broker.URL {
			return true
		}
		return base.Broker.URL == "" && b == c.PrimaryBroker()
	})
	for i, b := range c.Brokers {
		if i == baseIndex {
			all[0].GatherConfig = base.forBroker(b)
			continue
		}
		all = append(all, GatherTarget{Name: b.Name, GatherConfig: base.withoutSources().forBroker(b)})
	}
	return all, nil
}

// completeForDoctor fills in what the file's entry leaves to flags and variables, which are in given.
func (b *ServedBroker) completeForDoctor(given Config) (err error) {
	if b.Name == DefaultBroker {
		b.Config.URL = cmp.Or(b.Config.URL, given.URL)
	}
	if b.Config.URL == "" || b.Config.URL == invalidURL {
		return errUnknownURL
	}
	b.Config.Namespace = cmp.Or(b.Config.Namespace, given.Namespace)
	b.Config.SharedParked = b.Config.SharedParked || given.SharedParked
	b.Management, err = ManagementURL(b.Management, b.Config.URL)
	return errors.Join(err, b.splitPatterns())
}

// withoutSources drops the sources that belong to no broker, so that they are probed only once.
func (c GatherConfig) withoutSources() GatherConfig {
	c.Store = StoreConfig{}
	c.Prometheus = ""
	c.Manifests = nil
	c.Service = ServiceConfig{}
	return c
}

// forBroker returns c with b as its broker.
func (c GatherConfig) forBroker(b *ServedBroker) GatherConfig {
	c.Broker = b.Config
	c.Management = b.Management
	c.VHost = VHostOf(b.Config.URL)
	c.KnownQueues = b.Surveyed() // the work queues of its entry; none on RabbitMQ
	return c
}

// HasSources reports whether there is anything to probe.
func (c GatherConfig) HasSources() bool { return len(c.probes())+len(c.Manifests) > 0 }
