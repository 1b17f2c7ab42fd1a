package cli

import (
	"encoding/csv"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// rowsOf returns the rows below the header.
func rowsOf(t *testing.T, text string) [][]string {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || len(rows) == 0 {
		t.Fatalf("%v in %.200q", err, text)
	}
	return rows[1:]
}

func (o *storeFixture) download(path string) string {
	o.t.Helper()
	request, err := http.NewRequestWithContext(o.t.Context(), http.MethodGet, o.console.url+"/"+path, nil)
	o.must(err)
	request.Header.Set("Authorization", "Bearer "+o.getenv("HOLDFAST_TOKEN"))
	response, err := http.DefaultClient.Do(request)
	o.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	o.must(err)
	return string(text)
}

func TestCSV_has_all_rows_and_is_the_same_everywhere(t *testing.T) {
	o := newConsoleFixture(t)
	const small = 1000
	const large = 12 // more than the store reads for one list
	for i := range large {
		o.park("orders.parked", fmt.Sprint("large-", i), func(_ *broker.Capture, m *broker.Message) {
			m.Body = fmt.Appendf(nil, `{"order":"ORD-L%d","pad":"%s"}`, i, strings.Repeat(" ", 200<<10))
		})
	}
	o.storeFailures(slices.Repeat([]string{"no stock"}, small)...)
	o.runLine("plan new --all --why =1+1", cmdutil.ExitOK)
	for _, c := range []struct {
		line, path, has string
		rows            int
	}{
		{"messages --columns body.order,body.pad", "messages.csv?columns=body.order,body.pad", "ORD-L0,", small + large},
		{"messages nothing-has-this", "messages.csv?q=nothing-has-this", "number,id", 0},
		{"groups", "failures.csv", ",1000,", 2},
		{"plan list", "plans.csv", "'=1+1", 1},
		{"plan show 1", "plans/1/messages.csv?all=true", "large-0,waiting", small + large},
		{"audit --actor anna", "audit.csv?actor=anna", "'=1+1", 1},
	} {
		local := o.runLine(c.line+" -o csv --store "+o.databaseURL, cmdutil.ExitOK, c.has).out
		if rows := rowsOf(t, local); len(rows) != c.rows {
			t.Errorf("%s has %d rows, want %d", c.line, len(rows), c.rows)
		}
		if o.runLine(c.line+" -o csv", cmdutil.ExitOK).out != local || o.download(c.path) != local {
			t.Errorf("%s differs through the console", c.line)
		}
	}
	o.wantUnsaid(o.runLine("groups -o csv --limit 2", cmdutil.ExitOK), "INCOMPLETE")
	o.runLine("plan show 1 -o csv --limit 1001", cmdutil.ExitOK, "wrote 1,001 rows", "INCOMPLETE: the list has more rows")
	o.behindProxy("from=", func(http.Header, string) string { return "{" })
	if r := o.runLine("plan show 1 -o csv", cmdutil.ExitUnreachable); r.out != "" {
		t.Errorf("a list that failed on its second page left %d bytes", len(r.out))
	}
}

func TestCSV_keeps_hidden_values_hidden(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeCard()
		for _, line := range []string{"messages --columns body,body.card,header.customer", "peek orders", "peek orders --columns header.customer", "parked", "parked --messages", "groups"} {
			o.wantUnsaid(o.runLine(line+" -o csv", cmdutil.ExitOK, "is declined"), "4111-", "Meyerhofer")
		}
	})
}

func TestCSV_says_what_it_lacks(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.vars["HOLDFAST_ACTOR"] = "rita"
	r := o.runLine("messages -o csv --columns body.order", cmdutil.ExitIncomplete, "INCOMPLETE: some cells say (not read)")
	o.wantUnsaid(r, "ORD-")
	if got := o.download("messages.csv?columns=body.order"); got != r.out {
		t.Errorf("a reader downloads %s", got)
	}
	o.park("orders.parked", "unread")
	o.drainOnce("orders.parked")
	o.vars["HOLDFAST_ACTOR"] = "anna"
	for _, line := range []string{"messages", "groups", "peek orders", "parked orders"} {
		o.runLine(line+" -o csv", cmdutil.ExitIncomplete, "INCOMPLETE: the store has not read")
	}
	for _, line := range []string{"discard 1 --why x --yes", "show 1", "messages --next 2", "plan show 1 --wait"} {
		o.runLine(line+" -o csv", cmdutil.ExitUsage, "--output csv")
	}
}

func TestCSV_of_a_plain_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(30)
	for line, want := range map[string]struct{ code, rows, marks int }{
		"peek orders --columns body.id":       {cmdutil.ExitOK, 30, 0},
		"peek orders --limit 5":               {cmdutil.ExitOK, 5, 1},
		"parked":                              {cmdutil.ExitOK, 1, 0},
		"parked orders --messages":            {cmdutil.ExitOK, 30, 0},
		"parked orders --messages --limit 10": {cmdutil.ExitIncomplete, 10, 1},
		"parked orders missing --messages":    {cmdutil.ExitUsage, 30, 1},
	} {
		r := f.run(strings.Fields(line + " -o csv")...)
		f.want(r, want.code)
		if len(rowsOf(t, r.out)) != want.rows+want.marks || strings.Count(r.out, "INCOMPLETE") != want.marks {
			t.Errorf("%s prints\n%s", line, r.out)
		}
	}
	f.wantDepth("orders.parked", 30)
}
