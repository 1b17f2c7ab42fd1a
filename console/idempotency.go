package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

const (
	idempotencyKind = "request"
	idempotencyTTL  = 24 * time.Hour

	// idempotencyWait is how long a repeated request waits for the result of the first.
	idempotencyWait = 30 * time.Second
)

// acceptsIdempotencyKey reports whether a route takes an idempotency key.
func (r route) acceptsIdempotencyKey() bool {
	return r.method == http.MethodPost && r.role >= Reader && r.result == reflect.TypeFor[actionResult]()
}

// runIdempotent runs an action unless this person has sent the same request with the same key before. Then it returns the first result.
// If the action fails, the key is free again.
func (rc *requestContext) runIdempotent(key string, r route) (result any, err error) {
	memos := rc.Store.Memos
	claim := failures.Memo{
		Kind: idempotencyKind, Key: digest(digest(rc.user.Name) + digest(key) + digest(rc.r.URL.Path) + rc.params.form.Encode()), Value: randomID(), Until: time.Now().Add(idempotencyTTL),
	}
	for began := time.Now(); ; <-time.After(200 * time.Millisecond) {
		stored, err := memos.Add(rc.ctx, claim)
		var first actionResult
		switch {
		case err != nil:
			return nil, err
		case stored.Value == claim.Value:
			return runClaimed(rc, claim, r)
		case json.Unmarshal([]byte(stored.Value), &first) == nil:
			if resubmitsCancelledDraft(rc, r, first) {
				return rc.runIdempotent(fmt.Sprint(key, " after ", first.Plan), r)
			}
			return first, nil
		case time.Since(began) > idempotencyWait || rc.r.Context().Err() != nil:
			return nil, httpErrorf(http.StatusConflict, "the same request is still at work, or its server has ended: see the audit log")
		}
	}
}

// resubmitsCancelledDraft reports whether a person has cancelled the plan of a draft, and has gone back to submit the draft again.
func resubmitsCancelledDraft(rc *requestContext, r route, first actionResult) bool {
	if rc.api || r.path != "plans" {
		return false
	}
	p, err := rc.scoped.Plans.Get(rc.ctx, first.Plan)
	return err == nil && p.Stage == failures.Cancelled
}

func runClaimed(rc *requestContext, claim failures.Memo, r route) (any, error) {
	result, err := r.run(rc)
	if err = cmp.Or(rc.params.err, err); err != nil {
		return nil, errors.Join(err, rc.Store.Memos.Remove(rc.ctx, claim.Kind, claim.Key))
	}
	text, _ := json.Marshal(result) // an actionResult has only texts and numbers
	claim.Value = string(text)
	_ = rc.Store.Memos.Change(rc.ctx, claim) // the action has worked, and a repetition gets a conflict
	return result, nil
}
