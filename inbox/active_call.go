package inbox

// The inbox records each handled message, and skips one that has a record. A message that is set aside ([SetAside]) is
// to be sent again later, so it must get no record, and the marks that it has moved must go back. But the user's
// function then returns nil, as after a success. This file lets the code around that function learn the difference.
//
// The function's context leads to its call. A user may pass another context on, so a call can also be found by its
// transaction and by its message.

import (
	"cmp"
	"context"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// activeCall is one running call of the user's function: fn of Once or After, or a Batch's Each or All.
type activeCall struct {
	ctx      context.Context // the one that the function has received, which carries this call
	recorded bool            // the inbox has found its messages new; false with Batch.NoRecords
	aside    atomic.Bool     // the function has called SetAside
	outer    *activeCall     // the call in which this one is nested

	savepointIn atomic.Pointer[any] // the key of the transaction in which it has set a savepoint, if it has
}

type callKey struct{}

// activeCalls finds the innermost call by a transactionKey, a messageKey or a *holdfast.Message.
var activeCalls sync.Map

// transactionKey identifies a transaction, however often the user wraps it with a store's Tx.
type transactionKey struct{ handle any }

// keyOfTransaction returns a transactionKey, or nil if tx has no identity.
func keyOfTransaction(tx any) any {
	if wrapper, ok := tx.(interface{ Unwrap() any }); ok {
		tx = wrapper.Unwrap()
	}
	if tx == nil || !reflect.ValueOf(tx).Comparable() {
		return nil
	}
	return transactionKey{tx}
}

// beginCall registers a call for some messages, and returns the context to give to the user's function. tx is nil if
// the call has no transaction. Call end when that function has returned.
func beginCall(ctx context.Context, tx any, messages ...messageKey) (inner context.Context, c *activeCall, end func()) {
	var keys []any
	txKey := keyOfTransaction(tx)
	if txKey != nil {
		keys = append(keys, txKey)
	}
	if m := handlercall.MemoOf(ctx).Message(); m != nil {
		keys = append(keys, m)
	}
	c = &activeCall{outer: cmp.Or(callIn(ctx), callBy(txKey))}
	for _, key := range messages {
		keys = append(keys, key)
		c.recorded = c.recorded || key.id != ""
	}
	c.ctx = context.WithValue(ctx, callKey{}, c)
	replaced := make([]*activeCall, len(keys))
	for i, key := range keys {
		previous, _ := activeCalls.Swap(key, c)
		replaced[i], _ = previous.(*activeCall)
	}
	return c.ctx, c, func() {
		for i, key := range keys {
			if c.isNestedIn(replaced[i]) { // any other call may have ended by now
				activeCalls.CompareAndSwap(key, c, replaced[i])
			} else {
				activeCalls.CompareAndDelete(key, c)
			}
		}
	}
}

func (c *activeCall) isNestedIn(other *activeCall) bool {
	return c.outer != nil && (c.outer == other || c.outer.isNestedIn(other))
}

func callIn(ctx context.Context) *activeCall {
	c, _ := ctx.Value(callKey{}).(*activeCall)
	return c
}

func callBy(key any) *activeCall {
	found, _ := activeCalls.Load(key)
	c, _ := found.(*activeCall)
	return c
}

// callContext returns the context in which the inbox keeps its notes on the running call. That is ctx, unless the user
// has passed another one than the function received. Only its values are of use.
func callContext(ctx context.Context, tx any) context.Context {
	given, inTx := callIn(ctx), callBy(keyOfTransaction(tx))
	if inTx != nil && (given == nil || inTx.isNestedIn(given)) {
		return inTx.ctx
	}
	return ctx
}

// messageContext is callContext for a caller who also has the message. That finds a call without a transaction, and a
// handler that has moved a mark outside of any call.
func messageContext(ctx context.Context, tx any, consumer string, m *holdfast.Message) context.Context {
	if callIn(ctx) != nil {
		return callContext(ctx, tx)
	}
	inTx := callBy(keyOfTransaction(tx))
	ofMessage := callBy(m)
	if ofMessage == nil && handlercall.MemoOf(ctx).Message() != m { // otherwise a call with its id is another delivery's
		ofMessage = cmp.Or(callBy(messageKey{consumer, m.ID}), callBy(messageKey{consumer, messageID(m)}))
	}
	switch {
	case ofMessage != nil && (inTx == nil || ofMessage.isNestedIn(inTx)):
		return ofMessage.ctx
	case inTx != nil:
		return inTx.ctx
	}
	if found, ok := memosByMessage.Load(weak.Make(m)); ok {
		if memo := found.(weak.Pointer[handlercall.Memo]).Value(); memo.Message() == m { // a consumer reuses its memos
			return handlercall.WithMemo(ctx, memo)
		}
	}
	return ctx
}

// memosByMessage finds the state of a handler that has changed a mark. Nothing tells this package when the handler
// returns, so both pointers are weak, and an entry lasts as long as its message.
var memosByMessage sync.Map // of weak.Pointer[holdfast.Message] to weak.Pointer[handlercall.Memo]

func rememberMemo(memo *handlercall.Memo) {
	m := memo.Message()
	if m == nil {
		return
	}
	key := weak.Make(m)
	if _, known := memosByMessage.Swap(key, weak.Make(memo)); !known {
		runtime.AddCleanup(m, func(key weak.Pointer[holdfast.Message]) { memosByMessage.Delete(key) }, key)
	}
}

// flagSetAside flags the call that sets a message aside, and all calls around it. If any of them recorded the message,
// it would be skipped as a duplicate when it is sent again.
func flagSetAside(ctx context.Context) {
	for call := callIn(ctx); call != nil; call = call.outer {
		call.aside.Store(true)
	}
}
