package app

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// Console returns the console of the store. Call [StoreService.Server] first: it opens the brokers.
func (k *StoreService) Console(ctx context.Context, l *BrokerMonitor, local string, logger *slog.Logger) (http.Handler, error) {
	db, err := k.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	c, watched := k.Config.Console, k.Config.Watched()
	c.Store = failures.New(db)
	c.Outbox, err = k.openOutbox(ctx)
	if err != nil {
		return nil, err
	}
	c.Brokers = k.consoleBrokers
	c.Logger = logger
	c.Access.Local = local
	if c.Mirror != nil {
		c.Outbox = nil
	}
	if k.mirror != nil {
		c.Mirror = k.mirror.Mirror
		c.Store = k.mirror.store
	}
	c.Look = func() console.Look { return l.look(watched) }
	if k.polledSources != nil {
		c.Brokers = slices.Clone(c.Brokers)
		c.Brokers[0].Look = func() console.Look {
			look := l.look(watched)
			look.Sources = k.polledSources()
			return look
		}
	}
	return console.Handler(c)
}

func (m *BrokerMonitor) look(b *ServedBroker) console.Look {
	s := m.lastResult()
	return console.Look{Broker: b.Name, VHost: VHostOf(b.Config.URL), Facts: s.facts, Report: s.report, Err: s.err}
}

// nonEmptyList refuses an empty list: a template that has left it empty must not switch a protection off.
func nonEmptyList(v settings.Value) []settings.Value {
	list := v.List()
	if len(list) == 0 {
		v.Fail("must have an entry, or be left out")
	}
	return list
}

func readTexts(v settings.Value) (texts []string) {
	for _, entry := range nonEmptyList(v) {
		texts = append(texts, entry.Text())
	}
	return texts
}

// readHiding refuses patterns. A rule that silently matches nothing would show what it should hide.
func readHiding(v settings.Value, h *failures.Hiding) {
	const patterns = "*?[]/,;“”‘’„" // YAML takes curly quotes for a part of the name
	if v.Empty() {
		v.Fail("is empty: name headers or fields, or leave it out")
	}
	v.Fields(settings.Fields{
		"headers": func(v settings.Value) {
			h.Headers = readTexts(v)
			if strings.ContainsAny(strings.Join(h.Headers, ""), patterns+" ") {
				v.Fail("must have one whole name in each entry")
			}
		},
		"fields": func(v settings.Value) {
			h.Fields = readTexts(v)
			for _, path := range h.Fields {
				if names := redact.Names(path); path != "" && (len(names) == 0 || strings.ContainsAny(strings.Join(names, ""), patterns)) {
					v.Fail("must have whole names joined by dots, such as customer.email")
				}
			}
		},
	})
}

func readConsole(v settings.Value, c *console.Config, tokenFiles map[string]string) {
	a := &c.Access
	v.Fields(settings.Fields{
		"name":       func(v settings.Value) { c.Name = v.Text() },
		"public_url": func(v settings.Value) { a.PublicURL = v.Text() },
		"ask":        func(v settings.Value) { a.Ask = v.Text() },
		"oidc":       func(v settings.Value) { a.OIDC = readOIDC(v) },
		"proxy":      func(v settings.Value) { a.Proxy = readProxy(v) },
		"trace_url": func(v settings.Value) {
			c.TraceURL = console.TraceURL(v.Text())
			if err := c.TraceURL.Check(); err != nil {
				v.Fail("%v", err)
			}
		},
		"tokens": func(v settings.Value) {
			for _, entry := range nonEmptyList(v) {
				var t console.Token
				readPermission(entry, &t.Permission, settings.Fields{
					"name": func(v settings.Value) { t.Name = v.Text() },
					"secret": func(v settings.Value) {
						t.Secret = v.Secret()
						tokenFiles[t.Secret] = v.SecretPath()
					},
				})
				a.Tokens = append(a.Tokens, t)
			}
		},
		"grants": func(v settings.Value) {
			for _, entry := range v.List() {
				var g console.Grant
				readPermission(entry, &g.Permission, settings.Fields{
					"users":  func(v settings.Value) { g.Users = readTexts(v) },
					"groups": func(v settings.Value) { g.Groups = readTexts(v) },
				})
				a.Grants = append(a.Grants, g)
			}
		},
	})
}

func readPermission(v settings.Value, p *console.Permission, others settings.Fields) {
	others["role"] = func(v settings.Value) { p.Role, _ = console.ParseRole(v.Text()) } // the check of the access reports it
	others["queues"] = func(v settings.Value) { p.Queues = readTexts(v) }
	others["team"] = func(v settings.Value) { p.Team = v.Text() }
	v.Fields(others)
}

func readOIDC(v settings.Value) *console.OIDC {
	var o console.OIDC
	v.Fields(settings.Fields{
		"issuer":        func(v settings.Value) { o.Issuer = v.Text() },
		"client_id":     func(v settings.Value) { o.ClientID = v.Text() },
		"client_secret": func(v settings.Value) { o.ClientSecret = v.Secret() },
		"scopes":        func(v settings.Value) { o.Scopes = readTexts(v) },
		"user_claim":    func(v settings.Value) { o.UserClaim = v.Text() },
		"groups_claim":  func(v settings.Value) { o.GroupsClaim = v.Text() },
	})
	return &o
}

func readProxy(v settings.Value) *console.Proxy {
	var p console.Proxy
	v.Fields(settings.Fields{
		"user_header":   func(v settings.Value) { p.UserHeader = v.Text() },
		"groups_header": func(v settings.Value) { p.GroupsHeader = v.Text() },
		"from": func(v settings.Value) {
			for _, entry := range v.List() {
				text := entry.Text()
				from, err := netip.ParsePrefix(text)
				if one, notOne := netip.ParseAddr(text); notOne == nil {
					from, err = one.Prefix(one.BitLen())
				}
				if err != nil {
					entry.Fail("must be an address such as 10.0.0.7, or a network such as 10.0.0.0/24")
					continue
				}
				p.From = append(p.From, from)
			}
		},
	})
	return &p
}
