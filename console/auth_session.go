package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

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
