package sidecar

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
)

func TestHTTP_uses_no_connection_again_after_a_server_error(t *testing.T) {
	var peers sync.Map
	h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, r *http.Request) {
		if _, again := peers.LoadOrStore(r.RemoteAddr, true); again {
			t.Error("a message was sent on a connection that the server may be closing")
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	for range 3 {
		if _, err := h(t.Context(), message()); verdictOf(err) != "retry" {
			t.Errorf("%s, %v", verdictOf(err), err)
		}
	}
}

func TestHTTP_spends_no_attempt_when_an_idle_connection_closes(t *testing.T) {
	for name, end := range map[string]func(http.ResponseWriter){
		"in silence": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"with 408": func(w http.ResponseWriter) {
			w.Header().Set("Connection", "close")
			w.WriteHeader(http.StatusRequestTimeout)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var peers sync.Map
			var marked atomic.Int64
			h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPost && string(body) != "the body" {
					t.Errorf("the body is %q", body)
				}
				if _, again := peers.LoadOrStore(r.RemoteAddr, true); again {
					end(w)
				} else if r.Header.Get("Holdfast-Redelivered") == "true" {
					marked.Add(1)
				}
			})
			m := message()
			m.Redelivered = false
			for range 3 {
				if _, err := h(t.Context(), m); err != nil {
					t.Errorf("%s, %v", verdictOf(err), err)
				}
			}
			if marked.Load() != 2 {
				t.Errorf("%d repetitions were marked, want 2", marked.Load())
			}
		})
	}
}

func TestHTTP_blames_a_message_that_ends_the_service_on_a_kept_connection(t *testing.T) {
	var calls atomic.Int64
	s := httptest.NewUnstartedServer(nil)
	s.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if calls.Add(1) > 1 {
			_ = s.Listener.Close()
			panic(http.ErrAbortHandler)
		}
	})
	s.Start()
	defer s.Close()
	h, err := HTTP(HTTPConfig{URL: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"done", "suspect", "away"} {
		if _, err := h(t.Context(), message()); verdictOf(err) != want {
			t.Errorf("%s, want %s: %v", verdictOf(err), want, err)
		}
	}
}
