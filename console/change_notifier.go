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
	"github.com/holdfast-mq/holdfast/internal/incident"
)

const (
	// changePollInterval is how often the store is asked for changes while pages are open, however many they are.
	changePollInterval = 2 * time.Second

	// maxStreamDuration ends a stream, so that the browser has to authenticate again.
	maxStreamDuration = 5 * time.Minute
)

// changeNotifier tells open pages when to refresh.
type changeNotifier struct {
	store  *failures.Store
	poller *queuePoller
	mirror *failures.Mirror // may be nil
	outage func() *incident.Incident

	pollMu   sync.Mutex
	polledAt time.Time
	token    atomic.Pointer[string]
}

// cachedToken returns the token without asking the store. If it is outdated, the page is fetched once more than it needs to be.
func (cn *changeNotifier) cachedToken() string { return *cmp.Or(cn.token.Load(), new("none")) }

// currentToken returns a token that changes with the store and the brokers, and once a minute for the ages on a page.
func (cn *changeNotifier) currentToken() string {
	cn.pollMu.Lock()
	defer cn.pollMu.Unlock()
	if time.Since(cn.polledAt) >= changePollInterval {
		cn.polledAt = time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), changePollInterval)
		defer cancel()
		n, err := cn.store.Pulse(ctx)
		var copied failures.MirrorStatus
		if cn.mirror != nil {
			cn.mirror.Visit() // a page is open
			copied = cn.mirror.Status()
		}
		cn.token.Store(new(digest(fmt.Sprint(n, err == nil, cn.outage() == nil, copied, cn.poller.digest(), time.Now().Unix()/60))[:12]))
	}
	return cn.cachedToken()
}

// streamChanges sends the token at each poll. A page that hears nothing knows that the server is gone.
func streamChanges(rc *requestContext) (rawResponse, error) {
	return func() error {
		rc.w.Header().Set("Content-Type", "text/event-stream")
		rc.w.Header().Set("X-Accel-Buffering", "no") // for nginx
		out, end := http.NewResponseController(rc.w), time.After(maxStreamDuration)
		for {
			_ = out.SetWriteDeadline(time.Now().Add(5 * changePollInterval)) // a server's own limit would end the stream
			if _, err := fmt.Fprintf(rc.w, "retry: 1000\ndata: %s\n\n", rc.notifier.currentToken()); err != nil || out.Flush() != nil {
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
