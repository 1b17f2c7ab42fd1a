package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// A personal token lets the holdfast command or a script act as the user who has created it. Unlike a token of the
// configuration, it is kept in the failure store, as a memo. Its rights are worked out at each request, from the
// present grants and from the groups that its owner had.

const (
	personalTokenKind = storememo.PersonalToken

	// personalTokenPrefix lets secret scanners find a token. It also saves a query for other unknown bearer tokens.
	personalTokenPrefix = "hfp_"

	viaPersonalToken = "a personal token"

	// maxOwnerAbsence is how long a token works after its owner's last sign-in. No provider or proxy reports that a
	// user has left the company, so this ends their access. It is longer than a session, so the owner of a suspended
	// token has no session left, and revives the token just by signing in.
	maxOwnerAbsence = 24 * time.Hour
)

var errOwnerAbsent = httpErrorf(http.StatusForbidden, "you have not signed in for a day: sign in to the console in a browser, and this token works again")

var errTokenGone = httpErrorf(http.StatusUnauthorized, "this token has expired or was revoked: create another on the page /tokens")

// personalToken is the stored record of a token. Like a [session], it says who its owner is, and not what they may do.
// The key of its memo is the digest of the secret.
type personalToken struct {
	Owner     session
	Via       string // how the owner had signed in
	Name      string
	CreatedAt time.Time
	SeenAt    time.Time // when a provider or proxy last vouched for the owner

	memo failures.Memo // the memo from which it was read
}

func readPersonalToken(memo failures.Memo) (personalToken, error) {
	t := personalToken{memo: memo}
	err := json.Unmarshal([]byte(memo.Value), &t)
	return t, err
}

// belongsTo also compares the way of signing in, because a token in the configuration may have a person's name.
func (t *personalToken) belongsTo(name, via string) bool {
	return t.Via == via && lowerASCII(t.Owner.Name) == lowerASCII(name)
}

// authenticateBearer accepts a token of the configuration, or a personal one.
func (a *authenticator) authenticateBearer(ctx context.Context, secret string) (*principal, error) {
	p, err := a.authenticateConfiguredToken(digest(secret))
	if err == nil || !strings.HasPrefix(secret, personalTokenPrefix) {
		return p, err
	}
	memo, err := a.memos.Get(ctx, personalTokenKind, digest(secret))
	if errors.Is(err, failures.ErrNotFound) || errors.Is(err, failures.ErrNoStore) {
		return nil, errTokenGone
	} else if err != nil {
		return nil, err
	}
	t, err := readPersonalToken(memo)
	if err != nil {
		return nil, err
	}
	if t.Via == viaProxy && a.Proxy != nil {
		p = a.principalByGrants(t.Owner.Name, t.Owner.Domain, viaProxy, t.Owner.Groups)
	} else {
		p = a.principalOfSession(secret, t.Owner)
	}
	if p == nil { // the owner's way to sign in has left the configuration
		return nil, errTokenGone
	}
	// An owner who had signed in with a token of the configuration need not sign in again, because principalOfSession
	// has just checked that the configuration still has that token.
	if t.Via != viaToken && time.Since(t.SeenAt) > maxOwnerAbsence {
		return nil, errOwnerAbsent
	}
	p.token = &t
	p.Via = viaPersonalToken
	return p, nil
}

// userKey tells users apart in a cache. The name alone does not, because a token in the configuration may have a person's
// name, and other rights.
type userKey struct{ name, via string }

func (p *principal) key() userKey {
	name, via := p.identity()
	return userKey{name, via}
}

// identity returns what [personalToken.belongsTo] compares. For a request with a personal token, via is how the token's
// owner had signed in.
func (p *principal) identity() (name, via string) {
	if p.token != nil {
		return p.Name, p.token.Via
	}
	return p.Name, p.Via
}

// ownerRecord returns the Owner to store in a personal token of p. secret is the personal token's own. It salts the
// [tokenProof], as a session's id does.
func (a *authenticator) ownerRecord(p *principal, secret string) session {
	owner := session{Name: p.Name, Groups: p.Groups, Domain: p.domain}
	switch p.Via {
	case viaOIDC:
		owner.Issuer = a.OIDC.Issuer
	case viaToken: // p was made from one of a.Tokens, so the search finds it
		i := slices.IndexFunc(a.Tokens, func(t Token) bool { return t.Name == p.Name })
		owner.Proof = tokenProof(secret, a.Tokens[i].Secret)
	}
	return owner
}

func (a *authenticator) personalTokens(ctx context.Context) ([]personalToken, error) {
	memos, err := a.memos.List(ctx, personalTokenKind)
	all := make([]personalToken, len(memos))
	for i, memo := range memos {
		all[i], _ = readPersonalToken(memo) // a damaged one can still be revoked
	}
	return all, err
}

// narrowTokens updates a user's personal tokens with what a provider or a proxy has just said about the user. It takes
// away the groups and the domain that they have lost, and adds none. A claim that could not be read does not count as
// lost. If the groups could be read, it also renews SeenAt, at most once an hour.
func (a *authenticator) narrowTokens(ctx context.Context, current session, via string) error {
	all, err := a.personalTokens(ctx) // any other error than ErrNoStore is returned at the end
	if errors.Is(err, failures.ErrNoStore) {
		return nil
	}
	for _, t := range all {
		if !t.belongsTo(current.Name, via) {
			continue
		}
		isLost := func(group string) bool { return !current.unreadGroups && !slices.Contains(current.Groups, group) }
		t.Owner.Groups = slices.DeleteFunc(t.Owner.Groups, isLost)
		if t.Owner.Domain != current.Domain && !current.unreadDomain {
			t.Owner.Domain = ""
		}
		if time.Since(t.SeenAt) > time.Hour && !current.unreadGroups {
			t.SeenAt = time.Now().UTC()
		}
		if record := t.toJSON(); record != t.memo.Value {
			t.memo.Value = record
			err = errors.Join(err, a.memos.Change(ctx, t.memo))
		}
	}
	return err
}

// toJSON returns the value of the token's memo.
func (t *personalToken) toJSON() string {
	text, _ := json.Marshal(t) // it has only texts and a time
	return string(text)
}

// proxyVisit is what the proxy has said about a person when their tokens were last narrowed.
type proxyVisit struct {
	groups []string
	at     time.Time
}

// narrowTokensOfProxyUser calls [authenticator.narrowTokens] for a user behind a proxy, who has no sign-in at which to
// do it. It does so when their groups change, and otherwise at most once a minute.
func (a *authenticator) narrowTokensOfProxyUser(ctx context.Context, p *principal) {
	if last, seen := a.proxyVisits.Load(p.Name); seen {
		if v := last.(proxyVisit); slices.Equal(v.groups, p.Groups) && time.Since(v.at) < time.Minute {
			return
		}
	}
	// An error does not fail this request, which may not need the database. The next request tries again. The record of
	// a proxy's user has no proof, and so needs no secret.
	if err := a.narrowTokens(ctx, a.ownerRecord(p, ""), viaProxy); err == nil {
		a.proxyVisits.Store(p.Name, proxyVisit{p.Groups, time.Now()})
	}
}

// This section has the page on which users create, list and revoke their personal tokens.

const (
	defaultTokenDays = 7
	maxTokenDays     = 90

	maxTokensOfPerson = 20

	// maxTokens is the limit for the whole store. It stays below the 1,000 records that [failures.Memos.List] returns,
	// so that each token can be seen and revoked.
	maxTokens = 950
)

type tokenList struct {
	Tokens []tokenInfo `json:"tokens"`

	// Secret is only in the answer to the request that has created the token.
	Secret string `json:"secret,omitempty"`

	Refusal string `json:"-"` // why this person cannot create one
}

type tokenInfo struct {
	ID        string    `json:"id"` // the digest of its secret
	Name      string    `json:"name"`
	Owner     string    `json:"owner"`
	CreatedAt time.Time `json:"created_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Current   bool      `json:"current,omitempty"` // it was sent with this request
}

func (t *personalToken) info() tokenInfo {
	return tokenInfo{ID: t.memo.Key, Name: t.Name, Owner: t.Owner.Name, CreatedAt: t.CreatedAt, ExpiresAt: t.memo.Until.UTC()}
}

// DefaultDays and MaxDays are for the form.
func (tokenList) DefaultDays() int { return defaultTokenDays }

func (tokenList) MaxDays() int { return maxTokenDays }

// managedTokens returns the tokens that the user may see and revoke: their own, or everybody's for an admin of all
// queues.
func managedTokens(rc *requestContext) ([]personalToken, error) {
	all, err := rc.auth.personalTokens(rc.ctx)
	if rc.user.Role() >= Admin && rc.storeFor(Admin).Whole() {
		return all, err
	}
	return slices.DeleteFunc(all, func(t personalToken) bool { return !t.belongsTo(rc.user.identity()) }), err
}

// whyCannotCreateToken says why the user cannot create a token, or returns "" if they can.
func whyCannotCreateToken(rc *requestContext) string {
	switch {
	case !rc.Access.Guarded():
		return "this console has no login, so holdfast login needs no token"
	case rc.isTemporary():
		return "a temporary copy has no tokens"
	case rc.user.token != nil: // or a thief could renew a stolen token for ever
		return "a personal token cannot create another: sign in to the console"
	}
	return ""
}

func showTokens(rc *requestContext) (tokenList, error) {
	tokens, err := managedTokens(rc)
	list := tokenList{Tokens: []tokenInfo{}, Refusal: whyCannotCreateToken(rc)}
	for _, t := range tokens {
		info := t.info()
		info.Current = rc.user.token != nil && rc.user.token.memo.Key == info.ID
		list.Tokens = append(list.Tokens, info)
	}
	return list, err
}

func createToken(rc *requestContext) (tokenList, error) {
	name := strings.TrimSpace(rc.params.text("name"))
	days := rc.params.number("days")
	if strings.TrimSpace(rc.params.text("days")) == "" {
		days = defaultTokenDays
	}
	if err := cmp.Or(rc.params.err, checkNewToken(rc, name, days)); err != nil {
		return tokenList{}, err
	}
	secret := personalTokenPrefix + randomID()
	t := personalToken{Owner: rc.auth.ownerRecord(rc.user, secret), Via: rc.user.Via, Name: name, CreatedAt: time.Now().UTC()}
	t.SeenAt = t.CreatedAt
	memo := failures.Memo{Kind: personalTokenKind, Key: digest(secret), Value: t.toJSON(), Until: t.CreatedAt.AddDate(0, 0, int(days))}
	created := failures.Event{Action: "token created", Detail: fmt.Sprintf("%s, until %s", name, memo.Until.Format(time.DateOnly))}
	if err := rc.Store.Record(rc.ctx, created, rc.whoAndWhy()); err != nil {
		return tokenList{}, err
	}
	if _, err := rc.Store.Memos.Add(rc.ctx, memo); err != nil {
		return tokenList{}, err
	}
	list, err := showTokens(rc)
	list.Secret = secret
	return list, err
}

func checkNewToken(rc *requestContext, name string, days int64) error {
	switch refusal := whyCannotCreateToken(rc); {
	case refusal != "":
		return httpErrorf(http.StatusForbidden, "%s", refusal)
	case !validName(name):
		return httpErrorf(http.StatusBadRequest, "give the token a name of up to 128 bytes, such as laptop")
	case days < 1 || days > maxTokenDays:
		return httpErrorf(http.StatusBadRequest, "a token lasts 1 to %d days, not %d", maxTokenDays, days)
	}
	all, err := rc.auth.personalTokens(rc.ctx)
	if len(all) >= maxTokens {
		return httpErrorf(http.StatusConflict, "the store has %d tokens, which is its limit: ask %s to revoke some", len(all), rc.whomToAsk())
	}
	own := slices.DeleteFunc(all, func(t personalToken) bool { return !t.belongsTo(rc.user.identity()) })
	if len(own) >= maxTokensOfPerson {
		return httpErrorf(http.StatusConflict, "you have %d tokens, which is the limit: revoke one first", len(own))
	}
	return err
}

func revokeToken(rc *requestContext) (actionResult, error) {
	tokens, err := managedTokens(rc)
	if err != nil {
		return actionResult{}, err
	}
	i := slices.IndexFunc(tokens, func(t personalToken) bool { return t.memo.Key == rc.params.text("id") })
	if i < 0 {
		return actionResult{}, httpErrorf(http.StatusNotFound, "there is no such token")
	}
	t := tokens[i]
	if err := rc.Store.Record(rc.ctx, failures.Event{Action: "token revoked", Detail: t.Name + ", of " + t.Owner.Name}, rc.whoAndWhy()); err != nil {
		return actionResult{}, err
	}
	err = rc.Store.Memos.Remove(rc.ctx, personalTokenKind, t.memo.Key)
	return actionResult{Location: "tokens"}, err
}
