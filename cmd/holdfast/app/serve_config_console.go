package app

import (
	"net/netip"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// readConsole reads the setting "console" into c. It records in tokenFiles from which file each token's secret came.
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
					"users":  func(v settings.Value) { g.Users = readNonEmptyTexts(v) },
					"groups": func(v settings.Value) { g.Groups = readNonEmptyTexts(v) },
				})
				access.Grants = append(access.Grants, g)
			}
		},
	})
}

// readPermission reads an entry that has a role and its scope. fields has the readers of the entry's other keys, and
// readPermission adds its own to that map.
func readPermission(v settings.Value, p *console.Permission, fields settings.Fields) {
	fields["role"] = func(v settings.Value) { p.Role, _ = console.ParseRole(v.Text()) } // Access.Check reports an unknown role
	fields["queues"] = func(v settings.Value) { p.Queues = readNonEmptyTexts(v) }
	fields["team"] = func(v settings.Value) { p.Team = v.Text() }
	v.Fields(fields)
}

func readOIDC(v settings.Value) *console.OIDC {
	var o console.OIDC
	v.Fields(settings.Fields{
		"issuer":        func(v settings.Value) { o.Issuer = v.Text() },
		"client_id":     func(v settings.Value) { o.ClientID = v.Text() },
		"client_secret": func(v settings.Value) { o.ClientSecret = v.Secret() },
		"scopes":        func(v settings.Value) { o.Scopes = readNonEmptyTexts(v) },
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
				if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
					from, err = addr.Prefix(addr.BitLen()) // a network of one address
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
