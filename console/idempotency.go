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

// A double click or a client's retry must not run an action twice. So a POST may carry an idempotency key. The first
// request with a key claims it by adding a memo. The memo's value is a random id while the action runs, and then the
// action's result as JSON. A repeated request waits for that result.

const (
	idempotencyKind = "request"
	idempotencyTTL  = 24 * time.Hour

	// idempotencyWait is how long a repeated request waits for the result of the first.
	idempotencyWait = 30 * time.Second
)

// acceptsIdempotencyKey reports whether the route is an action of a user with a role, whose result can be stored.
func (r route) acceptsIdempotencyKey() bool {
	return r.method == http.MethodPost && r.role >= Reader && r.result == reflect.TypeFor[actionResult]()
}

// runIdempotent runs an action, unless this user has sent the same request with the same key before. Then it returns
// the first result. If the action fails, the key is free again.
func (rc *requestContext) runIdempotent(key string, r route) (result any, err error) {
	claim := failures.Memo{
		Kind:  idempotencyKind,
		Key:   digest(digest(rc.user.Name) + digest(key) + digest(rc.r.URL.Path) + rc.params.form.Encode()),
		Value: randomID(),
		Until: time.Now().Add(idempotencyTTL),
	}
	began := time.Now()
	for {
		stored, err := rc.Store.Memos.Add(rc.ctx, claim) // returns the earlier memo, if there is one
		if err != nil {
			return nil, err
		}
		if stored.Value == claim.Value {
			return runClaimed(rc, claim, r)
		}
		var firstResult actionResult
		if err := json.Unmarshal([]byte(stored.Value), &firstResult); err == nil { // the first request has finished
			if resubmitsCancelledDraft(rc, r, firstResult) {
				// The new key is derived from the old one, so a double click still makes only one new plan.
				return rc.runIdempotent(fmt.Sprint(key, " after ", firstResult.Plan), r)
			}
			return firstResult, nil
		}
		if time.Since(began) > idempotencyWait || rc.r.Context().Err() != nil {
			return nil, httpErrorf(http.StatusConflict, "the same request is still at work, or its server has ended: see the audit log")
		}
		<-time.After(200 * time.Millisecond)
	}
}

// resubmitsCancelledDraft reports whether a user has made a plan, has cancelled it, and has gone back to submit the
// same form again. They want a new plan, and not the page of the cancelled one.
func resubmitsCancelledDraft(rc *requestContext, r route, firstResult actionResult) bool {
	if rc.isAPI || r.path != "plans" {
		return false
	}
	p, err := rc.scopedStore.Plans.Get(rc.ctx, firstResult.Plan)
	return err == nil && p.Stage == failures.Cancelled
}

// runClaimed runs the action whose key this request has claimed. It stores the result in the claim, or frees the key.
func runClaimed(rc *requestContext, claim failures.Memo, r route) (any, error) {
	result, err := r.run(rc)
	err = cmp.Or(rc.params.err, err) // an invalid parameter counts as a failure too
	if err != nil {
		return nil, errors.Join(err, rc.Store.Memos.Remove(rc.ctx, claim.Kind, claim.Key))
	}
	text, _ := json.Marshal(result) // an actionResult has only texts and numbers
	claim.Value = string(text)
	// The action has worked, so an error here is not reported. A repeated request then gets a conflict.
	_ = rc.Store.Memos.Change(rc.ctx, claim)
	return result, nil
}
