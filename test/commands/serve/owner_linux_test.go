//go:build servers

package serve

import (
	"errors"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// ownerSite is a machine that cannot name the users who connect. They differ only in their homes.
type ownerSite struct {
	t            *testing.T
	owner, other *host
	home, url    string
}

func newOwnerSite(t *testing.T) *ownerSite {
	t.Parallel()
	dir := t.TempDir()
	s := &ownerSite{t: t, home: t.TempDir(), url: "http://" + testenv.FreeAddress(t)}
	s.owner = &host{t: t, dir: dir, env: []string{"HOLDFAST_BROKER=" + app.LocalBroker, "HOME=" + s.home, "TMPDIR=" + t.TempDir()}}
	s.other = &host{t: t, dir: dir, env: []string{"HOLDFAST_BROKER=" + app.LocalBroker, "HOME=" + t.TempDir()}}
	s.owner.run(testenv.ExitOK, "consume --queue shop/orders --declare --until-idle 100ms --exec true")
	return s
}

func (s *ownerSite) start(cmd *exec.Cmd) *process {
	log, err := os.CreateTemp(s.t.TempDir(), "log")
	must(s.t, err)
	p := &process{s.t, cmd, log.Name()}
	cmd.Stdout, cmd.Stderr = log, log
	must(s.t, errors.Join(cmd.Start(), log.Close()))
	s.t.Cleanup(func() {
		if p.kill(); s.t.Failed() {
			s.t.Log(p.log())
		}
	})
	return p
}

// startConsole hides the kernel's tables of sockets from this one process.
func (s *ownerSite) startConsole(line string) *process {
	mount := []string{"--mount", "--map-root-user", "sh", "-ec", `mount -t tmpfs tmpfs /proc/$$/net; exec "$@"`, "-"}
	if os.Geteuid() == 0 {
		mount = slices.Delete(mount, 1, 2)
	}
	if out, err := exec.Command("unshare", append(slices.Clone(mount), "true")...).CombinedOutput(); err != nil {
		testenv.Skip(s.t, "a mount namespace", string(out))
	}
	inner := s.owner.command(append(strings.Fields(line), "--listen", strings.TrimPrefix(s.url, "http://"))...)
	cmd := exec.Command("unshare", slices.Concat(mount, inner.Args)...)
	cmd.Dir, cmd.Env = inner.Dir, append(inner.Env, "PATH="+os.Getenv("PATH"))
	return s.awaitConsole(s.start(cmd))
}

func (s *ownerSite) awaitConsole(p *process) *process {
	s.awaitOutput(p, s.url+"/")
	testenv.Eventually(s.t, patience, "the store is open", func() bool { return !strings.Contains(p.get("/health"), "opening the failure store") })
	return p
}

func (s *ownerSite) awaitOutput(p *process, text string) {
	s.t.Helper()
	testenv.Eventually(s.t, patience, "it has printed "+text, func() bool { return strings.Contains(p.log(), text) })
}

var signInLink = regexp.MustCompile(`http://\S+once=[\w-]+`)

// wantStatus opens a URL in a new browser.
func (s *ownerSite) wantStatus(url string, want int) {
	s.t.Helper()
	jar, err := cookiejar.New(nil)
	must(s.t, err)
	response, err := (&http.Client{Jar: jar}).Get(url)
	must(s.t, err)
	if must(s.t, response.Body.Close()); response.StatusCode != want {
		s.t.Errorf("%s gives status %d, want %d", url, response.StatusCode, want)
	}
}

func (s *ownerSite) keyFiles() []string {
	files, err := filepath.Glob(filepath.Join(s.home, ".local/state/holdfast/consoles/*"))
	must(s.t, err)
	return files
}

const serveOrders = "serve --ingest shop/orders --store " + app.LocalStore

func TestOwner_signs_in_with_links_where_users_have_no_name(t *testing.T) {
	for name, line := range map[string]string{"serve": serveOrders, "console": "console"} {
		t.Run(name, func(t *testing.T) {
			s := newOwnerSite(t)
			p := s.startConsole(line)
			link := signInLink.FindString(p.log())
			s.wantStatus(s.url, http.StatusForbidden)
			s.wantStatus(link, http.StatusOK)
			s.wantStatus(link, http.StatusForbidden)

			login := s.owner.run(testenv.ExitOK, "login "+s.url, "admin")
			s.wantStatus(signInLink.FindString(login), http.StatusOK)
			if _, err := os.Stat(filepath.Join(s.home, ".config/holdfast/logins.json")); (err == nil) != (name == "serve") {
				t.Errorf("only a lasting console is worth a saved login: %v", err)
			}
			s.other.run(testenv.ExitUnreachable, "login "+s.url, "cannot tell which user you are")

			secret, err := os.ReadFile(s.keyFiles()[0])
			must(t, err)
			p.stop()
			if strings.Contains(p.log()+login, strings.TrimSpace(string(secret))) || len(s.keyFiles()) > 0 {
				t.Errorf("the key was printed, or its file stays: %v", s.keyFiles())
			}
		})
	}
}

func TestOwner_has_consumers_that_report_while_others_only_obey(t *testing.T) {
	s := newOwnerSite(t)
	s.startConsole(serveOrders)
	consume := strings.Fields("consume --queue shop/orders --exec true --serve " + s.url)
	own, other := s.start(s.owner.command(consume...)), s.start(s.other.command(consume...))
	s.awaitOutput(other, "obeys a pause, but no rate limit")
	testenv.Eventually(t, patience, "the owner's consumer reports", func() bool {
		out, _ := s.owner.command("queue", "show", "shop/orders", "--output", "json", "--store", s.url).Output() // serve may not know the queue yet
		return strings.Contains(string(out), `"reporting":1`)
	})
	s.other.run(testenv.ExitUnreachable, "queue pause shop/orders --why test --store "+s.url, "cannot tell which user you are")
	s.owner.run(testenv.ExitOK, "queue pause shop/orders --why test --store "+s.url, "1 of 1 replica known to serve")
	s.awaitOutput(own, "paused by an operator")
	s.awaitOutput(other, "paused by an operator")
}

func TestOwner_can_admit_all_local_users(t *testing.T) {
	s := newOwnerSite(t)
	p := s.startConsole(serveOrders + " --all-local-users")
	s.wantStatus(s.url, http.StatusOK)
	if out := s.other.run(testenv.ExitOK, "login "+s.url, "admin"); signInLink.MatchString(p.log()+out) || len(s.keyFiles()) > 0 {
		t.Errorf("there is a link or a key: %s", out)
	}
}

func TestOwner_needs_no_link_where_users_have_names(t *testing.T) {
	s := newOwnerSite(t)
	p := s.awaitConsole(s.start(s.owner.command(strings.Fields(serveOrders + " --listen " + strings.TrimPrefix(s.url, "http://"))...)))
	s.wantStatus(s.url, http.StatusOK)
	if out := s.owner.run(testenv.ExitOK, "login "+s.url, "admin"); signInLink.MatchString(p.log()+out) || len(s.keyFiles()) > 0 {
		t.Errorf("there is a link or a key: %s", out)
	}
}
