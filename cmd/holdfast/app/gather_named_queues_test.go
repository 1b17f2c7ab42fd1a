package app

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func namedQueuesAt(t *testing.T, handler http.HandlerFunc) NamedQueues {
	api := httptest.NewServer(handler)
	t.Cleanup(api.Close)
	return NamedQueues{Config: Config{URL: "amqp://127.0.0.1:1/", Management: strings.Replace(api.URL, "//", "//u:p@", 1)}, Names: []string{"orders"}}
}

func TestNamedQueues_does_not_begin_a_watch_that_cannot_end_in_time(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), DefaultObserve-1)
	defer cancel()
	facts, err := namedQueuesAt(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "overview") {
			fmt.Fprint(w, "{}")
			return
		}
		fmt.Fprint(w, "[]")
	}).Gather(ctx)
	if err != nil || ctx.Err() != nil || facts.RabbitMQ == nil || facts.Before != nil {
		t.Errorf("%v, %v: %+v", err, ctx.Err(), facts)
	}
}

func TestNamedQueues_gives_up_on_an_API_that_hangs(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), DefaultObserve/100)
	defer cancel()
	_, err := namedQueuesAt(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }).Gather(ctx)
	if !errors.Is(err, broker.ErrUnreachable) {
		t.Error(err)
	}
}
