package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// virtualHostList has the virtual hosts on the cluster of one entry with the setting virtual_hosts, as the management
// API last listed them. A reload hands it on to the new configuration.
type virtualHostList struct{ latest atomic.Pointer[listedHosts] }

type listedHosts struct {
	names []string // of the last answer, sorted
	err   error    // why a later call has failed
}

// current may be called on nil, which is the list of an entry without virtual_hosts.
func (l *virtualHostList) current() *listedHosts {
	if l == nil || l.latest.Load() == nil {
		return &listedHosts{}
	}
	return l.latest.Load()
}

func virtualHostsAt(ctx context.Context, managementURL string) ([]string, error) {
	client, err := management.New(management.Config{URL: managementURL})
	if err != nil {
		return nil, err
	}
	return client.VirtualHosts(ctx)
}

// listVirtualHosts updates b.hostList. If the request fails, the list keeps its names, and gets the error.
func (b *ServedBroker) listVirtualHosts(ctx context.Context, timeout time.Duration) {
	requestCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	names, err := virtualHostsAt(requestCtx, b.Management)
	switch {
	case err == nil:
		slices.Sort(names)
		b.hostList.latest.Store(&listedHosts{names: slices.Compact(names)})
	case ctx.Err() == nil: // otherwise serve is stopping or reloading, and the API is not at fault
		err = fmt.Errorf("finding the virtual hosts of %s: %w", b.Name, err)
		b.hostList.latest.Store(&listedHosts{names: b.hostList.current().names, err: err})
	}
}

func (c *ServeConfig) listVirtualHosts(ctx context.Context, timeout time.Duration) (errs error) {
	var listing sync.WaitGroup
	for _, b := range c.Brokers {
		if b.hostList != nil {
			listing.Go(func() { b.listVirtualHosts(ctx, timeout) })
		}
	}
	listing.Wait()
	for _, b := range c.Brokers {
		errs = errors.Join(errs, b.hostList.current().err)
	}
	return errs
}

// FindVirtualHosts adds a broker for each virtual host that an entry's pattern matches. Call it before any broker is
// opened. After an error, c still works, but may lack brokers.
func (c *ServeConfig) FindVirtualHosts(ctx context.Context, timeout time.Duration) error {
	err := c.listVirtualHosts(ctx, timeout)
	c.Brokers = c.expandedBrokers()
	return err
}

// inheritVirtualHosts uses the lists of the previous configuration, so that a reload waits for no management API.
func (c *ServeConfig) inheritVirtualHosts(previous *ServeConfig) {
	for _, b := range c.Brokers {
		for _, old := range previous.Brokers {
			if old.Name == b.Name && old.hostList != nil && b.hostList != nil {
				b.hostList = old.hostList
			}
		}
	}
	c.Brokers = c.expandedBrokers()
}

// AwaitVirtualHosts lists the virtual hosts at intervals. It returns true once a matching host has appeared or gone, so
// that the site must be rebuilt, and false when ctx ends.
func (s *Site) AwaitVirtualHosts(ctx context.Context, every, timeout time.Duration) bool {
	c := s.Service.Config
	var lastErr error
	// The first list comes soon, because a reload may have brought a new pattern.
	for pause := time.Second; wait.Sleep(ctx, pause); pause = every {
		err := c.listVirtualHosts(ctx, timeout)
		if err != nil && lastErr == nil {
			s.logger.Error("holdfast: new virtual hosts may not be found", "error", err)
		}
		lastErr = err
		if !slices.EqualFunc(c.Brokers, c.expandedBrokers(), func(a, b *ServedBroker) bool { return a.Name == b.Name }) {
			return true
		}
	}
	return false
}

// logHostChanges logs the virtual hosts that were added or dropped since the previous site, which may be nil.
func (c *ServeConfig) logHostChanges(previous *Site, logger *slog.Logger) {
	var before []*ServedBroker
	if previous != nil {
		before = previous.Service.Config.Brokers
	}
	// logMissing logs text for each virtual host that is among these, but not in absentFrom.
	logMissing := func(text string, these, absentFrom []*ServedBroker) {
		for _, b := range these {
			if b.foundHost != "" && !slices.ContainsFunc(absentFrom, func(other *ServedBroker) bool { return other.Name == b.Name }) {
				logger.Info(text, "broker", b.Name, "vhost", b.foundHost)
			}
		}
	}
	logMissing("holdfast: found a virtual host", c.Brokers, before)
	logMissing("holdfast: leaving a virtual host", before, c.Brokers)
}

// checkMatchingHosts is the step of `serve --check` that adds a broker for each matching virtual host, and says what it
// is called.
func (c *ServeConfig) checkMatchingHosts(ctx context.Context, timeout time.Duration, say func(string, ...any)) error {
	err := c.FindVirtualHosts(ctx, timeout)
	for _, b := range c.Brokers {
		listed := b.hostList.current().names
		switch {
		case b.foundHost != "":
			say("the virtual host %q will be the broker %q", b.foundHost, b.Name)
		case len(listed) > 0 && !slices.ContainsFunc(listed, b.hostPattern.Match):
			say("no virtual host matches the pattern of the broker %q yet", b.Name)
		}
	}
	return err
}
