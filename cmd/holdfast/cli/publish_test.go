package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestPublish_sends_stdin_byte_for_byte(t *testing.T) {
	t.Parallel()
	const body = "\xff\xfe\x00\r\n"
	f := newFake(t)
	r := f.runWith(body, "publish", "--queue", "new", "--declare", "--type", "paid", "--output", "json")
	f.want(r, cmdutil.ExitOK)
	m := f.Messages("new")[0].Message
	if string(m.Body) != body || m.Type != "paid" || m.ContentType != "" || !strings.Contains(r.out, `"id":"`+m.ID+`"`) {
		t.Errorf("sent %+v, and printed %s", m, r.out)
	}
}

func TestPublishAndDeclare_name_mistakes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"publish --body x":                                          "either --queue or --exchange",
		"publish --queue orders":                                    "the message is empty",
		"publish --exchange shop --declare":                         "--declare needs --queue",
		"publish --queue orders --header key:secret":                "NAME=VALUE",
		"publish --queue orders --header a=1 --header a=2":          "twice",
		"publish --queue orders --header x-holdfast-attempt=9":      "own headers",
		"consume --queue q --exec true --bind shop=k":               "--bind needs --declare",
		"consume --queue q --exec true --declare --bind shop":       "EXCHANGE=KEY",
		"consume --queue q --exec true --declare --queue-type lazy": "quorum or classic",
	} {
		f := newFake(t)
		f.want(f.run(strings.Fields(args)...), cmdutil.ExitUsage, want)
		f.wantDepth("orders", 0)
	}
}

func TestPublish_to_a_new_queue_warns_of_no_other_client(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	url := "embedded:" + t.TempDir()
	f.env.Getenv = func(name string) string { return map[string]string{"HOLDFAST_BROKER": url}[name] }
	f.env.Open = app.Open
	for _, line := range []string{"publish --queue orders --declare --body 1", "publish --queue orders --body 2"} {
		if r := f.run(strings.Fields(line)...); r.code != cmdutil.ExitOK || strings.Contains(r.errOut, "another client") {
			t.Errorf("%s exits with %d: %s", line, r.code, r.errOut)
		}
	}
	if r := f.run("parked", "orders"); strings.Contains(r.out+r.errOut, "tried again") {
		t.Errorf("no consumer has run yet: %s%s", r.out, r.errOut)
	}
	f.want(f.run("resume", "orders"), cmdutil.ExitOK, "resumed 0") // the short name leads to its hold
}
