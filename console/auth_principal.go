package console

import (
	"slices"
	"strings"
)

// principal is the authenticated sender of a request.
type principal struct {
	Name        string       `json:"name"`
	Via         string       `json:"via"`              // how they have signed in, such as viaOIDC
	Groups      []string     `json:"groups,omitempty"` // as the OpenID provider or the proxy names them
	Permissions []Permission `json:"permissions"`

	Session bool `json:"-"` // they have sent a session's cookie, so they can sign out

	domain string         // of the verified email address
	token  *personalToken // nil unless they have sent a personal token
}

// The ways to sign in.
const (
	viaMachine = "this machine"
	viaToken   = "a token"
	viaOIDC    = "OpenID Connect"
	viaProxy   = "a proxy"
)

// principalByGrants gives a user, whom a provider or a proxy has named, the permissions of all grants that match.
func (a *Access) principalByGrants(name, domain, via string, groups []string) *principal {
	p := &principal{Name: name, Via: via, Groups: groups, Permissions: []Permission{}, domain: domain}
	includesUser := func(pattern string) bool {
		if wanted, ok := strings.CutPrefix(pattern, "*@"); ok {
			return domain != "" && lowerASCII(wanted) == domain
		}
		return pattern == "*" || lowerASCII(pattern) == lowerASCII(name)
	}
	for _, g := range a.Grants {
		if slices.ContainsFunc(g.Users, includesUser) ||
			slices.ContainsFunc(g.Groups, func(group string) bool { return slices.Contains(groups, group) }) {
			p.Permissions = append(p.Permissions, g.Permission)
		}
	}
	return p
}

// lowerASCII lowers only A to Z, to compare names without regard to case. strings.ToLower would let a user pass for
// another, because it also turns the Kelvin sign into k.
func lowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, s)
}

// queues returns the patterns of the queues for which the user has at least this role, or just "*" for all queues. It
// leaves out permissions for a team: see [principal.teams].
func (p *principal) queues(role Role) (patterns []string) {
	for _, permission := range p.Permissions {
		if permission.Role >= role && permission.Team == "" {
			patterns = append(patterns, permission.Queues...)
			if len(permission.Queues) == 0 {
				return []string{"*"}
			}
		}
	}
	return patterns
}

// isReporter reports whether the sender has a consumer's token, whose one permission is the role [Reporter].
func (p *principal) isReporter() bool {
	return len(p.Permissions) == 1 && p.Permissions[0].Role == Reporter
}

// Role returns the highest role that the user has for any queue.
func (p *principal) Role() (highest Role) {
	for _, permission := range p.Permissions {
		highest = max(highest, permission.Role)
	}
	return highest
}
