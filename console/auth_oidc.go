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

const (
	signInCookie = "holdfast_sign_in"
	signInTTL    = 10 * time.Minute
)

var providerClient = &http.Client{Timeout: 10 * time.Second}

// oauthClient asks the provider only when somebody signs in, so that the console starts while the provider is down.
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

// beginOIDC keeps one secret in a cookie. State, nonce and the proof key all come from it, so an answer counts only in this browser.
func beginOIDC(rc *requestContext) (rawResponse, error) {
	client, _, err := rc.auth.oauthClient(rc.ctx)
	if err != nil {
		return nil, err
	}
	secret := randomID()
	rc.setCookie(signInCookie, url.Values{"secret": {secret}, "back": {rc.returnPath()}}.Encode(), signInTTL)
	to := client.AuthCodeURL(digest("state"+secret), oidc.Nonce(digest("nonce"+secret)), oauth2.S256ChallengeOption(secret))
	return func() error {
		http.Redirect(rc.w, rc.r, to, http.StatusSeeOther)
		return nil
	}, nil
}

func finishOIDC(rc *requestContext) (actionResult, error) {
	var attempt url.Values
	if cookie, err := rc.r.Cookie(signInCookie); err == nil {
		attempt, _ = url.ParseQuery(cookie.Value) // without a secret it fails below
	}
	secret := attempt.Get("secret")
	if secret == "" || rc.params.text("state") != digest("state"+secret) {
		return actionResult{}, httpErrorf(http.StatusUnauthorized, "this sign-in has expired, or began in another browser: try again")
	}
	rc.setCookie(signInCookie, "", -time.Second)
	s, err := rc.auth.exchangeCode(rc.ctx, rc.params.form, secret)
	if err != nil {
		return actionResult{}, &refusal{http.StatusUnauthorized, "the OpenID provider has not confirmed who you are; the console's log says why", err}
	}
	for _, warning := range s.warnings {
		rc.Logger.Warn("holdfast: "+warning+"; see docs/run/access.md", "user", s.Name)
	}
	if err := rc.auth.narrowTokens(rc.ctx, s, viaOIDC); err != nil {
		return actionResult{}, err
	}
	return rc.startSession(randomID(), s, viaOIDC, attempt.Get("back"))
}

func (a *authenticator) exchangeCode(ctx context.Context, sent url.Values, secret string) (session, error) {
	if sent.Has("error") {
		return session{}, fmt.Errorf("the provider has refused: %.60q, %.300q", sent.Get("error"), sent.Get("error_description"))
	}
	client, provider, err := a.oauthClient(ctx)
	if err != nil {
		return session{}, err
	}
	ctx = oidc.ClientContext(ctx, providerClient)
	answer, err := client.Exchange(ctx, sent.Get("code"), oauth2.VerifierOption(secret))
	if err != nil {
		return session{}, err
	}
	raw, _ := answer.Extra("id_token").(string)
	token, err := provider.Verifier(&oidc.Config{ClientID: client.ClientID}).Verify(ctx, raw)
	if err != nil {
		return session{}, err
	}
	if token.Nonce != digest("nonce"+secret) {
		return session{}, errors.New("the ID token is for another sign-in")
	}
	var c claims
	if err := token.Claims(&c); err != nil {
		return session{}, err
	}
	return a.identify(c, func() (more claims, _ error) {
		info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(answer))
		if err != nil {
			return nil, errors.New(strings.ReplaceAll(err.Error(), answer.AccessToken, "(hidden)")) // it quotes the provider's answer
		}
		err = info.Claims(&more)
		return more, err
	})
}

// discover forgives a slash at the end of the issuer. Tokens must still have the provider's own spelling.
func discover(ctx context.Context, issuer string) (*oidc.Provider, error) {
	ctx = oidc.ClientContext(ctx, providerClient)
	provider, err := oidc.NewProvider(ctx, issuer)
	var other *oidc.IssuerMismatchError
	if errors.As(err, &other) {
		if strings.TrimSuffix(other.Discovered, "/") != strings.TrimSuffix(issuer, "/") {
			return nil, &refusal{http.StatusBadGateway, "the OpenID provider has another issuer than the configured one; the console's log names both", err}
		}
		provider, err = oidc.NewProvider(ctx, other.Discovered)
	}
	if err != nil {
		return nil, &refusal{http.StatusBadGateway, "the OpenID provider does not answer: try again, or sign in with a token", err}
	}
	return provider, nil
}
