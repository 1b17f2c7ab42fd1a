package jetstreamops

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func (s *site) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, testenv.Command(s), strings.Fields(line)...)
	cmd.Dir = s.dir
	cmd.Env = append([]string{"HOLDFAST_BROKER=" + s.url, "TMPDIR=" + s.dir}, s.env...)
	return cmd
}

func (s *site) try(line string) (out string, code int) {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	cmd := s.command(ctx, line)
	text, _ := cmd.CombinedOutput() // the code says it
	return string(text), cmd.ProcessState.ExitCode()
}

// run wants an exit code, and each of the texts in the output. A text after "!" must not be there.
func (s *site) run(code int, line string, texts ...string) {
	s.Helper()
	out, got := s.try(line)
	s.Logf("holdfast %s\n%s", line, out)
	if got != code {
		s.Fatalf("exit code %d, not %d", got, code)
	}
	for _, text := range texts {
		if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(strings.Join(strings.Fields(out), " "), bare) == absent {
			s.Errorf("holdfast %s does not fit %q", line, text)
		}
	}
}

func (s *site) awaitOutput(line, text string) {
	s.Helper()
	var out string
	defer func() { s.Logf("holdfast %s\n%s", line, out) }()
	s.eventually(line+" says "+text, func() bool {
		out, _ = s.try(line)
		return strings.Contains(out, text)
	})
}

// start runs a command until stop is called or the test ends.
func (s *site) start(line string) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	cmd := s.command(ctx, line)
	cmd.Stderr = s.Output()
	cmd.WaitDelay = patience
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	s.must(cmd.Start())
	stop = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // it reports the cancellation
	})
	s.Cleanup(stop)
	return stop
}

// startServe drains a dead-letter queue into a store, which later commands use.
func (s *site) startServe(deadLetters string) (stop func()) {
	config := "store: {url: 'sqlite:store.db'}\nbrokers: {default: {dead_letters: [" + deadLetters + "]}}\n"
	s.must(os.WriteFile(filepath.Join(s.dir, "serve.yaml"), []byte(config), 0o600))
	s.env = []string{"HOLDFAST_STORE=sqlite:store.db"}
	return s.start("serve --config serve.yaml --log-level warn --listen " + testenv.FreeAddress(s))
}

// startSidecar puts a sidecar of ORDERS/billing before the service's handler.
func (v *service) startSidecar() (stop func()) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method != http.MethodOptions && !v.process(body) {
			http.Error(w, "card declined", http.StatusConflict)
		}
	}))
	v.Cleanup(server.Close)
	return v.start("consume --queue ORDERS/billing --brake 0 --log-level error --http " + server.URL + " --health-addr " + testenv.FreeAddress(v))
}

// console is a running holdfast console.
type console struct {
	*site
	address string
}

func (s *site) startConsole() console {
	at := testenv.FreeAddress(s)
	s.start("console --listen " + at)
	return console{s, "http://" + at}
}

func (c console) await(path, text string) (page string) {
	c.Helper()
	defer func() {
		if !strings.Contains(page, text) {
			c.Log(page)
		}
	}()
	c.eventually(text+" at "+path, func() bool {
		page = bodyOf(http.Get(c.address + path))
		return strings.Contains(page, text)
	})
	return page
}

func (c console) post(path, body string) string {
	answer := bodyOf(http.Post(c.address+"/api/v1"+path, "application/json", strings.NewReader(body)))
	c.Log(answer)
	return answer
}

func bodyOf(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // the caller misses its text
	return string(body)
}
