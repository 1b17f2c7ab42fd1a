package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// This file signs users in with OpenID Connect's authorization code flow. [beginOIDC] sends the browser to the
// provider, which sends it back to [finishOIDC]. [claims] has what the provider says about the user.

const signInTTL = 10 * time.Minute

// signInCookie names the cookie of one sign-in. Each has its own, because several tabs may be at the provider at once.
func signInCookie(state string) string { return fmt.Sprintf("holdfast_sign_in_%.8s", state) }

var providerClient = &http.Client{Timeout: 10 * time.Second}

// oauthClient returns the client for the provider. It fetches the provider's metadata at the first sign-in, and not at
// the start, so that the console can start while the provider is down.
func (a *authenticator) oauthClient(ctx context.Context) (*oauth2.Config, *oidc.Provider, error) {
	o := a.OIDC
	if o == nil {
		return nil, nil, errSignIn
	}
	provider := a.provider.Load()
	if provider == nil {
		var err error
		if provider, err = discover(ctx, o.Issuer); err != nil {
			return nil, nil, err
		}
		a.provider.Store(provider)
	}
	scopes := o.Scopes
	if scopes == nil {
		scopes = []string{"email", "profile"}
	}
	return &oauth2.Config{
		ClientID: o.ClientID, ClientSecret: o.ClientSecret, Endpoint: provider.Endpoint(), Scopes: append([]string{oidc.ScopeOpenID}, scopes...),
		RedirectURL: strings.TrimSuffix(a.PublicURL, "/") + "/signed-in",
	}, provider, nil
}

// beginOIDC redirects to the provider. It keeps one random secret in a cookie, and derives the state, the nonce and the
// PKCE verifier from it. So the provider's answer is accepted only in the browser that has begun the sign-in.
func beginOIDC(rc *requestContext) (rawResponse, error) {
	client, _, err := rc.auth.oauthClient(rc.ctx)
	if err != nil {
		return nil, err
	}
	secret := randomID()
	state := digest("state" + secret)
	rc.setCookie(signInCookie(state), url.Values{"secret": {secret}, "back": {rc.returnPath()}}.Encode(), signInTTL)
	providerURL := client.AuthCodeURL(state, oidc.Nonce(digest("nonce"+secret)), oauth2.S256ChallengeOption(secret))
	return func() error {
		http.Redirect(rc.w, rc.r, providerURL, http.StatusSeeOther)
		return nil
	}, nil
}

// finishOIDC checks the provider's answer against the cookie of [beginOIDC], and starts a session.
func finishOIDC(rc *requestContext) (actionResult, error) {
	var fromCookie url.Values
	state := rc.params.text("state")
	if cookie, err := rc.r.Cookie(signInCookie(state)); err == nil {
		fromCookie, _ = url.ParseQuery(cookie.Value) // a damaged cookie has no secret, and is refused below
	}
	secret := fromCookie.Get("secret")
	if secret == "" || state != digest("state"+secret) {
		return actionResult{}, httpErrorf(http.StatusUnauthorized, "this sign-in has expired, or began in another browser: try again")
	}
	rc.setCookie(signInCookie(state), "", -time.Second) // deletes it
	s, err := rc.auth.exchangeCode(rc.ctx, rc.params.form, secret)
	if err != nil {
		return actionResult{}, &httpError{http.StatusUnauthorized, "the OpenID provider has not confirmed who you are; the console's log says why", err}
	}
	for _, warning := range s.warnings {
		rc.Logger.Warn("holdfast: "+warning+"; see docs/run/access.md", "user", s.Name)
	}
	// The user's personal tokens must lose the groups that the user has lost.
	if err := rc.auth.narrowTokens(rc.ctx, s, viaOIDC); err != nil {
		return actionResult{}, err
	}
	return rc.startSession(randomID(), s, viaOIDC, fromCookie.Get("back"))
}

// exchangeCode redeems the code in the provider's redirect, verifies the ID token, and returns who has signed in.
func (a *authenticator) exchangeCode(ctx context.Context, redirect url.Values, secret string) (session, error) {
	if redirect.Has("error") {
		return session{}, fmt.Errorf("the provider has refused: %.60q, %.300q", redirect.Get("error"), redirect.Get("error_description"))
	}
	client, provider, err := a.oauthClient(ctx)
	if err != nil {
		return session{}, err
	}
	ctx = oidc.ClientContext(ctx, providerClient)
	tokens, err := client.Exchange(ctx, redirect.Get("code"), oauth2.VerifierOption(secret))
	if err != nil {
		return session{}, err
	}
	rawIDToken, _ := tokens.Extra("id_token").(string)
	idToken, err := provider.Verifier(&oidc.Config{ClientID: client.ClientID}).Verify(ctx, rawIDToken)
	if err != nil {
		return session{}, err
	}
	if idToken.Nonce != digest("nonce"+secret) {
		return session{}, errors.New("the ID token is for another sign-in")
	}
	var c claims
	if err := idToken.Claims(&c); err != nil {
		return session{}, err
	}
	return a.identify(c, func() (more claims, _ error) {
		info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
		if err != nil {
			// The error quotes the provider's response, which may repeat the access token, and it goes into the log.
			return nil, errors.New(strings.ReplaceAll(err.Error(), tokens.AccessToken, "(hidden)"))
		}
		err = info.Claims(&more)
		return more, err
	})
}

// discover fetches the provider's metadata. It accepts a configured issuer that differs from the provider's own only by
// a slash at the end. ID tokens must still have the provider's own spelling.
func discover(ctx context.Context, issuer string) (*oidc.Provider, error) {
	ctx = oidc.ClientContext(ctx, providerClient)
	provider, err := oidc.NewProvider(ctx, issuer)
	var mismatch *oidc.IssuerMismatchError
	if errors.As(err, &mismatch) {
		if strings.TrimSuffix(mismatch.Discovered, "/") != strings.TrimSuffix(issuer, "/") {
			return nil, &httpError{http.StatusBadGateway, "the OpenID provider has another issuer than the configured one; the console's log names both", err}
		}
		provider, err = oidc.NewProvider(ctx, mismatch.Discovered)
	}
	if err != nil {
		return nil, &httpError{http.StatusBadGateway, "the OpenID provider does not answer: try again", err}
	}
	return provider, nil
}

const googleIssuer = "https://accounts.google.com"

// claims are what an OpenID provider says about a person, in an ID token or at its userinfo endpoint.
type claims map[string]any

// at returns the claim at a path such as realm_access.roles, or nil. A claim's own name may contain dots, so the whole
// path is tried as a name first, and then ever shorter prefixes.
func (c claims) at(path string) any {
	if value, ok := c[path]; ok {
		return value
	}
	for i := strings.LastIndexByte(path, '.'); i > 0; i = strings.LastIndexByte(path[:i], '.') {
		if inner, ok := c[path[:i]].(map[string]any); ok {
			return claims(inner).at(path[i+1:])
		}
	}
	return nil
}

func (c claims) text(path string) string {
	text, _ := c.at(path).(string)
	return text
}

func (c claims) list(path string) (texts []string) {
	switch value := c.at(path).(type) {
	case string:
		return []string{value}
	case []any:
		for _, entry := range value {
			texts = append(texts, fmt.Sprint(entry))
		}
	}
	return texts
}

// verifiedEmail returns "" unless the provider vouches for the address. Some providers let people enter any address.
func (c claims) verifiedEmail() string {
	verified := fmt.Sprint(c["email_verified"]) == "true"
	if c["email_verified"] == nil { // Entra ID says it in xms_edov: "email domain owner verified"
		verified = slices.Contains([]string{"true", "1"}, fmt.Sprint(c["xms_edov"]))
	}
	if !verified {
		return ""
	}
	return c.text("email")
}

// addFromUserinfo adds the claims that the ID token c lacks and the userinfo endpoint has.
func (c claims) addFromUserinfo(fetchUserinfo func() (claims, error)) error {
	fromUserinfo, err := fetchUserinfo()
	if err != nil {
		return fmt.Errorf("userinfo cannot be read: %.300q", err.Error())
	}
	if c.text("sub") == "" || fromUserinfo.text("sub") != c.text("sub") {
		return errors.New("userinfo describes another person than the ID token")
	}
	// The address may come from one source, and "verified" from the other. Drop a verification that may be about
	// another address than the one that is kept.
	if c["email"] == nil {
		delete(c, "email_verified")
		delete(c, "xms_edov")
	} else if lowerASCII(c.text("email")) != lowerASCII(fromUserinfo.text("email")) {
		delete(fromUserinfo, "email_verified")
		delete(fromUserinfo, "xms_edov")
	}
	for name, value := range fromUserinfo {
		if c[name] == nil {
			c[name] = value
		}
	}
	return nil
}

func domainOf(email string) string {
	_, domain, _ := strings.Cut(email, "@")
	return lowerASCII(domain)
}

// identify makes a session from the claims of an ID token. It asks the userinfo endpoint only if the token lacks a
// name, a verified address, or groups that a grant needs.
func (a *Access) identify(idClaims claims, fetchUserinfo func() (claims, error)) (session, error) {
	userClaim := cmp.Or(a.OIDC.UserClaim, "email")
	groupsClaim := cmp.Or(a.OIDC.GroupsClaim, "groups")
	hasGroupGrants := slices.ContainsFunc(a.Grants, func(g Grant) bool { return len(g.Groups) > 0 })
	lacksGroups := hasGroupGrants && idClaims.at(groupsClaim) == nil
	var userinfoErr error
	if idClaims.text(userClaim) == "" || idClaims.verifiedEmail() == "" || lacksGroups {
		userinfoErr = idClaims.addFromUserinfo(fetchUserinfo)
	}
	s := session{Issuer: a.OIDC.Issuer, Name: idClaims.text(userClaim), Groups: idClaims.list(groupsClaim), Domain: domainOf(idClaims.verifiedEmail())}
	s.noteUnreadClaims(userinfoErr, idClaims.at(groupsClaim))
	if !validName(s.Name) {
		return session{}, errors.Join(fmt.Errorf("the provider sends no usable claim %q: ask for its scope, or set user_claim", userClaim), userinfoErr)
	}
	if userClaim == "email" && idClaims.verifiedEmail() == "" {
		return session{}, errors.Join(errors.New("the provider does not say that the email address is verified: "+
			"verify it, add the claim xms_edov in Entra ID, or set user_claim to a claim that people cannot choose"), userinfoErr)
	}
	if hasGroupGrants && len(s.Groups) == 0 {
		s.warnings = append(s.warnings, idClaims.whyNoGroups(groupsClaim, userinfoErr))
	}
	// A private Google account keeps its verified work address after its owner has left the company. Only an account
	// that an organisation manages has the claim hd, its hosted domain.
	if strings.TrimSuffix(s.Issuer, "/") == googleIssuer && idClaims.text("hd") == "" {
		s.Domain = ""
		s.warnings = append(s.warnings, "a private Google account has signed in: the user * includes it, and *@DOMAIN does not")
	}
	return s, nil
}

// noteUnreadClaims records whether the groups or the domain may be missing only because the userinfo endpoint has
// failed. At a sign-in, [authenticator.narrowTokens] takes a user's lost groups and domain out of their personal
// tokens. It must not mistake an unread claim for a lost one.
func (s *session) noteUnreadClaims(userinfoErr error, groups any) {
	s.unreadGroups = userinfoErr != nil && groups == nil
	s.unreadDomain = userinfoErr != nil && s.Domain == ""
}

// whyNoGroups returns the warning for the log when grants name groups, and the provider has sent none.
func (c claims) whyNoGroups(claim string, userinfoErr error) string {
	const effect = "no grant for a group applies: "
	switch {
	case c.at("_claim_names."+claim) != nil, c["hasgroups"] != nil: // Entra ID sends these in place of a long list
		return effect + "the person has too many groups for a token; use app roles, or send only the groups assigned to the application"
	case userinfoErr != nil:
		return fmt.Sprintf("%sthe ID token lists nothing in the claim %q, and %v", effect, claim, userinfoErr)
	}
	return fmt.Sprintf("%sthe provider lists nothing in the claim %q; check groups_claim and scopes", effect, claim)
}
