package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// Role is a level of access. Each includes those before it.
type Role int

// The roles.
const (
	anyone   Role = iota - 1 // a route with this role needs no sign-in
	signedIn                 // a route with this role needs a sign-in, but no grant

	Reader   // sees errors, replays, discards and the audit log, but no headers and no bodies
	Operator // also sees headers and bodies, reveals hidden values, and replays and discards messages
	Admin    // also exports, erases, replays to other queues or without a trial run, and ends sessions
)

// Reporter is the role for a consumer's token. It can only send the consumer's status reports, and includes no other
// role.
const Reporter Role = -2

// String returns the name of the role.
func (r Role) String() string {
	return cmp.Or(map[Role]string{anyone: "anyone", Reporter: "reporter", Reader: "reader", Operator: "operator", Admin: "admin"}[r], "no role")
}

// MarshalText implements [encoding.TextMarshaler].
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// ParseRole reads the name of a role.
func ParseRole(name string) (Role, error) {
	for _, r := range []Role{Reader, Operator, Admin, Reporter} {
		if r.String() == name {
			return r, nil
		}
	}
	return signedIn, errors.New("a role is reader, operator or admin, or reporter for a consumer")
}

// Access says who may use a console. Once it names a way to sign in, everybody must sign in, even on this machine.
type Access struct {
	Tokens []Token
	OIDC   *OIDC
	Proxy  *Proxy

	// Grants give roles to the users who sign in through OIDC or Proxy. A user has the roles of all grants that match.
	Grants []Grant

	// Teams are the teams that a [Permission] may name. Each owns some queues. Give the store the same teams, in
	// [failures.Policy].
	Teams []failures.Team

	// PublicURL is where browsers find the console, with its prefix. OIDC needs it, and so does a proxy that changes
	// the Host header. If it begins with https, browsers send the session's cookie only over TLS. The console does
	// not strip the prefix from requests, so a proxy or [net/http.StripPrefix] must.
	PublicURL string

	// Ask is whom people should ask for a role, as in "#ops on Slack".
	Ask string

	// Local is the name in the audit log for the user who runs the console, if nobody has to sign in. The default is
	// "local".
	Local string

	// AllLocalUsers makes every user of this machine an admin, if nobody has to sign in.
	AllLocalUsers bool
}

// Permission is a role for some source queues, which are the queues that services consume. It covers either those that
// Team owns, or those on any broker whose names match Queues, where * and ? are wildcards. With neither, it covers all
// queues. A queue matches by the name that its service uses, also where the broker gives it another.
type Permission struct {
	Role   Role     `json:"role"`
	Queues []string `json:"queues,omitempty"`
	Team   string   `json:"team,omitempty"`
}

// Token is a secret that a program sends as "Authorization: Bearer SECRET", or that a person pastes to sign in.
type Token struct {
	Name   string // for the audit log
	Secret string // at least 24 characters
	Permission

	// CountsAsPerson lets the token ask for approvals and give them, although people sign in through OIDC or a proxy.
	// Whoever has such a token and a sign-in can approve their own plans. Without OIDC and a proxy, every token counts.
	CountsAsPerson bool
}

// Grant gives a permission to some people. The user * is everybody who can sign in, and *@example.com is everybody with
// a verified email address in that domain. The case of a user does not matter.
type Grant struct {
	Users, Groups []string
	Permission
}

// OIDC lets people sign in with OpenID Connect. Register PublicURL followed by /signed-in as the redirect URL.
type OIDC struct {
	Issuer, ClientID, ClientSecret string

	// Scopes are requested in addition to openid. The default is email and profile.
	Scopes []string

	// UserClaim and GroupsClaim name the claims of the ID token or of userinfo; by default email and groups.
	// Dots lead to a nested claim, as in realm_access.roles.
	UserClaim, GroupsClaim string
}

// Proxy trusts the headers that an authenticating reverse proxy has set. The proxy must remove them from the requests
// that it gets.
type Proxy struct {
	From         []netip.Prefix // the addresses of the proxy
	UserHeader   string
	GroupsHeader string // separated by commas; optional
}

const minTokenLength = 24

// Guarded reports whether people have to sign in.
func (a *Access) Guarded() bool { return len(a.Tokens) > 0 || a.OIDC != nil || a.Proxy != nil }

// Check returns all mistakes in the configuration, joined into one error. It quotes no secret.
func (a *Access) Check() error {
	var errs configErrors
	names, secrets := map[string]bool{}, map[string]bool{}
	for i, t := range a.Tokens {
		errs.require(validName(t.Name) && !names[strings.ToLower(t.Name)], "token %d needs a name of its own, of up to 128 bytes", i+1)
		errs.require(len(t.Secret) >= minTokenLength && !secrets[t.Secret],
			"token %d needs a secret of its own with at least %d characters: make one with openssl rand -hex 24", i+1, minTokenLength)
		errs.require(t.hasUserRole() || t.Role == Reporter, "token %d needs a role: reader, operator or admin, or reporter for a consumer", i+1)
		names[strings.ToLower(t.Name)] = true
		secrets[t.Secret] = true
	}
	for i, g := range a.Grants {
		errs.require(g.hasUserRole() && len(g.Users)+len(g.Groups) > 0, "grant %d needs a role, and users or groups", i+1)
	}
	a.indexTeams(&errs) // only for its errors
	hasOIDCOrProxy := a.OIDC != nil || a.Proxy != nil
	errs.require(hasOIDCOrProxy || len(a.Grants) == 0, "grants are for people who sign in with OpenID Connect or through a proxy: configure one of them")
	errs.require(!hasOIDCOrProxy || len(a.Grants) > 0, "nobody who signs in would have a role: add a grant")
	errs.require(a.PublicURL == "" || a.origin() != "", "the public URL must look like https://ops.example.com/holdfast")
	errs.require(a.PublicURL == "" || a.Guarded(), "a console with a public URL needs tokens, OpenID Connect or a proxy")
	errs.require(a.Local == "" || validName(a.Local), "the local name must have up to 128 bytes")
	if a.OIDC != nil {
		a.OIDC.check(&errs, a.PublicURL)
	}
	if a.Proxy != nil {
		a.Proxy.check(&errs)
	}
	return errs.all
}

// Warnings names the grants that show the failures of all teams to everybody who can sign in. They are allowed, since
// teams may only be there for their own notes and notifications.
func (a *Access) Warnings() (all []string) {
	for i, g := range a.Grants {
		isForEverybody := slices.ContainsFunc(g.Users, func(user string) bool { return user == "*" || strings.HasPrefix(user, "*@") })
		coversAllQueues := g.Team == "" && (len(g.Queues) == 0 || slices.Contains(g.Queues, "*"))
		if len(a.Teams) > 0 && isForEverybody && coversAllQueues {
			all = append(all, fmt.Sprintf("grant %d shows the failures of every team to %s: to keep the teams apart, remove it", i+1, strings.Join(g.Users, ", ")))
		}
	}
	return all
}

// configErrors collects the mistakes of a configuration.
type configErrors struct{ all error }

func (errs *configErrors) require(ok bool, format string, args ...any) {
	if !ok {
		errs.all = errors.Join(errs.all, fmt.Errorf(format, args...))
	}
}

func (o *OIDC) check(errs *configErrors, publicURL string) {
	u, err := address.Parse(o.Issuer)
	isHTTPS := err == nil && u.Scheme == "https"
	isLocalHTTP := err == nil && u.Scheme == "http" && address.Loopback(u.Hostname())
	errs.require(isHTTPS || isLocalHTTP, "the OpenID issuer must be an https URL")
	errs.require(o.ClientID != "", "OpenID Connect needs a client id")
	errs.require(publicURL != "", "OpenID Connect needs the console's public URL, so that the provider can send people back")
}

func (p *Proxy) check(errs *configErrors) {
	errs.require(len(p.From) > 0 && p.UserHeader != "", "a proxy needs its addresses, and the header in which it names the user")
	errs.require(!slices.ContainsFunc(p.From, func(from netip.Prefix) bool { return from.Bits() <= 0 }),
		"with a proxy at every address, anybody could claim any name: give the proxy's own addresses")
}

func (p Permission) hasUserRole() bool { return Reader <= p.Role && p.Role <= Admin }

// validName reports whether a name of a user or a token is fit for the audit log. "holdfast" is reserved, because the
// store logs its own actions under that name.
func validName(name string) bool {
	if name == "" || len(name) > 128 || strings.EqualFold(name, "holdfast") {
		return false
	}
	hasInvisible := name != escapeInvisible(name) || strings.ContainsAny(name, "\r\n\t")
	return !hasInvisible && name == strings.TrimSpace(name)
}

// origin returns the scheme and the host of the public URL. It returns "" if that URL is missing or invalid.
func (a *Access) origin() string {
	u, err := url.Parse(a.PublicURL)
	if err != nil || !isWebURL(u) || u.RawQuery != "" || u.Fragment != "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// isWebURL reports whether u is an absolute HTTP or HTTPS URL without a login.
func isWebURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Host != "" && u.User == nil
}
