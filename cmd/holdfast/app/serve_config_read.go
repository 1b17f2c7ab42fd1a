package app

import (
	"cmp"
	"errors"
	"os"
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// This file reads serve's YAML file. Each read function reports a mistake through its [settings.Value] and goes on, so
// that the user sees all mistakes at once, each with its line.

// brokerNamePattern matches a plain name, and also ENTRY.HOST as [brokerNameForHost] makes it. So a virtual host that a
// pattern has found can later get an entry of its own, and keep its name.
var brokerNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,62}(\.[a-z0-9_-]{1,63}|\.[a-z0-9_-]{1,48}\.[0-9a-f]{8})?$`)

// Read fills c from a file, as far as it can, and returns all mistakes.
func (c *ServeConfig) Read(file *settings.File, content []byte) error {
	accessRules := teamsAndConsole{config: c}
	c.Policy = &failures.Policy{}
	mistakes := file.Read(content, settings.Fields{
		"store":   c.readStore,
		"headers": c.readHeaders,
		"brokers": func(v settings.Value) {
			v.Each(func(name string, key, v settings.Value) {
				if !brokerNamePattern.MatchString(name) {
					key.Fail("must have names of up to 63 lower-case letters, digits, - and _, with a letter first")
				}
				b := c.Broker(Named{Name: name, Where: key.Where()})
				b.read(v)
			})
		},
		"sensitive_keys": func(v settings.Value) { c.Policy.SensitiveKeys = ReadSensitiveKeys(v) },
		"retention":      func(v settings.Value) { readRetention(v, &c.Policy.KeepClosed, &c.Policy.KeepWaiting) },
		"hide":           func(v settings.Value) { readHiding(v, &c.Policy.Hide) },
		"console":        accessRules.readConsole,
		"teams":          accessRules.readTeams,
		"webhook":        func(v settings.Value) { c.Webhook = readWebhook(v) },
		"approval":       func(v settings.Value) { c.Policy.Approval = v.Bool() },
		"lease":          func(v settings.Value) { c.Lease = v.Duration(time.Second, 10*time.Minute) },
		"receipt_queue": func(v settings.Value) {
			c.ReceiptQueue = v.Text()
			if err := broker.CheckReceiptQueue(c.ReceiptQueue); err != nil { // package broker calls a receipt queue a box
				v.Fail("%v", err)
			}
		},
	})
	return errors.Join(mistakes, accessRules.combineAndCheck())
}

// StoreIn returns the store that serve's file names, for other commands. It ignores mistakes in the rest of the file,
// such as secrets that only serve has. It fails if it cannot tell which store is meant.
func StoreIn(file *settings.File) (StoreConfig, error) {
	if file.Name == "" {
		return StoreConfig{}, nil
	}
	content, err := settings.Load(file.Name)
	if err != nil {
		return StoreConfig{}, err
	}
	var c ServeConfig
	if err := c.Read(file, content); errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) { // serve reports the other mistakes
		return StoreConfig{}, err
	}
	if c.Store.URL == invalidURL { // the file has store.url, but its value could not be read
		c.Store.URL = ""
		return c.Store, errors.New("store.url is empty, or names a variable or a file that this command does not have")
	}
	return c.Store, nil
}

// ConfigIn returns as much of serve's file as another command can read. It ignores mistakes, which serve reports.
func ConfigIn(file *settings.File) *ServeConfig {
	c := &ServeConfig{}
	if info, err := os.Stat(file.Name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return c
	}
	if content, err := settings.Load(file.Name); err == nil {
		_ = c.Read(file, content)
	}
	return c
}

func (c *ServeConfig) readStore(v settings.Value) {
	c.Store.read(v)
	if err := c.Store.CheckForFailureStore(); err != nil {
		v.Fail("cannot be used: %v", err)
	}
}

func (c *StoreConfig) read(v settings.Value) {
	v.Fields(settings.Fields{
		"url":    func(v settings.Value) { c.URL = cmp.Or(v.Secret(), invalidURL) },
		"schema": func(v settings.Value) { c.Schema = v.Text() },
		"prefix": func(v settings.Value) { c.Prefix = v.Text() },
	})
	// An empty URL gets a default later, and v.Secret has reported the mistake behind invalidURL.
	if _, err := c.backend(); err != nil && c.URL != "" && c.URL != invalidURL {
		v.Fail("cannot be used: %v", err)
	}
}

func (b *ServedBroker) read(v settings.Value) {
	v.Fields(settings.Fields{
		"url":             func(v settings.Value) { b.Config.URL = cmp.Or(v.Secret(), invalidURL) },
		"management":      func(v settings.Value) { b.Management = v.Secret() },
		"namespace":       func(v settings.Value) { b.Config.Namespace = v.Text() },
		"shared_parked":   func(v settings.Value) { b.Config.SharedParked = v.Bool() },
		"queues":          func(v settings.Value) { b.Queues = readQueues(v) },
		"dead_letters":    func(v settings.Value) { b.DeadLetters = readQueues(v) },
		"ignore":          b.readIgnored,
		"max_wait":        b.readMaxWaits,
		"schema_registry": b.readRegistry,
		"virtual_hosts":   b.readVirtualHosts,
		"inboxes": func(v settings.Value) {
			for _, entry := range v.List() {
				b.Inboxes = append(b.Inboxes, readInbox(entry))
			}
		},
		"unchecked_dead_letters": func(v settings.Value) { b.Unchecked = readQueues(v) },
	})
	b.DeadLetters = append(b.DeadLetters, b.Unchecked...) // they are dead-letter queues too, so one entry is enough
}

func readQueues(v settings.Value) (queues []Named) {
	for _, entry := range v.List() {
		if name := entry.Text(); name != "" {
			queues = append(queues, Named{name, entry.Where()})
		}
	}
	return queues
}

func readInbox(v settings.Value) (in ServedInbox) {
	v.Fields(settings.Fields{
		"queue":    func(v settings.Value) { in.Queue = Named{v.Text(), v.Where()} },
		"consumer": func(v settings.Value) { in.Consumer = v.Text() },
		"store":    in.Store.read,
	})
	if in.Queue.Name == "" || in.Consumer == "" {
		v.Fail("needs a queue and a consumer")
	}
	return in
}

// readHeaders reads the setting "headers", which names the headers in which the user's own code records a failure.
func (c *ServeConfig) readHeaders(v settings.Value) {
	appendTo := func(names *[]string, check func(string) error) func(settings.Value) {
		return func(v settings.Value) {
			for _, entry := range v.List() {
				name := entry.Text()
				if err := check(name); err != nil {
					entry.Fail("cannot be used: %v", err)
					continue
				}
				*names = append(*names, name)
			}
		}
	}
	h := &c.Headers
	v.Fields(settings.Fields{
		"error": appendTo(&h.Error, dlqformat.CheckName), "origin": appendTo(&h.Origin, dlqformat.CheckName),
		"counter": appendTo(&h.Counter, dlqformat.CheckName), "remove": appendTo(&h.Remove, dlqformat.CheckName),
		"payload": appendTo(&h.Payload, dlqformat.CheckPayload),
	})
}

// nonEmptyList refuses an empty list: a template that has left it empty must not switch a protection off.
func nonEmptyList(v settings.Value) []settings.Value {
	list := v.List()
	if len(list) == 0 {
		v.Fail("must have an entry, or be left out")
	}
	return list
}

func readNonEmptyTexts(v settings.Value) (texts []string) {
	for _, entry := range nonEmptyList(v) {
		texts = append(texts, entry.Text())
	}
	return texts
}
