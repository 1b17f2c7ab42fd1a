package rabbitmq

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestURL(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]endpoint{
		"amqp://svc:secret@rabbit":                      {host: "rabbit", port: "5672", user: "svc", vhost: "/"},
		"amqps://svc:secret@rabbit/orders":              {secure: true, host: "rabbit", port: "5671", user: "svc", vhost: "orders"},
		"amqp://svc:s%2Fecret@rabbit:1234/%2Fteam":      {host: "rabbit", port: "1234", user: "svc", vhost: "/team"},
		"amqp://rabbit/":                                {host: "rabbit", port: "5672", user: "guest", vhost: "/"},
		"amqp://svc:secret@[::1]:1/v":                   {host: "::1", port: "1", user: "svc", vhost: "v"},
		"amqps://svc:secret@rabbit?cacertfile=/ca.pem":  {secure: true, host: "rabbit", port: "5671", user: "svc", vhost: "/"},
		"amqp://svc%40home:secret@rabbit.example/a%20b": {host: "rabbit.example", port: "5672", user: "svc@home", vhost: "a b"},
	} {
		got, err := parseURL(raw)
		got.password, got.url, got.failover = "", nil, nil
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v (%v), want %#v", raw, got, err, want)
		}
	}
}

// No text of ours shows the password, whatever is wrong with the URL.
func TestURLErrorsHideThePassword(t *testing.T) {
	t.Parallel()
	for _, raw := range []string{
		"", "amqp://", "http://svc:hunter2@rabbit", "amqp://svc:hunter2@", "amqp://svc:hunt/er2@rabbit", "amqp://svc:hunter2#@rabbit",
		"amqp://svc:hunter2@rabbit:port", "amqp://svc:hunter2%@rabbit", "amqp://svc:hunter2@rabbit?heartbeat=hunter2", "amqp:svc:hunter2@rabbit",
		"amqp://svc:hunter2@rab bit", "amqp://svc:hunter2@rabbit?%",
		"amqp://svc:/hunter2@rabbit/prod", "amqp://svc:?hunter2@rabbit/prod", "amqp://svc:#hunter2@rabbit/prod", "amqp://svc:12/hunter2@rabbit/prod",
	} {
		_, err := Open(t.Context(), Config{URL: raw})
		if !errors.Is(err, broker.ErrConfig) {
			t.Errorf("%s: %v", raw, err)
			continue
		}
		if strings.Contains(err.Error(), "hunt") {
			t.Errorf("the error shows the password: %v", err)
		}
	}
	b, err := Open(t.Context(), Config{URL: "amqp://svc:hunter2@127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	_, err = b.Open(t.Context(), broker.Subscription{Queue: "q"})
	if !errors.Is(err, broker.ErrUnreachable) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
	conf := Config{URL: "amqp://svc:hunter2@rabbit"}
	for _, printed := range []string{fmt.Sprintf("%v %+v %#v", conf, conf, &conf), fmt.Sprint(b), fmt.Sprintf("%v", saslLogin{"PLAIN", "svc", "hunter2", nil}), b.endpoint.String()} {
		if strings.Contains(printed, "hunter2") {
			t.Errorf("printed: %s", printed)
		}
	}
}

func TestConfigIsCheckedWhole(t *testing.T) {
	t.Parallel()
	_, err := Open(t.Context(), Config{
		Namespace: "amq.x", Rungs: 9, Heartbeat: time.Millisecond, DialTimeout: -1, CallTimeout: time.Hour, ConfirmTimeout: -1,
		Name: strings.Repeat("n", 300),
	})
	if !errors.Is(err, broker.ErrConfig) || !broker.Permanent(err) {
		t.Fatalf("got %v", err)
	}
	for _, field := range []string{"URL", "Namespace", "Rungs", "Heartbeat", "DialTimeout", "CallTimeout", "ConfirmTimeout", "Name"} {
		if !strings.Contains(err.Error(), "Config."+field+" must") {
			t.Errorf("nothing is said of %s:\n%v", field, err)
		}
	}
}

func TestSubscriptionIsChecked(t *testing.T) {
	t.Parallel()
	b, err := Open(t.Context(), Config{URL: "amqp://127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for _, sub := range []broker.Subscription{
		{},
		{Queue: strings.Repeat("q", 250)},
		{Queue: "q", Rungs: []time.Duration{time.Microsecond}},
		{Queue: "q", Rungs: []time.Duration{1500 * time.Microsecond}},
		{Queue: "q", Rungs: []time.Duration{60 * 24 * time.Hour}},
	} {
		if _, err := b.Open(t.Context(), sub); !errors.Is(err, broker.ErrConfig) {
			t.Errorf("%.50v: %v", sub, err)
		}
	}
}
