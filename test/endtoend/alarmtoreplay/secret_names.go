package alarmtoreplay

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// SecretNames is a broker that has several names for one queue. The queue must not exist yet.
type SecretNames struct {
	Broker string
	Env    []string

	// Declared is the name that the program uses, and Resolved the one that failed messages have.
	Declared, Resolved string

	// Others are further names of the queue. Pattern has a wildcard, and matches Declared but not Resolved.
	Others  []string
	Pattern string
}

const (
	secretToken    = "kqzvwhrtbnmd"
	secretPatience = 2 * time.Minute
)

// secretSite runs commands in one folder, which has serve's file.
type secretSite struct {
	SecretNames
	testenv.CLI
	t         *testing.T
	dir       string
	variables []string
}

// RunSecretNames checks that the commands, serve and a consumer apply sensitive_keys to each name of a queue.
func RunSecretNames(t *testing.T, names SecretNames) {
	s := &secretSite{SecretNames: names, t: t, dir: t.TempDir()}
	s.CLI = testenv.CLI{T: t, Patience: secretPatience, Command: s.command}

	s.failOne(s.Declared)
	s.Run(0, []string{"peek", s.Declared}, secretToken)
	s.variables = []string{"HOLDFAST_CONFIG=serve.yaml"}
	for _, name := range append([]string{s.Declared, s.Resolved, s.Pattern}, s.Others...) {
		s.writeRule(name)
		s.Run(0, []string{"peek", s.Declared}, "(hidden)", "!"+secretToken)
	}

	s.variables = []string{"HOLDFAST_STORE=sqlite:store.db"}
	s.serveUntil(s.Pattern, `"waiting":1`)
	s.checkStoredIsHidden()

	s.failOne(s.Declared)
	s.serveUntil(s.Declared, `"secrets_dropped":1`)
	s.serveUntil(s.Declared, `"arrived":1`)

	s.variables = nil
	s.failOne(s.Declared, "--sensitive-keys=queue:"+s.Resolved)
	s.failOne(s.Resolved, "--sensitive-keys=queue:"+s.Declared)
	s.failOne(s.Resolved, "--sensitive-keys=queue:"+s.Pattern)
	s.Run(0, []string{"parked", s.Declared, "--no-store", "--output=json"}, `"failed":1`, "!"+secretToken)
}

// RunEarlierSecrets checks that a rule also hides a message that was stored before it, from commands that open no broker.
func RunEarlierSecrets(t *testing.T, names SecretNames) {
	s := &secretSite{SecretNames: names, t: t, dir: t.TempDir(), variables: []string{"HOLDFAST_STORE=sqlite:store.db"}}
	s.CLI = testenv.CLI{T: t, Patience: secretPatience, Command: s.command}
	s.failOne(s.Declared)
	s.serveUntilPrinted("another", "1 of 1 message", "messages", "queue:"+s.Declared) // The store now knows both names.
	s.Run(0, []string{"show", "1"}, secretToken, "holdfast replay")

	s.writeRule(s.Declared)
	s.variables = append(s.variables, "HOLDFAST_CONFIG=serve.yaml")
	s.Run(0, []string{"show", "1"}, "!"+secretToken)
	s.variables = s.variables[:1]

	s.serveUntilPrinted(s.Declared, "never sent again", "groups")
	s.checkStoredIsHidden()
	s.serveUntil(s.Declared, `"waiting":1`)
}

func (s *secretSite) checkStoredIsHidden() {
	s.Run(0, []string{"show", "1"}, "!"+secretToken, "!holdfast replay")
	s.Run(0, []string{"messages"}, "!"+secretToken, "!holdfast replay")
	s.Run(0, []string{"groups"}, "never sent again", "!"+secretToken, "!holdfast replay")
}

func (s *secretSite) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, testenv.Command(s.t), args...)
	cmd.Dir = s.dir
	cmd.Env = append([]string{"TMPDIR=" + s.dir, "HOME=" + s.dir, "PATH=" + os.Getenv("PATH"), "HOLDFAST_BROKER=" + s.Broker}, s.Env...)
	cmd.Env = append(cmd.Env, s.variables...)
	return cmd
}

// failOne has a consumer refuse a new message for good, with an error that quotes it.
func (s *secretSite) failOne(queue string, flags ...string) {
	s.Run(0, []string{"publish", "--queue", s.Declared, "--declare", "--body", `{"invite":"` + secretToken + `"}`})
	s.Consume(1, append([]string{"--queue", queue, "--exec", "cat >&2; exit 65"}, flags...)...)
}

func (s *secretSite) writeRule(name string, moreLines ...string) {
	config := fmt.Sprintf("sensitive_keys: [%q]\nbrokers: {default: {queues: [%q]}}\n%s", "queue:"+name, s.Declared, strings.Join(moreLines, "\n"))
	must(s.t, os.WriteFile(filepath.Join(s.dir, "serve.yaml"), []byte(config), 0o600))
}

var acceptingLine = regexp.MustCompile(`accept_weakening: \S+`)

// serveUntil runs serve with a rule for one name, until the store's status has a text.
func (s *secretSite) serveUntil(name, status string) {
	s.serveUntilPrinted(name, status, "store", "status", "--output=json")
}

func (s *secretSite) serveUntilPrinted(name, text string, command ...string) {
	s.writeRule(name)
	if out, _ := s.Try("serve", "--config=serve.yaml", "--check"); acceptingLine.MatchString(out) { // it drops the earlier rule
		s.writeRule(name, acceptingLine.FindString(out))
	}
	stop := s.Start("serve", "--config=serve.yaml", "--listen=127.0.0.1:0")
	defer stop()
	testenv.Eventually(s.t, secretPatience, command[0]+" prints "+text, func() bool {
		out, _ := s.Try(command...)
		return strings.Contains(out, text)
	})
}
