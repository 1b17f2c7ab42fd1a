package testenv

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// PostJSON returns the body of the response, or the text of the error.
func PostJSON(url, body string) string {
	return bodyOf(http.Post(url, "application/json", strings.NewReader(body)))
}

// AwaitPage polls url until the page contains text, and returns that page. If the time runs out, it logs the last page
// and fails the test.
func AwaitPage(t testing.TB, within time.Duration, url, text string) (page string) {
	t.Helper()
	defer func() {
		if !strings.Contains(page, text) {
			t.Log(page)
		}
	}()
	Eventually(t, within, text+" at "+url, func() bool {
		page = bodyOf(http.Get(url))
		return strings.Contains(page, text)
	})
	return page
}

func bodyOf(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // after an error, the caller will not find the text that it expects
	return string(body)
}
