package groupblock

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
)

func newRuntime() (*cmdutil.Runtime, *strings.Builder) {
	out := &strings.Builder{}
	r := &cmdutil.Runtime{}
	r.Env = cmdutil.Env{Stdout: out, Stderr: out, Getenv: func(string) string { return "" }}
	return r, out
}

func failed(body, failure string) *broker.Stored {
	return &broker.Stored{Message: &broker.Message{Body: []byte(body)}, Capture: &broker.Capture{Reason: broker.ReasonExhausted, Error: failure}}
}

func TestPrint_has_one_block_for_each_group_and_the_largest_first(t *testing.T) {
	r, out := newRuntime()
	now := time.Now()
	err := Print(&r.Printer, []Block{
		{ID: "0123456789ab", Count: 2, Headline: "no \x1b[2Jstock", Hint: "one\ntwo"},
		{ID: "e03ae33fa455", Count: 56, Headline: "TaxError: no rate for order #", Details: Ages(now.Add(-7*time.Minute), now.Add(-16*time.Second), now)},
	})
	want := `
  56  TaxError: no rate for order #                     e03ae33fa455
      7m to 16s ago

   2  no \x1b[2Jstock                                   0123456789ab
      one
      two
`
	if err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPrintShort_counts_the_messages_of_groups_that_it_leaves_out(t *testing.T) {
	r, out := newRuntime()
	var blocks []Block
	for i := range render.MaxGroups + 2 {
		blocks = append(blocks, Block{ID: fmt.Sprint(i), Count: int64(i + 1), Headline: "failed", Details: "not shown"})
	}
	err := PrintShort(&r.Printer, out, blocks)
	if err != nil || strings.Count(out.String(), "\n") != render.MaxGroups+1 || !strings.HasSuffix(out.String(), "   3  in 2 more groups (--output json lists all)\n") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPrintShort_keeps_the_id_on_a_narrow_terminal(t *testing.T) {
	r, out := newRuntime()
	r.StdoutTerminal = true
	r.Width = 44
	err := PrintShort(&r.Printer, out, []Block{{ID: "e03ae33fa455", Count: 1, Headline: strings.Repeat("long ", 30)}})
	if want := "   1  long long long long lon…  e03ae33fa455\n"; err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestCollector_masks_what_the_errors_quote(t *testing.T) {
	r, out := newRuntime()
	r.UsePolicy(failures.Policy{Hide: failures.Hiding{Fields: []string{"name"}}})
	c := NewCollector(r)
	for range 2 {
		c.Add(failed(`{"name":"Wilhelmina"}`, "no customer Wilhelmina"))
	}
	c.Add(failed(`{}`, "cannot reach postgres://app:swordfish@db/shop"))
	err := Print(&r.Printer, c.Blocks())
	if text := out.String(); err != nil || !strings.Contains(text, "   2  no customer ") || !strings.Contains(text, "   1  cannot reach ") ||
		strings.Contains(text, "Wilhelmina") || strings.Contains(text, "swordfish") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestCollector_describes_joined_groups(t *testing.T) {
	r, _ := newRuntime()
	c := NewCollector(r)
	for _, name := range strings.Fields("alice bob carol dave erin frank grace heidi ivan judy mallory niaj") {
		c.Add(failed(`{}`, "there is no account for user "+name+" in this region"))
	}
	if groups := c.Sorted(); len(groups) != 1 || len(Members(groups[0])) != 12 || c.Blocks()[0].Count != 12 {
		t.Errorf("%+v", c.Blocks())
	}
}
