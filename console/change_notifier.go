package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

const (
	// changePollInterval is how often the store is asked for changes while pages are open, however many they are.
	changePollInterval = 2 * time.Second

	// maxStreamDuration ends a stream, so that the browser has to authenticate again.
	maxStreamDuration = 5 * time.Minute
)

// changeNotifier tells open pages when to refresh. It computes a token: a short hash of the things that pages show.
// Each page is rendered with a token, listens to [streamChanges], and fetches itself again if it hears another one.
type changeNotifier struct {
	store       *failures.Store
	lookSummary func(context.Context) string // see [console.lookSummary]
	mirror      *failures.Mirror             // nil unless the store is a temporary copy
	cannotWrite func() *incident.Incident    // its result is set while the server cannot write

	pollMu   sync.Mutex
	polledAt time.Time
	token    atomic.Pointer[string]
}

// cachedToken returns the last token without asking the store, or "none" before the first poll. If the token is
// outdated, a page refreshes once more than it needs to.
func (cn *changeNotifier) cachedToken() string { return *cmp.Or(cn.token.Load(), new("none")) }

// currentToken returns the token, and computes it again if it is older than changePollInterval. The token changes with
// the store and the brokers. It also changes once a minute, so that the ages on a page stay right.
func (cn *changeNotifier) currentToken() string {
	cn.pollMu.Lock()
	defer cn.pollMu.Unlock()
	if time.Since(cn.polledAt) >= changePollInterval {
		cn.polledAt = time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), changePollInterval)
		defer cancel()
		brokerSummary := cn.lookSummary(ctx)
		storeVersion, err := cn.store.ChangeCount(ctx)
		var mirrorStatus failures.MirrorStatus
		if cn.mirror != nil {
			cn.mirror.Visit() // a page is open, so the mirror should count the messages that the copy lacks
			mirrorStatus = cn.mirror.Status()
		}
		storeAnswers := err == nil
		canWrite := cn.cannotWrite() == nil
		minute := time.Now().Unix() / 60
		token := digest(fmt.Sprint(storeVersion, storeAnswers, canWrite, mirrorStatus, brokerSummary, minute))[:12]
		cn.token.Store(&token)
	}
	return cn.cachedToken()
}

// streamChanges sends the token as a server-sent event at each poll, even if it has not changed. So a page that hears
// nothing knows that the server is gone.
func streamChanges(rc *requestContext) (rawResponse, error) {
	return func() error {
		rc.w.Header().Set("Content-Type", "text/event-stream")
		rc.w.Header().Set("X-Accel-Buffering", "no") // or nginx would buffer the events
		out := http.NewResponseController(rc.w)
		end := time.After(maxStreamDuration)
		for {
			// Without a new deadline, the HTTP server's WriteTimeout would end the stream.
			_ = out.SetWriteDeadline(time.Now().Add(5 * changePollInterval))
			// "retry" makes the browser reconnect 1000 ms after the stream has ended.
			_, err := fmt.Fprintf(rc.w, "retry: 1000\ndata: %s\n\n", rc.notifier.currentToken())
			if err == nil {
				err = out.Flush()
			}
			if err != nil { // the client has left
				return nil
			}
			select {
			case <-time.After(changePollInterval):
			case <-end:
				return nil
			case <-rc.ctx.Done():
				return nil
			}
		}
	}, nil
}
