package app

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// An entry of serve's file with the setting virtual_hosts, such as "shop-*", stands for several brokers. Besides the
// entry itself, each matching virtual host of its RabbitMQ becomes a broker called ENTRY.HOST, with the entry's
// settings. This file makes those brokers, and keeps the list of hosts up to date.

func (b *ServedBroker) readVirtualHosts(v settings.Value) {
	pattern, err := triage.ParseGlob(v.Text())
	if err != nil {
		v.Fail("must be a pattern such as shop-*, without a #")
		return
	}
	b.hostPattern = pattern
	b.hostList = &virtualHostList{}
}

func (b *ServedBroker) checkVirtualHosts() error {
	switch {
	case b.hostList == nil:
		return nil
	case VHostOf(b.Config.URL) == "" && b.Config.URL != invalidURL:
		return b.errorf("virtual_hosts needs the URL of a RabbitMQ")
	case strings.Contains(b.Name, "."):
		return b.errorf("an entry with virtual_hosts needs a name without a dot")
	case len(b.Inboxes)+len(b.Unchecked) > 0:
		return b.errorf("inboxes and unchecked_dead_letters hold for one virtual host: move them to an entry without virtual_hosts")
	}
	return nil
}

// entries returns the brokers that the file and the flags describe, without those made for virtual hosts.
func (c *ServeConfig) entries() []*ServedBroker {
	return slices.DeleteFunc(slices.Clone(c.Brokers), func(b *ServedBroker) bool { return b.foundHost != "" })
}

// expandedBrokers returns the entries, followed by a new broker for each virtual host that one of them matches.
func (c *ServeConfig) expandedBrokers() []*ServedBroker {
	entries := c.entries()
	all := slices.Clone(entries)
	for _, entry := range entries {
		for _, host := range entry.hostList.current().names {
			if entry.hostPattern.Match(host) && entry.takesHost(host, entries) {
				all = append(all, entry.brokerFor(host))
			}
		}
	}
	return all
}

// takesHost reports whether the entry b should make a broker for host, which its pattern matches. It should not if the
// host has an entry of its own, or an earlier entry for the same cluster matches it too.
//
// It goes by the other entries' patterns, not by the hosts that they have listed. So a broker's name does not depend on
// which management API has answered.
func (b *ServedBroker) takesHost(host string, entries []*ServedBroker) bool {
	id := BrokerIDOf(withVHost(b.Config.URL, host))
	otherComesFirst := true // until the loop reaches b
	for _, other := range entries {
		otherComesFirst = otherComesFirst && other != b
		if other.Name == brokerNameForHost(b.Name, host) {
			return false
		}
		urlNamesHost := VHostOf(other.Config.URL) == host
		matchesEarlier := otherComesFirst && other.hostPattern.Match(host)
		claims := urlNamesHost || matchesEarlier
		if claims && id.Match(BrokerIDOf(withVHost(other.Config.URL, host))) == queues.SameBroker {
			return false
		}
	}
	return true
}

// brokerFor returns a copy of the entry b for one virtual host. If b's login rotates, so does the copy's.
func (b *ServedBroker) brokerFor(host string) *ServedBroker {
	found := b.unopened()
	found.Name = brokerNameForHost(b.Name, host)
	found.Where = fmt.Sprintf("%s, virtual host %q", b.Where, host)
	found.foundHost = host
	found.hostPattern = triage.Glob{}
	found.hostList = nil
	original := b.Config.URL
	found.Config.URL = withVHost(original, host)
	if rotation.Tracked(original) { // the URL is read again when its password changes
		rotation.Track(found.Config.URL, func() (string, error) { return withVHost(rotation.Latest(original), host), nil })
	}
	return found
}

// unopened returns a copy that has only the broker's settings.
func (b *ServedBroker) unopened() *ServedBroker {
	copied := *b
	copied.guard = nil
	copied.finder = nil
	copied.watch = nil
	return &copied
}

var (
	plainHostPattern = regexp.MustCompile(`^[a-z0-9_-]{1,63}$`)
	oddCharacters    = regexp.MustCompile(`[^a-z0-9_-]+`)
)

// maxHostStem keeps the longest broker name within the 128 bytes that the store allows for it.
const maxHostStem = 48

// brokerNameForHost returns the name of the broker for a virtual host. It is stored with each message, so the rule must
// never change. If the host has characters that a name cannot have, they are replaced to make a stem. A hash then keeps
// apart the hosts that have the same stem.
func brokerNameForHost(entry, host string) string {
	if plainHostPattern.MatchString(host) {
		return entry + "." + host
	}
	stem := oddCharacters.ReplaceAllString(strings.ToLower(host), "-")
	hash := sha256.Sum256([]byte(host))
	return fmt.Sprintf("%s.%.*s.%x", entry, maxHostStem, stem, hash[:4])
}

// withVHost returns the URL of another virtual host on the same servers.
func withVHost(brokerURL, host string) string {
	list, _ := address.ParseList(brokerURL) // Complete or the driver reports the error
	// PathEscape would leave an @, which reads as the end of a login.
	escaped := strings.ReplaceAll(url.QueryEscape(host), "+", "%20")
	for _, u := range list {
		u.Path = "/" + host
		u.RawPath = "/" + escaped
	}
	return address.Join(list)
}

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
