package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestErasePreviewsAndKeepsTheValueOutOfURLs(t *testing.T) {
	h := newHandler(t)
	for _, c := range [][3]string{
		{"/erase", `{"value":"c42@x"}`, "Record this result"}, // nothing matches
		{"/erase", `{"value":"c42@x"}`, "Cancel</a>"},
		{"/erase", `{"value":"c42@x"}`, "Erase data</a>"},
		{"/erase", `{"value":"c42@x","confirm":true}`, "Erased 0 messages"},
		{"/erase", `{"value":"c42@x"}`, `name="hash"`},
		{"/erase", `{"value":"c42@x","confirm":true,"hash":"0123456789ab"}`, "changed since the preview"},
		{"/api/v1/erase", `{"value":"c42@x"}`, `"erased":false`},
		{"/api/v1/erase?value=c42@x", `{}`, "URLs are logged"},
	} {
		r, out := httptest.NewRequestWithContext(t.Context(), http.MethodPost, c[0], strings.NewReader(c[1])), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+secretOf("admin"))
		if h.ServeHTTP(out, r); !strings.Contains(out.Body.String(), c[2]) {
			t.Errorf("%v: got %s", c, out.Body)
		}
	}
}
