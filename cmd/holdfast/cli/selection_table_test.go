package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// The same words select the same messages in every command, or the command names the difference.

// tableMessage has a name that is in its id and in its error, so that every output shows it.
type tableMessage struct {
	name, key, header, body string
	reason                  broker.Reason
	age                     time.Duration
}

var tableMessages = []tableMessage{
	{"ant", "orders.paid", "tenant", `{"n":1,"qty":5,"lines":[{"sku":"A7"}]}`, broker.ReasonExhausted, time.Hour},
	{"bee", "Orders.Paid", "Tenant", `{"n":2,"qty":5.0,"lines":[{"sku":"B1"}]}`, broker.ReasonExhausted, time.Hour},
	{"cat", "orders.sent", "region", `{"n":3,"qty":7,"lines":[{"sku":"A7"}]}`, broker.ReasonVerdict, 5 * time.Hour},
	{"dog", "mail.sent", "region", `{"n":4}`, broker.ReasonExhausted, 5 * time.Hour},
}

func (m tableMessage) id() string { return m.name + "00000abcdef0123456789" }

// selectionRow is one way to say which messages. exact is what a removal takes by the flags, if that is less.
type selectionRow struct {
	flags, filter, want, exact string
}

var selectionRows = []selectionRow{
	{flags: "--field n=1", filter: "body.n=1", want: "ant"},
	{flags: "--field lines.*.sku=A7", filter: "body.lines.*.sku=A7", want: "ant cat"},
	{flags: "--field lines.sku=A7", filter: "body.lines.sku=A7", want: "ant cat", exact: "none"},
	{flags: "--field qty=5", filter: "body.qty=5", want: "ant bee", exact: "ant"},
	{flags: "--header tenant=acme", filter: "header.tenant=acme", want: "ant bee", exact: "ant"},
	{flags: "--key orders.paid", filter: "key:orders.paid", want: "ant bee", exact: "ant"},
	{flags: "--key *.sent --reason verdict", filter: "key:*.sent reason:verdict", want: "cat"},
	{flags: "--error MAIL.SENT", filter: "error:MAIL.SENT", want: "dog"},
	{flags: "--group " + broker.Fingerprint(tableMessages[3].error()), filter: "group:" + broker.Fingerprint(tableMessages[3].error()), want: "dog"},
	{flags: "--older-than 2h", filter: "before:2h", want: "cat dog"},
	{flags: "--since 2h", filter: "since:2h", want: "ant bee"},
	{flags: "--id " + tableMessages[1].id(), filter: "id:" + tableMessages[1].id(), want: "bee"},
	{flags: "--id bee00000", filter: "id:bee00000", want: "bee"},
	{flags: "--id m-" + tableMessages[1].id(), filter: "id:m-" + tableMessages[1].id(), want: "bee"},
}

func (m tableMessage) error() string { return "[group: the " + m.name + " has failed]\non " + m.key }

// commandRow is a command that takes the selection flags and --filter after a queue.
type commandRow struct {
	line    string
	removes bool
}

var flagCommands = []commandRow{
	{line: "parked orders"},
	{line: "parked orders -o json"},
	{line: "parked orders --messages -o csv"},
	{line: "peek orders"},
	{line: "peek orders -o json"},
	{line: "peek orders -o csv"},
	{line: "try orders --exec false -o json"},
	{line: "export orders"},
	{line: "replay orders --dry-run"},
	{line: "replay orders --dry-run -o json"},
	{line: "discard orders --dry-run", removes: true},
}

// filterCommands take a filter alone, in a store.
var filterCommands = []string{
	"messages", "messages -o json", "messages -o csv", "groups", "groups -o json", "groups -o csv",
	"export", "try --exec false -o json", "replay --dry-run", "discard --dry-run",
}

var filterPages = []string{"/messages?columns=message_id&", "/messages.csv?", "/api/v1/messages?", "/failures?", "/failures.csv?", "/api/v1/failures?"}

// ownTests has the commands whose rows change messages, or take one id.
var ownTests = []string{"resume", "show", "edit", "answer", "plan new"}

// selectsNoFailedMessages has the commands and families of commands that need no row.
var selectsNoFailedMessages = strings.Split("demo,console,doctor,consume,import,serve,login,logout,queue,audit,erase,store,"+
	"migrate,relay,outbox,inbox,setaside,health,rules,topology,provision,publish,chaos,takeover,version,help,completion,"+
	"park,"+ // it selects among the messages that still wait in their queue
	"groups show,groups set,groups join,groups part,groups split,"+
	"plan list,plan show,plan start,plan edit,plan approve,plan pause,plan cancel,plan rate,plan undo,plan deployed", ",")

func TestSelectionTable_has_every_command(t *testing.T) {
	t.Parallel()
	lines := slices.Concat(filterCommands, ownTests)
	for _, row := range flagCommands {
		lines = append(lines, row.line)
	}
	var check func(cmd *cobra.Command, name string)
	check = func(cmd *cobra.Command, name string) {
		if slices.Contains(selectsNoFailedMessages, name) || cmd.Hidden {
			return
		}
		hasRow := slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line+" ", name+" ") })
		if name != "" && !hasRow {
			t.Errorf("holdfast %s has no row in the table of selections", name)
		}
		for _, sub := range cmd.Commands() {
			check(sub, strings.TrimSpace(name+" "+sub.Name()))
		}
	}
	check(NewRoot(newFake(t).env), "")
}

func (f *fake) parkTable(queue string) {
	for _, m := range tableMessages {
		f.park(queue, m.id(), func(c *broker.Capture, message *broker.Message) {
			c.Error = m.error()
			c.Reason = m.reason
			c.Origin.Key = m.key
			c.FailedAt = time.Now().Add(-m.age)
			c.FirstFailedAt = c.FailedAt
			if queue == "orders.hold" {
				c.Reason = ""
				c.Lap = 1
			}
			message.Body = []byte(m.body)
			message.ReplyTo = "orders.dlq"
			message.Headers = map[string]any{m.header: "acme"}
		})
	}
}

func (o *storeFixture) storeTable() {
	o.parkTable("orders.parked")
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(o.t.Context()))
}

// echoedWords are the places in which a command repeats what it was given.
var echoedWords = regexp.MustCompile(`(?m)id:\S+|--id \S+|the id is "[^"]*"|no such message: .*|left alone: .*|^no broker is named.*`)

func namesIn(output string) string {
	output = echoedWords.ReplaceAllString(output, "")
	var names []string
	for _, m := range tableMessages {
		if strings.Contains(output, m.name+"00000") || strings.Contains(output, "the "+m.name+" has") {
			names = append(names, m.name)
		}
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, " ")
}

func (f *fake) wantSelected(want string, args ...string) result {
	f.t.Helper()
	r := f.run(args...)
	if got := namesIn(r.out + r.errOut); got != want {
		f.t.Errorf("%q selects %s, want %s:\n%s%s", args, got, want, r.out, r.errOut)
	}
	return r
}

var suggestedFilter = regexp.MustCompile(`replace the flags with: +--filter '?([^'\n]*)`)

// checkFlags runs one command with a row's flags, and with its filter.
func (f *fake) checkFlags(c commandRow, row selectionRow) {
	f.t.Helper()
	command := strings.Fields(c.line)
	f.wantSelected(row.want, append(command, "--filter", row.filter)...)
	if !c.removes || row.exact == "" {
		r := f.wantSelected(row.want, append(command, strings.Fields(row.flags)...)...)
		if suggestedFilter.MatchString(r.errOut) {
			f.t.Errorf("%s %s names a difference that there is not: %s", c.line, row.flags, r.errOut)
		}
		return
	}
	r := f.wantSelected(row.exact, append(command, strings.Fields(row.flags)...)...)
	if named := suggestedFilter.FindStringSubmatch(r.errOut); named == nil {
		f.t.Errorf("%s %s does not name the difference: %s", c.line, row.flags, r.errOut)
	} else {
		f.wantSelected(row.want, append(command, "--filter", named[1])...)
	}
}

// rowsFor keeps the table quick: a format has no say in what is selected, and try starts a process for each message.
func rowsFor(line string) []selectionRow {
	if strings.Contains(line, " -o ") {
		return selectionRows[2:4]
	}
	return selectionRows
}

func (f *fake) checkFlagCommands() {
	f.t.Helper()
	for _, c := range flagCommands {
		for _, row := range rowsFor(c.line) {
			f.checkFlags(c, row)
		}
	}
}

func TestSelectionTable_on_a_broker(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkTable("orders.parked")
	f.checkFlagCommands()
}

func TestSelectionTable_in_a_hold(t *testing.T) {
	t.Parallel()
	for _, row := range selectionRows {
		if strings.Contains(row.flags, "--reason") { // only a parked message has one
			continue
		}
		f := newFake(t)
		f.parkTable("orders.hold")
		for _, c := range flagCommands {
			if !c.removes && !strings.HasPrefix(c.line, "export") && slices.Contains(rowsFor(c.line), row) {
				f.checkFlags(c, row)
			}
		}
		left := fmt.Sprintf("this leaves %d held message", len(strings.Fields(row.want)))
		for _, line := range []string{"discard orders --dry-run ", "export orders "} {
			if r := f.wantSelected("none", strings.Fields(line+row.flags)...); !strings.Contains(r.errOut, left) {
				t.Errorf("%s%s does not say %q: %s", line, row.flags, left, r.errOut)
			}
		}
		f.wantSelected(row.want, strings.Fields("resume orders "+row.flags)...)
		f.wantDepth("orders", len(strings.Fields(row.want)))
	}
}

func TestSelectionTable_in_a_store(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeTable()
		o.checkFlagCommands()
		for _, line := range filterCommands {
			for _, row := range rowsFor(line) {
				o.wantSelected(row.want, append(strings.Fields(line), row.filter)...)
			}
		}
		for _, row := range selectionRows {
			r := o.wantSelected(row.want, "plan", "new", row.filter, "--why", "test")
			o.runLine("plan cancel --why test "+regexp.MustCompile(`plan (\d+)`).FindStringSubmatch(r.out + r.errOut)[1], cmdutil.ExitOK)
		}
	})
}

func TestSelectionTable_without_a_broker(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeTable()
	delete(o.vars, "HOLDFAST_BROKER")
	for _, row := range selectionRows {
		for _, line := range []string{"parked orders", "peek orders", "export orders", "replay orders --dry-run", "discard orders --dry-run"} {
			o.wantSelected(row.want, strings.Fields(line+" "+row.flags)...) // there, a discard has always taken the filter
		}
		for _, page := range filterPages {
			if got := namesIn(o.fetchPage(page + "q=" + url.QueryEscape(row.filter))); got != row.want {
				t.Errorf("%s selects %s by %s, want %s", page, got, row.filter, row.want)
			}
		}
	}
}

func (o *storeFixture) fetchPage(path string) string {
	o.t.Helper()
	request, err := http.NewRequestWithContext(o.t.Context(), http.MethodGet, o.console.url+path, nil)
	o.must(err)
	request.Header.Set("Authorization", "Bearer "+tokenOf("anna"))
	response, err := http.DefaultClient.Do(request)
	o.must(err)
	defer func() { o.must(response.Body.Close()) }()
	body, err := io.ReadAll(response.Body)
	o.must(err)
	return string(body)
}

func TestSelectionTable_of_real_removals(t *testing.T) {
	t.Parallel()
	for _, row := range selectionRows {
		for _, line := range []string{"discard orders --yes", "export orders --remove --file " + filepath.Join(t.TempDir(), "kept")} {
			f := newFake(t)
			f.parkTable("orders.parked")
			r := f.run(strings.Fields(line + " " + row.flags)...)
			taken := strings.Fields(row.want)
			if row.exact != "" {
				taken = strings.Fields(strings.TrimSuffix(row.exact, "none"))
			}
			f.wantDepth("orders.parked", len(tableMessages)-len(taken))
			if named := len(suggestedFilter.FindAllString(r.errOut, -1)); named != min(len(row.exact), 1) {
				t.Errorf("%s %s names a difference %d times: %s", line, row.flags, named, r.errOut)
			}
		}
	}
}

func TestSelectionTable_of_printed_ids(t *testing.T) {
	t.Parallel()
	terminal := newFake(t).terminal()
	terminal.parkTable("orders.parked")
	short := regexp.MustCompile(`bee0\w+`).FindString(terminal.run("parked", "orders", "--older-than", "1s").out)
	o := storeFixtureAt(t, filepath.Join(t.TempDir(), "store.db"))
	o.storeTable()
	for _, id := range []string{short, tableMessages[1].id(), "m-" + tableMessages[1].id()} {
		f := newFake(t)
		f.parkTable("orders.parked")
		for _, place := range []*fake{f, o.fake} {
			place.wantSelected("bee", "show", "orders", id)
			place.want(place.run("edit", "orders", id, "--set-header", "a=b", "--dry-run"), cmdutil.ExitOK)
		}
		o.wantSelected("bee", "show", id)
		o.wantSelected("bee", "messages", "id:"+id)
		f.wantSelected("bee", "answer", "orders", id, "--body", "{}")

		held := newFake(t)
		held.parkTable("orders.hold")
		held.wantSelected("bee", "show", "orders", id)
		for _, line := range []string{"edit orders " + id + " --set-header a=b", "answer orders " + id + " --body {}"} {
			held.want(held.run(strings.Fields(line)...), cmdutil.ExitIncomplete, "that message is held", "--from orders.hold orders "+id)
		}
	}
}
