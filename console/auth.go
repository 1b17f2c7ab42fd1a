package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// This file finds out who has sent a request ([authenticator]), and which role they have for which queues
// ([principal]).

// authenticator finds out who has sent a request.
type authenticator struct {
	Access
	local    localUsers    // who is admitted if there is no login
	ownerKey *ownerkey.Key // admits the owner if there is no login, and the system cannot name users
	logger   *slog.Logger
	memos    failures.Memos                // the store's expiring records, which hold the sessions and the personal tokens
	provider atomic.Pointer[oidc.Provider] // nil until the OpenID provider has answered once

	proxyVisits sync.Map // a user's name to their last proxyVisit
}

var errSignIn = httpErrorf(http.StatusUnauthorized, "sign in first; a program sends the header Authorization: Bearer TOKEN")

// authenticate tries the proxy's headers, a bearer token and the session cookies, in that order.
func (a *authenticator) authenticate(r *http.Request) (*principal, error) {
	if !a.Guarded() { // the console has no login
		return a.authenticateLocal(r)
	}
	proxyUser, err := a.Proxy.authenticate(r, &a.Access)
	if err != nil {
		return nil, err
	}
	if proxyUser != nil {
		a.narrowTokensOfProxyUser(r.Context(), proxyUser)
		return proxyUser, nil
	}
	if scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "bearer") {
		return a.authenticateBearer(r.Context(), strings.TrimSpace(secret))
	}
	for _, cookie := range sessionCookies(r) {
		if p, err := a.authenticateSession(r.Context(), cookie.Value); !errors.Is(err, errSignIn) {
			return p, err
		}
	}
	return nil, errSignIn
}

// remoteAddr returns the client's address in the form that network prefixes match: IPv4 as such, and IPv6 without a
// zone.
func remoteAddr(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // an error gives the zero address, which is in no network
	return from.Addr().Unmap().WithZone("")
}

// authenticate returns nil if the request is not from the proxy, or names nobody.
func (p *Proxy) authenticate(r *http.Request, a *Access) (*principal, error) {
	if p == nil || !slices.ContainsFunc(p.From, func(from netip.Prefix) bool { return from.Contains(remoteAddr(r)) }) {
		return nil, nil
	}
	names, groupLists := r.Header.Values(p.UserHeader), r.Header.Values(p.GroupsHeader)
	if len(names) == 0 {
		return nil, nil
	}
	// With two values, the proxy may have appended its header to one that the client has forged.
	if len(names) > 1 || len(groupLists) > 1 || !validName(names[0]) {
		return nil, httpErrorf(http.StatusForbidden, "the proxy must name one user in %s, and replace the headers that it gets", p.UserHeader)
	}
	var groups []string
	for group := range strings.SplitSeq(strings.Join(groupLists, ""), ",") {
		group = strings.TrimSpace(group)
		if group != "" {
			groups = append(groups, group)
		}
	}
	return a.principalByGrants(names[0], domainOf(names[0]), viaProxy, groups), nil
}

// digest hashes a secret for comparison and storage. The time of a comparison then reveals nothing about the secret.
func digest(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// authenticateConfiguredToken finds the token of the configuration whose secret has this [digest].
func (a *authenticator) authenticateConfiguredToken(secretDigest string) (*principal, error) {
	for _, t := range a.Tokens {
		if digest(t.Secret) == secretDigest {
			peopleSignIn := a.OIDC != nil || a.Proxy != nil
			return &principal{Name: t.Name, Via: viaToken, Permissions: []Permission{t.Permission}, noPerson: peopleSignIn && !t.CountsAsPerson}, nil
		}
	}
	return nil, errSignIn
}

func randomID() string { return rand.Text() + rand.Text() }

// principal is the authenticated sender of a request.
type principal struct {
	Name        string       `json:"name"`
	Via         string       `json:"via"`              // how they have signed in, such as viaOIDC
	Groups      []string     `json:"groups,omitempty"` // as the OpenID provider or the proxy names them
	Permissions []Permission `json:"permissions"`

	Session bool `json:"-"` // they have sent a session's cookie, so they can sign out

	domain string         // of the verified email address
	token  *personalToken // nil unless they have sent a personal token

	noPerson bool // see [Token].CountsAsPerson; also for a session or a personal token that was made with such a token
}

// IsBarredBy reports whether the policy demands approvals, which this sender may neither ask for nor give.
func (p *principal) IsBarredBy(policy failures.Policy) bool { return p.noPerson && policy.Approval }

// CannotSeekApproval reports whether a plan still needs an approval, which this sender may neither ask for nor give.
func (p *principal) CannotSeekApproval(plan failures.Plan, policy failures.Policy) bool {
	isUnapproved := plan.Approver == "" && plan.Kind != failures.GiveBack
	return p.IsBarredBy(policy) && isUnapproved && !plan.Stage.Active() && !plan.Stage.Final()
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

// IsAdminOfAllQueues reports whether the user may act on the whole store, as an erasure does.
func (p *principal) IsAdminOfAllQueues() bool { return slices.Contains(p.queues(Admin), "*") }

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

const (
	sessionCookie = "holdfast_session"
	sessionKind   = storememo.Session
	sessionTTL    = 12 * time.Hour
)

// session is the stored record of a sign-in. It says who has signed in, and not what they may do, so that a changed
// grant takes effect at once. It is kept in a memo under the digest of the cookie's value.
type session struct {
	Name   string
	Groups []string
	Domain string `json:",omitempty"` // of the verified email address
	Issuer string // the OpenID provider, if the user has signed in through one
	Proof  string // the tokenProof, if they have signed in with a token of the configuration

	// These say that the provider's userinfo endpoint has failed, so Groups or Domain may be empty by mistake.
	unreadGroups, unreadDomain bool

	warnings []string // for the log, at sign-in
}

// tokenProof ties a session to the token with which its owner has signed in, so that the session ends when that token
// leaves the configuration. It is salted with the session's id, which the database does not have, so the database
// cannot be used to guess the token.
func tokenProof(id, secret string) string { return digest(id + secret) }

// sessionCookies returns the request's session cookies. It may have several, since other consoles on this host use the
// same name. Each costs a query, so only the first three count.
func sessionCookies(r *http.Request) []*http.Cookie {
	all := r.CookiesNamed(sessionCookie)
	return all[:min(len(all), 3)]
}

func (a *authenticator) authenticateSession(ctx context.Context, id string) (p *principal, err error) {
	memo, err := a.memos.Get(ctx, sessionKind, digest(id))
	if errors.Is(err, failures.ErrNotFound) || errors.Is(err, failures.ErrNoStore) {
		return nil, errSignIn
	}
	if err != nil {
		return nil, err
	}
	var s session
	if err := json.Unmarshal([]byte(memo.Value), &s); err != nil {
		return nil, err
	}
	p = a.principalOfSession(id, s)
	if p == nil {
		return nil, errSignIn
	}
	p.Session = true
	return p, nil
}

// principalOfSession gives the owner of a session the permissions of the present configuration. It returns nil if the
// configuration no longer has the token or the provider with which they have signed in. id is the salt of s.Proof.
func (a *authenticator) principalOfSession(id string, s session) (p *principal) {
	matchesProof := func(t Token) bool { return tokenProof(id, t.Secret) == s.Proof }
	if i := slices.IndexFunc(a.Tokens, matchesProof); i >= 0 {
		p, _ = a.authenticateConfiguredToken(digest(a.Tokens[i].Secret)) // cannot fail for a token of the configuration
	} else if a.OIDC != nil && s.Issuer == a.OIDC.Issuer {
		p = a.principalByGrants(s.Name, s.Domain, viaOIDC, s.Groups)
	}
	return p
}

// signIn starts a session for a user who has pasted a token of the configuration.
func signIn(rc *requestContext) (actionResult, error) {
	id := randomID()
	secret := strings.TrimSpace(rc.params.text("token"))
	p, err := rc.auth.authenticateConfiguredToken(digest(secret))
	if err != nil {
		rc.Logger.Warn("holdfast: somebody tried a wrong token on the console", "from", rc.r.RemoteAddr)
		return actionResult{}, httpErrorf(http.StatusUnauthorized, "this token is not known")
	}
	if p.isReporter() {
		return actionResult{}, errOnlyReports
	}
	return rc.startSession(id, session{Name: p.Name, Proof: tokenProof(id, secret)}, viaToken, rc.params.text("back"))
}

func signOut(rc *requestContext) (_ actionResult, err error) {
	for _, cookie := range sessionCookies(rc.r) {
		err = errors.Join(err, rc.Store.Memos.Remove(rc.ctx, sessionKind, digest(cookie.Value)))
	}
	rc.setCookie(sessionCookie, "", -time.Second)
	return actionResult{}, err
}

// startSession logs the sign-in, stores the session and sets its cookie. Its result leads to returnPath, the page
// that the user wanted.
func (rc *requestContext) startSession(id string, s session, via, returnPath string) (actionResult, error) {
	record, err := json.Marshal(s)
	if err == nil {
		err = rc.Store.Record(rc.ctx, failures.Event{Action: "signed in", Detail: "with " + via}, failures.Act{By: s.Name})
	}
	if err == nil {
		_, err = rc.Store.Memos.Add(rc.ctx, failures.Memo{Kind: sessionKind, Key: digest(id), Value: string(record), Until: time.Now().Add(sessionTTL)})
	}
	if err == nil {
		rc.setCookie(sessionCookie, id, sessionTTL)
	}
	// The path comes from the client. With "..", also in an escaped form, it could lead out of the console.
	if path, _, _ := strings.Cut(returnPath, "?"); strings.ContainsAny(path, ".%") {
		returnPath = ""
	}
	return actionResult{Location: returnPath}, err
}

// setCookie sets a cookie, or deletes it if lifetime is negative. It sets no Path. So the browser takes the folder of
// the request, which is wherever the console is mounted.
func (rc *requestContext) setCookie(name, value string, lifetime time.Duration) {
	http.SetCookie(rc.w, &http.Cookie{
		Name: name, Value: value, MaxAge: int(lifetime.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: rc.r.TLS != nil || strings.HasPrefix(rc.Access.PublicURL, "https:"),
	})
}

// A user may have a role for only some source queues: for those with certain names, or for those that a team owns. This
// section turns such permissions into a view of the failure store. That view enforces them, so a handler that uses it
// does not find the messages of other queues.

// indexTeams returns the index that finds a queue's team. It adds the mistakes of the teams, and of the permissions
// that name one, to errs.
func (a *Access) indexTeams(errs *configErrors) *teams.Index {
	index := &teams.Index{}
	for _, team := range a.Teams {
		err := index.Add(team.Name, string(team.Owns))
		errs.require(err == nil, "%v", err)
	}
	a.eachPermission(func(holder string, p Permission) {
		known := slices.ContainsFunc(a.Teams, func(team failures.Team) bool { return team.Name == p.Team })
		errs.require(p.Team == "" || known, "%s names a team that does not exist", holder)
		errs.require(p.Team == "" || len(p.Queues) == 0, "%s can have a team or queues, but not both", holder)
	})
	return index
}

// eachPermission calls do for each token and each grant. holder names it in a message, as in "grant 2".
func (a *Access) eachPermission(do func(holder string, p Permission)) {
	for i, t := range a.Tokens {
		do(fmt.Sprint("token ", i+1), t.Permission)
	}
	for i, g := range a.Grants {
		do(fmt.Sprint("grant ", i+1), g.Permission)
	}
}

// warnOfLikelyMistakesInAccess logs the permissions that may cover more than was meant, and the teams that can own
// nothing.
func (c *console) warnOfLikelyMistakesInAccess() {
	c.Access.eachPermission(func(holder string, p Permission) {
		if len(c.Brokers) > 1 && len(p.Queues) > 0 && !slices.Contains(p.Queues, "*") {
			c.Logger.Warn("holdfast: a role for some queues holds for their names on every broker; to limit it, give it a team instead (see docs/run/access.md)",
				"of", holder, "queues", p.Queues)
		}
	})
	for _, warning := range c.Access.Warnings() {
		c.Logger.Warn("holdfast: " + warning)
	}
	for _, team := range c.Access.Teams {
		if len(c.Brokers) > 0 && !slices.ContainsFunc(c.Brokers, func(b Broker) bool { return c.teams.MayOwnOn(team.Name, b.Name) }) {
			c.Logger.Warn("holdfast: the filter of a team matches none of this serve's brokers", "team", team.Name, "owns", team.Owns)
		}
	}
}

// teams returns the teams in which the user has at least this role.
func (p *principal) teams(role Role) (names []string) {
	for _, permission := range p.Permissions {
		if permission.Role >= role && permission.Team != "" && !slices.Contains(names, permission.Team) {
			names = append(names, permission.Team)
		}
	}
	return names
}

// permittedSourceTest returns a function that reports whether the user has this role in a queue. It returns nil if they
// have the role in all queues.
func permittedSourceTest(rc *requestContext, role Role) func(failures.Source) bool {
	grantedPatterns := rc.user.queues(role)
	if slices.Contains(grantedPatterns, "*") {
		return nil
	}
	var patterns []resolve.Pattern
	for _, text := range grantedPatterns {
		patterns = append(patterns, resolve.NewPattern(text))
	}
	ownTeams := rc.user.teams(role)
	spellings := rc.queueSpellings()
	return func(source failures.Source) bool {
		if spellings.MatchesAny(source.Broker, patterns, source.Queue) {
			return true
		}
		return len(ownTeams) > 0 && slices.Contains(ownTeams, rc.teams.Of(spellings, source.Broker, source.Queue))
	}
}

// storeFor returns a view of the store that has only the queues for which the user has this role. Whatever the role,
// its filters can compare bodies and headers only in the queues that the user operates.
func (rc *requestContext) storeFor(role Role) *failures.Store {
	scoped := rc.Store.WithTracker(rc.tracker)
	if isPermitted := permittedSourceTest(rc, role); isPermitted != nil {
		scoped = scoped.WithinSources(isPermitted)
	}
	if isPermitted := permittedSourceTest(rc, Operator); isPermitted != nil {
		scoped = scoped.WithBodiesOf(isPermitted)
	}
	return scoped
}

// canOperate reports whether the user is an operator of a queue, and so may see its headers and bodies, and act on its
// messages.
func (rc *requestContext) canOperate(broker, queue string) bool {
	return rc.storeFor(Operator).HasSource(failures.Source{Broker: broker, Queue: queue})
}
