package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/credentials"
)

func TestOpen_refuses_a_wrong_management_URL_without_showing_it(t *testing.T) {
	for _, conf := range []Config{
		{URL: "amqp://127.0.0.1:1", Management: "ftp://svc:hunter2@127.0.0.1:1"},
		{URL: "amqps://svc:hunter2@rabbit.invalid", Management: "http://rabbit.invalid"}, // the password would travel in clear
	} {
		_, err := Open(t.Context(), conf)
		if !errors.Is(err, broker.ErrConfig) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: %v", conf, err)
		}
	}
}

func TestManagementAPI_gets_the_brokers_login_unless_it_has_its_own(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		_, _ = fmt.Fprintf(w, `{"name": "q", "type": %q}`, user)
	}))
	defer api.Close()
	rotating := credentials.FromFunc(func(context.Context) (user, password string, err error) {
		return "rotating", "x", nil
	})
	for want, conf := range map[string]Config{
		"service":  {Management: api.URL},
		"rotating": {Management: api.URL, Credentials: rotating},
		"own":      {Management: strings.Replace(api.URL, "//", "//own:x@", 1), Credentials: rotating},
	} {
		conf.URL = "amqp://service:x@127.0.0.1:1"
		b, err := Open(t.Context(), conf)
		if err != nil {
			t.Fatal(err)
		}
		if q, err := b.api.queue(t.Context(), "q"); err != nil || q.Type != want {
			t.Errorf("want the user %s, got %+v, %v", want, q, err)
		}
		_ = b.Close()
	}
}
