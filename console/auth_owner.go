package console

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// Where the system cannot say who has connected, a console without a login admits whoever can read a file of its owner.
// Package ownerkey has that file, and the links for browsers. This file has their HTTP side.

// ownerCookie names the cookie for the port, because a browser shares its cookies between all ports of a host.
func ownerCookie(r *http.Request) string {
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		return fmt.Sprint("holdfast_owner_", local.Port)
	}
	return "holdfast_owner"
}

// provesOwner reports whether r has the owner's key, or the cookie of a browser that has followed a link.
func (a *authenticator) provesOwner(r *http.Request) bool {
	isSession := func(cookie *http.Cookie) bool { return a.ownerKey.IsSession(cookie.Value) }
	return a.ownerKey.Is(r.Header.Get(ownerkey.Header)) || slices.ContainsFunc(r.CookiesNamed(ownerCookie(r)), isSession)
}

// refuseUnnamedUser tells a user whom the system cannot name how the owner gets in. It saves the key first, because
// a console in somebody's own server learns its address only from a request, and because the file may have been deleted.
func (a *authenticator) refuseUnnamedUser(r *http.Request) error {
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		isFirst, err := a.ownerKey.Save(local.AddrPort())
		if isFirst {
			a.logger.Warn("holdfast: the console cannot tell who connects, so sign in with this link, which works once", "url", a.ownerKey.Link(rootURL(r, local.String())))
		}
		if isFirst && err != nil {
			a.logger.Warn("holdfast: the console will refuse your commands, because its key cannot be saved", "error", err)
		}
	}
	return notAdmitted("this console has no login, and cannot tell which user you are. Its owner gets a link that signs a browser in "+
		"by running “holdfast login %s”. To let others in, set up a sign-in, or start it with --all-local-users", rootURL(r, r.Host))
}

// rootURL returns the URL of the console on this host, with the prefix that was stripped from the request's path.
func rootURL(r *http.Request, host string) string {
	root := url.URL{Scheme: "http", Host: host}
	if r.TLS != nil {
		root.Scheme = "https"
	}
	if sent, err := url.ParseRequestURI(r.RequestURI); err == nil {
		if prefix, ok := strings.CutSuffix(sent.Path, r.URL.Path); ok {
			root.Path = prefix
		}
	}
	return root.String()
}

// beginSignIn leads to the OpenID provider. On a console without a login, it takes the owner's link instead.
func beginSignIn(rc *requestContext) (any, error) {
	if rc.Access.Guarded() {
		return beginOIDC(rc)
	}
	session, ok := rc.auth.ownerKey.Redeem(rc.params.text("once"), sessionTTL)
	if ok {
		rc.setCookie(ownerCookie(rc.r), session, sessionTTL)
	} else if rc.user == nil {
		return nil, httpErrorf(http.StatusForbidden, "this link has been used, or has expired. The console's owner gets another by running “holdfast login %s”",
			rootURL(rc.r, rc.r.Host))
	}
	return actionResult{}, nil // leads to the overview, and takes the link out of the address bar
}
