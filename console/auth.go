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
	memos    failures.Memos
	provider atomic.Pointer[oidc.Provider] // once it has answered

	proxyVisits sync.Map // a name to its proxyVisit
}

var errSignIn = httpErrorf(http.StatusUnauthorized, "sign in first; a program sends the header Authorization: Bearer TOKEN")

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

// authenticateLocal also checks the host, because a page from anywhere can make its own name mean 127.0.0.1. And a proxy on this machine
// may be open to the world.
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
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero address is in no network
	return from.Addr().Unmap().WithZone("")
}

// authenticate returns nil if the request is not from the proxy, or names nobody.
func (p *Proxy) authenticate(r *http.Request, a *Access) (*principal, error) {
	if p == nil || !slices.ContainsFunc(p.From, func(from netip.Prefix) bool { return from.Contains(remoteAddr(r)) }) {
		return nil, nil
	}
	names, lists := r.Header.Values(p.UserHeader), r.Header.Values(p.GroupsHeader)
	if len(names) == 0 {
		return nil, nil
	}
	if len(names) > 1 || len(lists) > 1 || !validName(names[0]) { // the proxy may have added its header to the client's
		return nil, httpErrorf(http.StatusForbidden, "the proxy must name one user in %s, and replace the headers that it gets", p.UserHeader)
	}
	var groups []string
	for group := range strings.SplitSeq(strings.Join(lists, ""), ",") {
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

func (a *authenticator) authenticateToken(sum string) (*principal, error) {
	for _, t := range a.Tokens {
		if digest(t.Secret) == sum {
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

// sessionCookies may include those of other consoles on this host. Each costs a query.
func sessionCookies(r *http.Request) []*http.Cookie {
	all := r.CookiesNamed(sessionCookie)
	return all[:min(len(all), 3)]
}

// session says who has signed in, and not what they may do. So a changed configuration acts at once.
type session struct {
	Name   string
	Groups []string
	Domain string `json:",omitempty"` // of the verified email address
	Issuer string // or else:
	Proof  string // of the token

	unreadGroups, unreadDomain bool // userinfo has failed, and may have had them

	warnings []string // for the log, at sign-in
}

// tokenProof shows that a session's owner had a token. It is salted with the session's id, so the database cannot be used to guess the token.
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

// principalOf returns nil if the configuration no longer has the token or the provider with which the person has signed in.
func (a *authenticator) principalOf(id string, s session) (p *principal) {
	if i := slices.IndexFunc(a.Tokens, func(t Token) bool { return tokenProof(id, t.Secret) == s.Proof }); i >= 0 {
		p, _ = a.authenticateToken(digest(a.Tokens[i].Secret))
	} else if a.OIDC != nil && s.Issuer == a.OIDC.Issuer {
		p = a.principalFor(s.Name, s.Domain, viaOIDC, s.Groups)
	}
	return p
}

func randomID() string { return rand.Text() + rand.Text() }

// startSession begins a session, and sends the person to the page that they wanted.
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
	if path, _, _ := strings.Cut(back, "?"); strings.ContainsAny(path, ".%") { // it may lead out of the console
		back = ""
	}
	return actionResult{Location: back}, err
}

// setCookie names no path. So the browser takes the folder of the request, which is wherever the console is mounted.
func (rc *requestContext) setCookie(name, value string, lasts time.Duration) {
	http.SetCookie(rc.w, &http.Cookie{
		Name: name, Value: value, MaxAge: int(lasts.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: rc.r.TLS != nil || strings.HasPrefix(rc.Access.PublicURL, "https:"),
	})
}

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
