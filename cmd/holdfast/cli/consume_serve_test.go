package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// reportedServe answers each report with its status, and with a pause if that is 200.
type reportedServe struct {
	url     string
	status  atomic.Int64
	reports syncBuffer
}

func newReportedServe(t *testing.T, status int64) *reportedServe {
	s := &reportedServe{}
	s.status.Store(status)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(&s.reports, r.Body)
		w.WriteHeader(int(s.status.Load()))
		_, _ = io.WriteString(w, `{"paused":true,"interval_seconds":5,"error":"its reason"}`)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func TestConsume_check_asks_serve(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status          int64
		required, fails bool
		says            string
	}{
		{http.StatusOK, true, false, "an operator has paused orders"},
		{http.StatusUnauthorized, true, true, "token"},
		{http.StatusUnauthorized, false, true, "token"},
		{http.StatusNotFound, true, true, "its reason"},
		{http.StatusNotFound, false, false, "would miss a pause"},
		{http.StatusServiceUnavailable, true, true, "would take no messages"},
		{http.StatusServiceUnavailable, false, false, "would miss a pause"},
	} {
		serve := newReportedServe(t, c.status)
		got := newFake(t).run("consume", "--queue", "orders", "--exec", "exit 0", "--check", "--serve", serve.url, fmt.Sprint("--serve-required=", c.required))
		if (got.code != cmdutil.ExitOK) != c.fails || !strings.Contains(got.errOut, c.says) {
			t.Errorf("%+v: exit code %d\n%s", c, got.code, got.errOut)
		}
		if sent := serve.reports.String(); !strings.Contains(sent, `"check":true`) {
			t.Errorf("%+v: serve would list a replica for %q", c, sent)
		}
	}
}

// A package's start returns at the line "attached", and then the program answers its own probes.
func TestConsume_is_not_ready_before_a_required_serve_has_answered(t *testing.T) {
	t.Parallel()
	serve := newReportedServe(t, http.StatusNotFound)
	address := testenv.FreeAddress(t)
	var out, errOut syncBuffer
	input, program := io.Pipe()
	env := newFake(t).env
	env.Args = []string{"consume", "--stdio", "--listen", address, "--serve", serve.url, "--serve-required"}
	env.Stdin = io.MultiReader(strings.NewReader(`{"protocol":2,"queues":{"orders":{}}}`+"\n"), input)
	env.Stdout = &out
	env.Stderr = &errOut
	ended := make(chan int)
	go func() { ended <- Run(t.Context(), env) }()
	defer func() {
		_ = program.Close()
		<-ended
	}()
	probe := func(path string, status int, says string) {
		t.Helper()
		if code, answer := httpGet(t, "http://"+address+path); code != status || !strings.Contains(answer, says) || strings.Contains(answer, "its reason") {
			t.Errorf("%s says %d, %s", path, code, answer)
		}
	}

	testenv.Eventually(t, time.Minute, "it is attached", func() bool { return strings.Contains(errOut.String(), "holdfast: attached") })
	probe("/ready", http.StatusServiceUnavailable, `"reason":"waiting_for_serve"`)
	probe("/health", http.StatusServiceUnavailable, "waiting_for_serve")
	probe("/live", http.StatusOK, "")
	probe("/health/ready", http.StatusServiceUnavailable, `"reason":"waiting_for_serve"`)
	probe("/health/live", http.StatusOK, "")
	if strings.Contains(out.String(), `"attached"`) {
		t.Errorf("the program was told %s", &out)
	}
	serve.status.Store(http.StatusOK)
	testenv.Eventually(t, time.Minute, "the program is told", func() bool { return strings.Contains(out.String(), `{"attached":true}`) })
	probe("/ready", http.StatusOK, "")
	probe("/health", http.StatusOK, "paused")
}
