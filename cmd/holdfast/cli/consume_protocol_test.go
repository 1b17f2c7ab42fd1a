package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestConsume_refuses_a_program_of_another_protocol(t *testing.T) {
	t.Parallel()
	for firstLine, says := range map[string]string{
		`{"queues":{"orders":{}}}`:              `needs "protocol":2`,
		`{"protocol":1,"queues":{"orders":{}}}`: `needs "protocol":2`,
		`{}`:                                    `needs "protocol":2`,
		`{"protocol":3,"queues":{"orders":{}}}`: "is the package newer",
	} {
		f := newFake(t)
		f.env.Stdin = strings.NewReader(firstLine + "\n")
		r := f.run("consume", "--stdio")
		if r.code != cmdutil.ExitUsage || !strings.Contains(r.errOut, says) || r.out != "" {
			t.Errorf("%s: exit code %d\n%s%s", firstLine, r.code, r.out, r.errOut)
		}
	}
}

func TestConsume_masks_a_first_line_without_a_protocol(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.Stdin = strings.NewReader(`{"mask":"1","text":"dial amqp://app:hunter2@broker/"}` + "\n")
	r := f.run("consume", "--stdio")
	if r.code != cmdutil.ExitOK || !strings.Contains(r.out, `"masked":"1"`) || strings.Contains(r.out, "hunter2") {
		t.Errorf("exit code %d\n%s%s", r.code, r.out, r.errOut)
	}
}

func TestConsume_masks_each_text_of_a_report(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.Stdin = strings.NewReader(`{"mask":"1","headers":{"authorization":"opensesame42"},"data":{"bare":["sk9Qx7Lm2Vb8Zr4T","opensesame42"],` +
		`"line":9007199254740993,"password":"hunter2","text":"no such card","url":"/charge?api_key=sk9Qx7Lm2Vb8Zr4T"}}` + "\n")
	const want = `"data":{"bare":["xxxxx","xxxxx"],"line":9007199254740993,"password":"xxxxx","text":"no such card","url":"/charge?api_key=xxxxx"}`
	if r := f.run("consume", "--stdio"); r.code != cmdutil.ExitOK || !strings.Contains(r.out, want) {
		t.Errorf("exit code %d\n%s%s", r.code, r.out, r.errOut)
	}
}
