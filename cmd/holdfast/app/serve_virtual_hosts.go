package app

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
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
