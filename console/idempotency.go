package console

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"regexp"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// A double click, a reload or a client's retry must not run an action twice. So a POST carries an idempotency key: a
// program's is in a header, and [withFormKeys] puts one into every form. The first request with a key claims it by
// adding a memo. The memo's value is a random id while the action runs, and then a [storedAnswer]. A repeated request
// waits for that answer, and gets it too.

const (
	idempotencyKind = "request"
	idempotencyTTL  = 24 * time.Hour

	// A repeated request waits this long for the answer to the first. A browser waits longer than a program, because
	// after a double click it shows only the second answer.
	programWait = 30 * time.Second
	browserWait = 2 * time.Minute

	formKeyField = "once"
)

// postFormTag matches the start tag of a form that posts. Text from messages cannot match, because it is escaped.
var postFormTag = regexp.MustCompile(`(?i)<form\s[^>]*\bmethod="?post\b[^>]*>`)

// withFormKeys gives the forms of a page a new key. It is applied to whole pages, so that no template can forget it.
// They can share the key, because a request only counts as a repeat if its path and its values are the same too.
func withFormKeys(page string) string {
	return postFormTag.ReplaceAllString(page, `$0<input type="hidden" name="`+formKeyField+`" value="`+randomID()+`" autocomplete="off">`)
}

// onlyReads marks a POST that shows something, and changes nothing but the audit log. Each request then runs, so that
// its answer is fresh, is logged, and is not stored.
func (r route) onlyReads() route {
	r.acts = func(*params) bool { return false }
	return r
}

// onlyReadsWithout is [route.onlyReads] for the requests that lack a flag.
func (r route) onlyReadsWithout(flag string) route {
	r.acts = func(p *params) bool { return p.flag(flag) }
	return r
}

// acceptsIdempotencyKey reports whether the route takes a program's key. That may be easy to guess, and so could not
// seal an answer. An [actionResult] has no secret.
func (r route) acceptsIdempotencyKey() bool {
	return r.method == http.MethodPost && r.role != anyone && r.result == reflect.TypeFor[actionResult]()
}

// isAction reports whether a request changes something in a user's name. Signing in and out have no user to whom a key
// could belong. Either has the same result if it is repeated.
func (r route) isAction(p *params) bool {
	return r.method == http.MethodPost && r.role != anyone && (r.acts == nil || r.acts(p))
}

// runAction runs an action, and only once if it has a key.
func (rc *requestContext) runAction(r route) (any, error) {
	key := rc.params.text(formKeyField) // the API has refused that parameter
	if r.acceptsIdempotencyKey() {
		key = cmp.Or(rc.r.Header.Get("Idempotency-Key"), key)
	}
	if key == "" {
		return rc.runNew(r)
	}
	return rc.runIdempotent(key, r)
}

// runNew runs an action that is no repeat, and frees the key of the user's last form. Back may bring a page with its old
// key, and whoever pauses a queue, resumes it, goes back and presses Pause again does mean that.
func (rc *requestContext) runNew(r route) (any, error) {
	earlier, hasEarlier := rc.lastForms.LoadAndDelete(rc.user.key())
	if hasEarlier {
		_ = rc.Store.Memos.Remove(rc.ctx, idempotencyKind, earlier.(string)) // the page's script renews such a key too
	}
	result, err := r.run(rc)
	return result, cmp.Or(rc.params.err, err) // an invalid parameter counts as a failure too
}

// storedAnswer is the answer to the first request with a key: an action's result, or else a page.
type storedAnswer struct {
	actionResult

	// SealedPage is encrypted, because a page may show a new token. Only the form has the key, and the store its digest.
	SealedPage string `json:"sealed_page,omitempty"`
}

// runIdempotent runs an action, unless this user has sent the same request with the same key before. Then it returns
// the first answer. If the action fails, the key is free again.
func (rc *requestContext) runIdempotent(key string, r route) (result any, err error) {
	claim := failures.Memo{
		Kind:  idempotencyKind,
		Key:   digest(digest(rc.user.Name) + digest(key) + digest(rc.r.URL.Path) + rc.params.form.Encode()),
		Value: randomID(),
		Until: time.Now().Add(idempotencyTTL),
	}
	deadline := time.Now().Add(browserWait)
	if rc.isAPI {
		deadline = time.Now().Add(programWait)
	}
	for {
		stored, err := rc.Store.Memos.Add(rc.ctx, claim) // returns the earlier memo, if there is one
		if err != nil {
			return nil, err
		}
		if stored.Value == claim.Value {
			return rc.runClaimed(claim, key, r)
		}
		var first storedAnswer
		if json.Unmarshal([]byte(stored.Value), &first) == nil { // the first request has finished
			return rc.resultOf(first, key)
		}
		if time.Now().After(deadline) || !wait.Sleep(rc.r.Context(), 200*time.Millisecond) {
			return nil, httpErrorf(http.StatusConflict, "the same request is still at work, or its server has ended: see the audit log")
		}
	}
}

// runClaimed runs the action whose key this request has claimed. It stores the answer in the claim, or frees the key.
func (rc *requestContext) runClaimed(claim failures.Memo, key string, r route) (any, error) {
	rc.lastForms.CompareAndDelete(rc.user.key(), claim.Key) // its memo has expired, and is this claim now
	result, err := rc.runNew(r)
	if err != nil {
		return nil, errors.Join(err, rc.Store.Memos.Remove(rc.ctx, claim.Kind, claim.Key))
	}
	var answer storedAnswer
	var redirects bool
	if answer.actionResult, redirects = result.(actionResult); !redirects {
		page, err := rc.renderPage(http.StatusOK, r.page, result)
		if err != nil {
			return nil, err // the action has run, so the key stays claimed
		}
		answer.SealedPage = hex.EncodeToString(pageCipher(key).Seal(nil, nil, []byte(page), nil))
	}
	text, _ := json.Marshal(answer) // it has only texts and numbers
	claim.Value = string(text)
	// The action has worked, so an error here is not reported. A repeated request then gets a conflict.
	_ = rc.Store.Memos.Change(rc.ctx, claim)
	// The key of a form that was answered with a page is never freed, because a reload of that page sends the form again.
	if redirects && rc.params.form.Has(formKeyField) {
		rc.lastForms.Store(rc.user.key(), claim.Key)
	}
	return rc.resultOf(answer, key)
}

func (rc *requestContext) resultOf(answer storedAnswer, key string) (any, error) {
	if answer.SealedPage == "" {
		return answer.actionResult, nil
	}
	sealed, _ := hex.DecodeString(answer.SealedPage) // Open notices any damage
	page, err := pageCipher(key).Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, httpErrorf(http.StatusConflict, "this was done already: see the audit log")
	}
	return rawResponse(func() error {
		rc.writePage(http.StatusOK, string(page))
		return nil
	}), nil
}

func pageCipher(formKey string) cipher.AEAD {
	key := sha256.Sum256([]byte("sealed page " + formKey))
	block, _ := aes.NewCipher(key[:])              // the key has a valid size
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the block is AES
	return aead
}
