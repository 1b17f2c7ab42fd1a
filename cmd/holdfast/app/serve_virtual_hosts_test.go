package app

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

func configWithBrokers(brokers string) (*ServeConfig, error) {
	c := &ServeConfig{}
	err := c.Read(&settings.File{Name: "serve.yaml"}, []byte("store: {url: 'sqlite:store.db'}\nbrokers:\n"+brokers))
	return c, errors.Join(err, c.Complete())
}

func TestFoundBrokersHaveStableNamesAndReachTheirHosts(t *testing.T) {
	for host, want := range map[string]string{
		"shop":                  "all.shop",
		"/":                     "all.-.8a5edab2",
		"Shop":                  "all.shop.d00aae6b",
		"/a, b@c;amqp://d?#%+":  "all.-a-b-c-amqp-d-.499bb051",
		strings.Repeat("x", 64): "all." + strings.Repeat("x", 48) + ".7ce10097",
	} {
		if name := brokerNameForHost("all", host); name != want || !brokerNamePattern.MatchString(name) {
			t.Errorf("%q is called %q, want %q, which a file must accept", host, name, want)
		}
		if got := VHostOf(withVHost("amqp://u:p@one,two/home?heartbeat=5", host)); got != host {
			t.Errorf("the URL for %q leads to %q", host, got)
		}
	}
}

func TestEachVirtualHostGetsOneBroker(t *testing.T) {
	c, err := configWithBrokers(`
  unlisted: {url: "amqp://u:p@one/a", virtual_hosts: "eu-*"}
  all: {url: "amqp://u:p@one/b", virtual_hosts: "*"}
  own: {url: "amqp://v:p@one:5672/hr"}
  all.named: {url: "amqp://u:p@alias/named"}
  elsewhere: {url: "amqp://u:p@two/shop"}`)
	if err != nil {
		t.Fatal(err)
	}
	c.Brokers[1].hostList.latest.Store(&listedHosts{names: []string{"a", "b", "eu-1", "hr", "named", "shop"}})
	var names []string
	for _, b := range c.expandedBrokers() {
		names = append(names, b.Name)
	}
	if want := []string{"unlisted", "all", "own", "all.named", "elsewhere", "all.shop"}; !slices.Equal(names, want) {
		t.Errorf("the brokers are %v, want %v", names, want)
	}
}

func TestFoundBrokerFollowsARotatedLogin(t *testing.T) {
	entry := &ServedBroker{Config: Config{URL: "amqp://u:old@rotating/home"}}
	rotation.Track(entry.Config.URL, func() (string, error) { return "amqp://u:new@rotating/home", nil })
	if got := rotation.Latest(entry.brokerFor("shop").Config.URL); got != "amqp://u:new@rotating/shop" {
		t.Errorf("the found broker connects to %s", got)
	}
}

func TestVirtualHostsRefusesMistakes(t *testing.T) {
	for entry, want := range map[string]string{
		`a: {url: "nats://one", virtual_hosts: "*"}`:                                     "URL of a RabbitMQ",
		`a: {url: "amqp://one", virtual_hosts: "#"}`:                                     "must be a pattern",
		`a.b: {url: "amqp://one", virtual_hosts: "*"}`:                                   "without a dot",
		`a: {url: "amqp://one", virtual_hosts: "*", unchecked_dead_letters: [q]}`:        "one virtual host",
		`a: {url: "amqp://one", virtual_hosts: "*", inboxes: [{queue: q, consumer: c}]}`: "one virtual host",
	} {
		if _, err := configWithBrokers("  " + entry); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", entry, err, want)
		}
	}
}
