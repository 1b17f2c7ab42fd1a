package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestUsualWords_point_the_way(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for typed, want := range map[string]string{
		"plans":                                "did you mean holdfast plan?\n",
		"reply --dry-run":                      "holdfast replay",
		"failures":                             ": holdfast groups\n",
		"pause orders --why deploy":            ": holdfast queue pause orders --why deploy\n",
		"pause":                                ": holdfast queue pause --help\n",
		"-o json unpause orders":               ": holdfast queue resume -o json orders\n",
		"status":                               ": holdfast queue\n",
		"status orders":                        ": holdfast queue show orders\n",
		"queue status orders":                  ": holdfast queue show orders\n",
		"queues unpause orders --why x":        ": holdfast queue resume orders --why x\n",
		"redrive orders body.qty>1 --dry-run":  ": holdfast replay orders 'body.qty>1' --dry-run\n",
		"purge orders --max 1":                 ": holdfast discard --help\n",
		"dlq orders":                           ": holdfast parked orders\n",
		"dlq list":                             ": holdfast parked\n",
		"dlq replay orders":                    ": holdfast replay orders\n",
		"alert":                                ": holdfast serve --webhook URL\n",
		"ui":                                   ": holdfast console\n",
		"consume --retries 3":                  "--backoff 1s,10s,30s",
		"consume --max_attempts=3":             "--backoff 1s,10s,30s",
		"consume --workers 3":                  "--concurrency",
		"consume --url x":                      "--http",
		"consume --dlq x":                      "holdfast parked",
		"parked --url x":                       "--broker",
		"replay orders --dlq x":                "--from",
		"replay --queue orders":                "without a flag",
		"store migrate --check":                "holdfast migrate is for",
		"ui --broker amqp://u:secret@h":        ": holdfast console --broker URL\n",
		"ui --broker=u:secret":                 ": holdfast console --broker=URL\n",
		"requeue amqp://u:secret@h":            "holdfast replay",
		"requeue orders --header token=secret": "--header VALUE\n",
		"requeue orders --password secret":     "holdfast replay --help",
		"requeue orders -psecret":              "holdfast replay --help",
		"amqp://u:secret@h":                    "no such command: see holdfast help --all\n",
	} {
		r := f.run(strings.Fields(typed)...)
		if r.code != cmdutil.ExitUsage || !strings.Contains(r.errOut, want) || strings.Contains(r.errOut, "secret") {
			t.Errorf("%s: exit code %d, want %q in\n%s", typed, r.code, want, r.errOut)
		}
	}
	f.want(f.run("help", "pause"), cmdutil.ExitOK, "holdfast queue pause")
	f.want(f.run("pause", "--help"), cmdutil.ExitOK, "holdfast queue pause")
	if r := f.run(""); r.code != cmdutil.ExitUsage || strings.Contains(r.errOut, "did you mean") {
		t.Errorf("an empty command: %+v", r)
	}
}

func TestUsualWords_name_the_successor_of_a_command_or_flag(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for typed, want := range map[string]string{
		"setaside redrive --all":          ": holdfast setaside replay --all\n",
		"outbox stuck":                    ": holdfast outbox list --class unknown\n",
		"outbox rearm --state publishing": "use --class unknown",
		"outbox rearm --watch 1s":         "leave it out",
		"relay --leave-all":               "outbox.LeaveForHuman",
		"relay --scan 1m":                 "holdfast outbox list --class unknown",
		"relay --health-addr :1":          "use --listen",
		"consume --health-addr=:1":        "use --listen",
		"consume --ladder 1s":             "--backoff 1s,10s,30s",
		"doctor --ladder 1s":              "--backoff 1s,10s,30s",
		"doctor --sarif x":                "use --junit",
		"peek orders --accept-charge":     "use --allow-side-effects",
		"discard orders --newer-than 1h":  "use --since",
		"replay orders --watch":           "use --wait",
		"plan start 1 --watch=1m":         "use --wait",
	} {
		if r := f.run(strings.Fields(typed)...); r.code != cmdutil.ExitUsage || !strings.Contains(r.errOut, want) {
			t.Errorf("%s: exit code %d, want %q in\n%s", typed, r.code, want, r.errOut)
		}
	}
}

func TestBackoff_has_two_names_in_a_file(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, name := range []string{"backoff", "ladder"} {
		file := queuesFile(t, "queues: {orders: {exec: x, "+name+": [1s, 1us]}}")
		f.want(f.run("consume", "--check", "--config", file), cmdutil.ExitUsage, "entry 2 of", "backoff must")
	}
	f.want(f.run("consume", "--check", "--config", queuesFile(t, "queues: {orders: {exec: x, ladder: [], backoff: [1s]}}")), cmdutil.ExitUsage, "give only one")
}

func TestUsualWords_name_only_what_exists(t *testing.T) {
	t.Parallel()
	root := NewRoot(Env{})
	for _, u := range commandHints {
		path, _, _ := strings.Cut(u.command, " --")
		if cmd, _, _ := root.Find(strings.Fields(path)); pathOf(cmd) != path {
			t.Errorf("there is no command %s", path)
		}
	}
	for _, u := range flagHints {
		applies := u.appliesTo(root)
		walkCommands(root, func(cmd *cobra.Command) {
			if !u.appliesTo(cmd) {
				return
			}
			applies = true
			own, _, _ := strings.Cut(u.advice, "holdfast ")
			for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(own, -1) {
				if flagNamed(cmd, flag) == nil {
					t.Errorf("%s has no %s", cmd.CommandPath(), flag)
				}
			}
		})
		if !applies {
			t.Errorf("no command gets the advice %q", u.advice)
		}
	}
}
