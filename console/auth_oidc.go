package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// This file signs users in with OpenID Connect's authorization code flow. [beginOIDC] sends the browser to the
// provider, which sends it back to [finishOIDC]. [claims] has what the provider says about the user.

const (
	signInCookie = "holdfast_sign_in"
	signInTTL    = 10 * time.Minute
)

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
	rc.setCookie(signInCookie, url.Values{"secret": {secret}, "back": {rc.returnPath()}}.Encode(), signInTTL)
	providerURL := client.AuthCodeURL(digest("state"+secret), oidc.Nonce(digest("nonce"+secret)), oauth2.S256ChallengeOption(secret))
	return func() error {
		http.Redirect(rc.w, rc.r, providerURL, http.StatusSeeOther)
		return nil
	}, nil
}

// finishOIDC checks the provider's answer against the cookie of [beginOIDC], and starts a session.
func finishOIDC(rc *requestContext) (actionResult, error) {
	var fromCookie url.Values
	if cookie, err := rc.r.Cookie(signInCookie); err == nil {
		fromCookie, _ = url.ParseQuery(cookie.Value) // a damaged cookie has no secret, and is refused below
	}
	secret := fromCookie.Get("secret")
	if secret == "" || rc.params.text("state") != digest("state"+secret) {
		return actionResult{}, httpErrorf(http.StatusUnauthorized, "this sign-in has expired, or began in another browser: try again")
	}
	rc.setCookie(signInCookie, "", -time.Second) // deletes it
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
		return nil, &httpError{http.StatusBadGateway, "the OpenID provider does not answer: try again, or sign in with a token", err}
	}
	return provider, nil
}
