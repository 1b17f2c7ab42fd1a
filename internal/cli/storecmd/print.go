package storecmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// printf writes a line of the result.
func (d *Session) printf(format string, args ...any) {
	fmt.Fprintln(d.Stdout, render.Printable(fmt.Sprintf(format, args...)))
}

func (d *Session) printTitle(text string) { fmt.Fprintln(d.Stdout, d.Heading(render.Printable(text))) }

// ago goes by the database's clock, as the store does.
func (d *Session) ago(t time.Time) string { return render.Age(t, d.Snapshot.At) + " ago" }

// Command returns a command for the user to paste. A database's URL may have a password, so it gets a
// placeholder: without the flag, the command might act on another store.
func (d *Session) Command(verb string, f failures.Filter, flags ...string) string {
	url := d.flags.URL
	if url != "" && d.consoleURL == "" && !IsSQLite(url) {
		url = "URL"
	}
	flags = slices.Concat(flags, cmdutil.FlagArgs("store", url), cmdutil.FlagArgs("schema", d.flags.Schema), cmdutil.FlagArgs("prefix", d.flags.Prefix))
	words := strings.Fields(textfmt.ShellOperands(filter.Operands(f.Parts())...))
	if slices.Contains(words, "--") {
		words, flags = flags, words
	}
	return strings.Join(slices.Concat([]string{"holdfast", verb}, words, flags), " ")
}

// PlanCommand returns a plan new command for the user to paste.
func (d *Session) PlanCommand(f failures.Filter, flags ...string) string {
	return d.Command("plan new", f, append(flags, "--why REASON")...)
}

// Suggest tells people what they can type next.
func (d *Session) Suggest(purpose, command string) {
	if !d.JSON() {
		d.Notef("%-15s%s", purpose+":", command)
	}
}

func formatCount(c failures.Count, noun string) string {
	if c.More {
		return "at least " + textfmt.Amount(c.N, noun)
	}
	return textfmt.Amount(c.N, noun)
}

// formatLargestCounts lists the largest counts.
func formatLargestCounts(counts map[string]int64) string {
	var parts []string
	for i, name := range textfmt.LargestFirst(counts) {
		if i == render.MaxGroups {
			parts = append(parts, fmt.Sprintf("%d more", len(counts)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", cmp.Or(name, "unknown"), textfmt.Number(counts[name])))
	}
	return strings.Join(parts, ", ")
}

// displayName writes a state or a mark for people.
func displayName[T ~string](name T) string { return strings.ReplaceAll(string(name), "_", " ") }

func stateCounts(counts map[failures.State]int64) (parts []string) {
	for _, s := range failures.States() {
		parts = appendCount(parts, displayName(s), counts[s])
	}
	return parts
}

func appendCount(parts []string, name string, n int64) []string {
	if n == 0 {
		return parts
	}
	return append(parts, name+" "+textfmt.Number(n))
}

// pageFlags ask for one page of a list.
type pageFlags struct {
	failures.Paging
	given int // by --limit; a CSV has no default
}

const maxPageSize = 1000

func (f *pageFlags) addLimit(cmd *cobra.Command, size int) {
	f.Size = size
	wrong := fmt.Errorf("it must be 1 to %d, or any number with --output csv", maxPageSize)
	cmd.Flags().Func("limit", fmt.Sprintf("list at most `N`, up to %d (default %d); a CSV has all by default", maxPageSize, size), func(text string) (err error) {
		f.given, err = strconv.Atoi(text)
		if err != nil || f.given < 1 {
			return wrong
		}
		f.Size = f.given
		return nil
	})
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if f.given > maxPageSize && cmd.Flag("output").Value.String() != cmdutil.OutputCSV {
			return fmt.Errorf("--limit: %w", wrong)
		}
		return nil
	}
}

func (f *pageFlags) add(cmd *cobra.Command, size int) {
	f.addLimit(cmd, size)
	cmd.Flags().Int64Var(&f.From, "next", 0, "continue a list from the `NUMBER` printed on the previous page")
}

// suggestNextPage tells how to get the next page, if there is one.
func (f *pageFlags) suggestNextPage(d *Session, next int64, verb string, filter failures.Filter, flags ...string) {
	if next == 0 {
		return
	}
	d.Suggest("next page", d.Command(verb, filter, append(flags, fmt.Sprintf("--limit %d --next %d", f.Size, next))...))
	d.emitIfJSON(struct {
		lineType
		Next int64 `json:"next"`
	}{lineType{"page"}, next})
}

// lineType begins each object of --output json.
type lineType struct {
	Type string `json:"type"`
}

// emitIfJSON writes v if the output is JSON. Run notices a write that has failed.
func (d *Session) emitIfJSON(v any) {
	if !d.JSON() {
		return
	}
	if err := d.EmitJSON(v); err != nil {
		d.Warnf("a line of the output is missing: %v", err)
	}
}

// printRows writes a table if the output is text, without the columns that are empty.
func (d *Session) printRows(t render.Table, elastic ...string) {
	if d.JSON() || len(t.Rows) == 0 {
		return
	}
	for i, head := range slices.Backward(slices.Clone(t.Headers)) {
		if !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != "" }) {
			t.DropColumn(head)
		}
	}
	for i, head := range t.Headers {
		if slices.Contains(elastic, head) {
			t.Shrinkable = append(t.Shrinkable, i)
		}
		for _, row := range t.Rows {
			row[i] = render.Printable(row[i])
		}
	}
	_ = d.PrintTable(&t) // Run notices it
}

// reportAction reports an action.
func (d *Session) reportAction(verb, id, text string) error {
	return d.PrintResult(struct {
		lineType
		Verb string `json:"verb"`
		ID   string `json:"id,omitempty"`
	}{lineType{"result"}, verb, id}, render.Printable(text), 0, 0)
}
