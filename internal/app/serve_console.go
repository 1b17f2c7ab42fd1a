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

// Console returns the handler of the web console. Call [StoreService.Server] or [StoreService.Mirror] first, to open
// the brokers. monitor polls the primary broker. localUser is the name in the audit log if nobody has to sign in.
func (svc *StoreService) Console(ctx context.Context, monitor *BrokerMonitor, localUser string, logger *slog.Logger) (http.Handler, error) {
	db, err := svc.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	c, primary := svc.Config.Console, svc.Config.Watched()
	c.Store = failures.New(db)
	c.Outbox, err = svc.openOutbox(ctx)
	if err != nil {
		return nil, err
	}
	c.Brokers = svc.consoleBrokers
	c.Logger = logger
	c.Access.Local = localUser
	if c.Mirror != nil { // `holdfast console`: its database is a temporary copy, which has no outbox
		c.Outbox = nil
	}
	if svc.mirror != nil { // a serve that only watches: its pages show a temporary copy of the dead letters
		c.Mirror = svc.mirror.Mirror
		c.Store = svc.mirror.store
	}
	c.Look = func() console.Look { return monitor.consoleLook(primary) }
	if svc.polledSources != nil {
		c.Brokers = slices.Clone(c.Brokers)
		c.Brokers[0].Look = func() console.Look {
			look := monitor.consoleLook(primary)
			look.Sources = svc.polledSources()
			return look
		}
	}
	return console.Handler(c)
}

// consoleLook returns the monitor's last poll of b, in the form that the console shows.
func (m *BrokerMonitor) consoleLook(b *ServedBroker) console.Look {
	last := m.lastResult()
	return console.Look{Broker: b.Name, VHost: VHostOf(b.Config.URL), Facts: last.facts, Report: last.report, Err: last.err}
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

// readHiding reads the setting hide, which takes whole names. It refuses what looks like a pattern or a list, because
// that would match nothing, and the values would be shown without any warning.
func readHiding(v settings.Value, h *failures.Hiding) {
	const forbidden = "*?[]/,;“”‘’„" // to YAML, curly quotes are part of the name
	if v.Empty() {
		v.Fail("is empty: name headers or fields, or leave it out")
	}
	v.Fields(settings.Fields{
		"headers": func(v settings.Value) {
			h.Headers = readTexts(v)
			if strings.ContainsAny(strings.Join(h.Headers, ""), forbidden+" ") {
				v.Fail("must have one whole name in each entry")
			}
		},
		"fields": func(v settings.Value) {
			h.Fields = readTexts(v)
			for _, path := range h.Fields {
				if names := redact.Names(path); path != "" && (len(names) == 0 || strings.ContainsAny(strings.Join(names, ""), forbidden)) {
					v.Fail("must have whole names joined by dots, such as customer.email")
				}
			}
		},
	})
}

// readConsole reads the setting console into c. It records in tokenFiles from which file each token's secret came.
func readConsole(v settings.Value, c *console.Config, tokenFiles map[string]string) {
	access := &c.Access
	v.Fields(settings.Fields{
		"name":       func(v settings.Value) { c.Name = v.Text() },
		"public_url": func(v settings.Value) { access.PublicURL = v.Text() },
		"ask":        func(v settings.Value) { access.Ask = v.Text() },
		"oidc":       func(v settings.Value) { access.OIDC = readOIDC(v) },
		"proxy":      func(v settings.Value) { access.Proxy = readProxy(v) },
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
				access.Tokens = append(access.Tokens, t)
			}
		},
		"grants": func(v settings.Value) {
			for _, entry := range v.List() {
				var g console.Grant
				readPermission(entry, &g.Permission, settings.Fields{
					"users":  func(v settings.Value) { g.Users = readTexts(v) },
					"groups": func(v settings.Value) { g.Groups = readTexts(v) },
				})
				access.Grants = append(access.Grants, g)
			}
		},
	})
}

// readPermission reads an entry that has a role and its scope, and also the fields in others.
func readPermission(v settings.Value, p *console.Permission, others settings.Fields) {
	others["role"] = func(v settings.Value) { p.Role, _ = console.ParseRole(v.Text()) } // Access.Check reports an unknown role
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
