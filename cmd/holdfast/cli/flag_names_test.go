package cli

import (
	"errors"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

var goFieldName = regexp.MustCompile(`(Config|Policy|Subscription|Options)\.[A-Z]|: ([A-Z][a-z]+)+(\[\d+\])? must`)

func TestErrorsNameFlags(t *testing.T) {
	t.Parallel()
	const consume = "consume --queue orders --exec x "
	for line, want := range map[string]string{
		consume + "--backoff 1s,1us":   "entry 2 of --backoff must",
		consume + "--tries 9999":       "--tries must",
		consume + "--laps 9999":        "--laps must",
		consume + "--crashes 9999":     "--crashes must",
		consume + "--timeout 1us":      "--timeout must",
		consume + "--brake 7":          "--brake",
		consume + "--brake-window 1us": "--brake-window",
	} {
		f := newFake(t)
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitUsage, want)
	}
	for args, want := range map[string]string{
		"amqp://127.0.0.1:1 --namespace amq.x":          "--namespace must",
		"nats://127.0.0.1:1 --namespace Config.URL!":    `not "Config.URL!"`,
		"nats://127.0.0.1:1?nkey=missing":               "--broker: nkey must",
		"rocketmq://127.0.0.1":                          "--broker must",
		"rocketmq://127.0.0.1:1?tls=perhaps":            "--broker: a parameter",
		"gcppubsub:project?emulator=127.0.0.1:1&mode=x": "the mode in --broker must",
	} {
		f := newFake(t)
		f.env.Open = cmdutil.SystemEnv().Open
		f.want(f.run(strings.Fields("parked a/b --broker "+args)...), cmdutil.ExitUsage, want)
	}
}

// TestNoLibraryErrorKeepsAGoField sweeps the source, so it also covers errors that need a server.
func TestNoLibraryErrorKeepsAGoField(t *testing.T) {
	t.Parallel()
	seen := 0
	for _, dir := range []string{".", "internal/consumer/engine", "internal/producer", "brake", "broker/*", "store/*", "outbox", "failures", "triage", "internal/embedded", "cmd/holdfast/app"} {
		files, _ := filepath.Glob("../../../" + dir + "/*.go")
		for _, file := range files {
			if strings.Contains(file, "test") { // no command uses these
				continue
			}
			for _, text := range stringLiterals(t, file) {
				if goFieldName.MatchString(text) {
					seen++
					if got := cmdutil.NameFlags(nil, errors.New("holdfast: "+text)); goFieldName.MatchString(got.Error()) {
						t.Errorf("%s: %v", file, got)
					}
				}
			}
		}
	}
	if seen == 0 {
		t.Error("the sweep found no errors")
	}
}

func stringLiterals(t *testing.T, file string) (texts []string) {
	t.Helper()
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if text, err := strconv.Unquote(literal); err == nil {
			texts = append(texts, text)
		}
	}
	return texts
}
