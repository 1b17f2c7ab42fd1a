package sidecar

import (
	"errors"
	"net/http"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestServicesNameTheirGroup(t *testing.T) {
	line := parseResponse([]byte(`{"verdict":"park","group":"bank"}`))
	_, ofWorker := line.result(&holdfast.Message{}, false)
	_, ofHTTP := new(endpoint).readResponse(t.Context(), &holdfast.Message{},
		&http.Response{StatusCode: http.StatusConflict, Header: http.Header{"Holdfast-Group": {"bank"}}, Body: http.NoBody})
	for _, err := range []error{ofWorker, ofHTTP} {
		var named interface{ HoldfastGroup() string }
		if !errors.As(err, &named) || named.HoldfastGroup() != "bank" || verdictOf(err) != "park" {
			t.Errorf("%v has lost its group or its verdict", err)
		}
	}
}
