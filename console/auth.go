package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// This file finds out who has sent a request ([authenticator]), and which role they have for which queues
// ([principal]).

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

// authenticateLocal handles the requests to a console without a login. It makes everybody on this machine an admin, and
// refuses the rest.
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
	isLocal := remoteAddr(r).IsLoopback() && address.Loopback(host)
	isProxied := forwarded || !r.ProtoAtLeast(1, 1) // by default, nginx shows itself only by speaking HTTP/1.0
	if !isLocal || isProxied {
		return nil, httpErrorf(http.StatusForbidden, "this console has no login, so it only answers on localhost: configure tokens, OpenID Connect or a proxy")
	}
	return &principal{Name: cmp.Or(a.Local, "local"), Via: viaMachine, Permissions: []Permission{{Role: Admin}}}, nil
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
			return &principal{Name: t.Name, Via: viaToken, Permissions: []Permission{t.Permission}}, nil
		}
	}
	return nil, errSignIn
}

func randomID() string { return rand.Text() + rand.Text() }
