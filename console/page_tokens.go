package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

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
func (tokenList) MaxDays() int     { return maxTokenDays }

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
