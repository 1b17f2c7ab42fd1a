package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// authenticator finds out who has sent a request.
type authenticator struct {
	Access
	memos    failures.Memos                // the store's expiring records, which hold the sessions and the personal tokens
	provider atomic.Pointer[oidc.Provider] // nil until the OpenID provider has answered once

	proxyVisits sync.Map // a user's name to their last proxyVisit
}

var errSignIn = httpErrorf(http.StatusUnauthorized, "sign in first; a program sends the header Authorization: Bearer TOKEN")

// authenticate tries the proxy's headers, a bearer token and the session cookies, in that order.
func (a *authenticator) authenticate(r *http.Request) (*principal, error) {
	if !a.Guarded() {
		return a.authenticateLocal(r)
	}
	if p, err := a.Proxy.authenticate(r, &a.Access); err != nil {
		return nil, err
	} else if p != nil {
		a.narrowProxyTokens(r.Context(), p)
		return p, nil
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

// authenticateLocal is for a console without a login. It makes everybody on this machine an admin, and refuses the
// rest.
//
// A loopback address does not prove enough. A web page from anywhere can make its own name resolve to 127.0.0.1 (DNS
// rebinding), so the Host header must be local too. And a proxy on this machine may be open to the world, so a request
// must show no sign of one.
func (a *authenticator) authenticateLocal(r *http.Request) (*principal, error) {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	forwarded := slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip", "Via"},
		func(name string) bool { return len(r.Header.Values(name)) > 0 })
	// By default, nginx shows itself only by speaking HTTP/1.0.
	if !remoteAddr(r).IsLoopback() || !address.Loopback(host) || forwarded || !r.ProtoAtLeast(1, 1) {
		return nil, httpErrorf(http.StatusForbidden, "this console has no login, so it only answers on localhost: configure tokens, OpenID Connect or a proxy")
	}
	return &principal{Name: cmp.Or(a.Local, "local"), Via: viaMachine, Permissions: []Permission{{Role: Admin}}}, nil
}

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
	return a.principalFor(names[0], domainOf(names[0]), viaProxy, groups), nil
}

// digest hashes a secret for comparison and storage. The time of a comparison then reveals nothing about the secret.
func digest(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// authenticateToken finds the token of the configuration whose secret has this [digest].
func (a *authenticator) authenticateToken(secretDigest string) (*principal, error) {
	for _, t := range a.Tokens {
		if digest(t.Secret) == secretDigest {
			return &principal{Name: t.Name, Via: viaToken, Permissions: []Permission{t.Permission}}, nil
		}
	}
	return nil, errSignIn
}

const (
	sessionCookie = "holdfast_session"
	sessionKind   = storememo.Session
	sessionTTL    = 12 * time.Hour
)

// sessionCookies returns the request's session cookies. It may have several, since other consoles on this host use the
// same name. Each costs a query, so only the first three count.
func sessionCookies(r *http.Request) []*http.Cookie {
	all := r.CookiesNamed(sessionCookie)
	return all[:min(len(all), 3)]
}

// session is the stored record of a sign-in. It says who has signed in, and not what they may do, so that a changed
// grant takes effect at once. It is kept in a memo, an expiring record of the store, under the digest of the cookie's
// value.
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

func (a *authenticator) authenticateSession(ctx context.Context, id string) (p *principal, err error) {
	memo, err := a.memos.Get(ctx, sessionKind, digest(id))
	if errors.Is(err, failures.ErrNotFound) || errors.Is(err, failures.ErrNoStore) {
		return nil, errSignIn
	}
	var s session
	if err = cmp.Or(err, json.Unmarshal([]byte(memo.Value), &s)); err != nil {
		return nil, err
	}
	p = a.principalOf(id, s)
	if p == nil {
		return nil, errSignIn
	}
	p.Session = true
	return p, nil
}

// principalOf gives the owner of a session the permissions of the present configuration. It returns nil if that no
// longer has the token or the provider with which they have signed in.
func (a *authenticator) principalOf(id string, s session) (p *principal) {
	if i := slices.IndexFunc(a.Tokens, func(t Token) bool { return tokenProof(id, t.Secret) == s.Proof }); i >= 0 {
		p, _ = a.authenticateToken(digest(a.Tokens[i].Secret))
	} else if a.OIDC != nil && s.Issuer == a.OIDC.Issuer {
		p = a.principalFor(s.Name, s.Domain, viaOIDC, s.Groups)
	}
	return p
}

func randomID() string { return rand.Text() + rand.Text() }

// startSession logs the sign-in, stores the session and sets its cookie. Its result leads to back, the page that the
// user wanted.
func (rc *requestContext) startSession(id string, s session, via, back string) (actionResult, error) {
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
	// back comes from the client. With "..", also in an escaped form, it could lead out of the console.
	if path, _, _ := strings.Cut(back, "?"); strings.ContainsAny(path, ".%") {
		back = ""
	}
	return actionResult{Location: back}, err
}

// setCookie sets a cookie, or deletes it if lifetime is negative. It sets no Path. So the browser takes the folder of
// the request, which is wherever the console is mounted.
func (rc *requestContext) setCookie(name, value string, lifetime time.Duration) {
	http.SetCookie(rc.w, &http.Cookie{
		Name: name, Value: value, MaxAge: int(lifetime.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: rc.r.TLS != nil || strings.HasPrefix(rc.Access.PublicURL, "https:"),
	})
}

// signIn starts a session for a user who has pasted a token of the configuration.
func signIn(rc *requestContext) (actionResult, error) {
	id, secret := randomID(), strings.TrimSpace(rc.params.text("token"))
	p, err := rc.auth.authenticateToken(digest(secret))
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
