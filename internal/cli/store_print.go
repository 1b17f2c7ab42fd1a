package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/internal/shell"
)

// print writes a line of the result.
func (d *desk) print(format string, args ...any) {
	fmt.Fprintln(d.Stdout, printable(fmt.Sprintf(format, args...)))
}

func (d *desk) title(text string) { fmt.Fprintln(d.Stdout, d.heading(printable(text))) }

// ago goes by the database's clock, as the store does.
func (d *desk) ago(t time.Time) string { return age(t, d.status.At) + " ago" }

// command is one to copy. A server's URL may have a password, so it gets a placeholder: without
// the flag, the command might act on another store.
func (d *desk) command(verb string, f failures.Filter, flags ...string) string {
	url := d.flags.url
	if url != "" && !isFile(url) {
		url = "URL"
	}
	flags = slices.Concat(flags, option("store", url), option("schema", d.flags.schema), option("prefix", d.flags.prefix))
	filter := strings.Fields(shell.Operands(f.Parts()...))
	if slices.Contains(filter, "--") {
		filter, flags = flags, filter
	}
	return strings.Join(slices.Concat([]string{"holdfast", verb}, filter, flags), " ")
}

func (d *desk) planCommand(f failures.Filter, flags ...string) string {
	return d.command("plan new", f, append(flags, "--why REASON")...)
}

// suggest tells people what they can type next.
func (d *desk) suggest(purpose, command string) {
	if !d.json() {
		d.say("%-15s%s", purpose+":", command)
	}
}

func atLeast(c failures.Count, noun string) string {
	if c.More {
		return "at least " + english.Amount(c.N, noun)
	}
	return english.Amount(c.N, noun)
}

// breakdown lists the largest counts.
func breakdown(counts map[string]int64) string {
	var parts []string
	for i, name := range english.LargestFirst(counts) {
		if i == mostGroups {
			parts = append(parts, fmt.Sprintf("%d more", len(counts)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", cmp.Or(name, "unknown"), english.Figure(counts[name])))
	}
	return strings.Join(parts, ", ")
}

// inWords writes a state or a mark for people.
func inWords[T ~string](name T) string { return strings.ReplaceAll(string(name), "_", " ") }

func stateCounts(counts map[failures.State]int64) (parts []string) {
	for _, s := range failures.States() {
		parts = withCount(parts, inWords(s), counts[s])
	}
	return parts
}

func withCount(parts []string, name string, n int64) []string {
	if n == 0 {
		return parts
	}
	return append(parts, name+" "+english.Figure(n))
}

// pageFlags ask for one page of a list.
type pageFlags struct{ failures.Paging }

func (f *pageFlags) addLimit(cmd *cobra.Command, size int) {
	const most = 1000
	f.Size = size
	cmd.Flags().Func("limit", fmt.Sprintf("list at most `N`, up to %d (default %d)", most, size), func(text string) (err error) {
		if f.Size, err = strconv.Atoi(text); err != nil || f.Size < 1 || f.Size > most {
			return fmt.Errorf("it must be 1 to %d", most)
		}
		return nil
	})
}

func (f *pageFlags) add(cmd *cobra.Command, size int) {
	f.addLimit(cmd, size)
	cmd.Flags().Int64Var(&f.From, "next", 0, "continue a list from the `NUMBER` printed on the previous page")
}

// more tells how to get the next page, if there is one.
func (f *pageFlags) more(d *desk, next int64, verb string, filter failures.Filter, flags ...string) {
	if next == 0 {
		return
	}
	d.suggest("next page", d.command(verb, filter, append(flags, fmt.Sprintf("--limit %d --next %d", f.Size, next))...))
	d.object(struct {
		tagged
		Next int64 `json:"next"`
	}{tagged{"page"}, next})
}

// tagged begins each object of --output json.
type tagged struct {
	Type string `json:"type"`
}

// object writes v if the output is JSON. Run notices a write that has failed.
func (d *desk) object(v any) {
	if !d.json() {
		return
	}
	if err := d.emit(v); err != nil {
		d.warn("a line of the output is missing: %v", err)
	}
}

// rows writes a table if the output is text, without the columns that are empty.
func (d *desk) rows(t table, elastic ...string) {
	if d.json() || len(t.rows) == 0 {
		return
	}
	for i, head := range slices.Backward(slices.Clone(t.heads)) {
		if !slices.ContainsFunc(t.rows, func(row []string) bool { return row[i] != "" }) {
			t.drop(head)
		}
	}
	for i, head := range t.heads {
		if slices.Contains(elastic, head) {
			t.elastic = append(t.elastic, i)
		}
		for _, row := range t.rows {
			row[i] = printable(row[i])
		}
	}
	_ = d.tabulate(&t) // Run notices it
}

// did reports an action.
func (d *desk) did(verb, id, text string) error {
	return d.result(struct {
		tagged
		Verb string `json:"verb"`
		ID   string `json:"id,omitempty"`
	}{tagged{"result"}, verb, id}, printable(text), 0, 0)
}
