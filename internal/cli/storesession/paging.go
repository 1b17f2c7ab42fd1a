package storesession

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
)

// PageFlags ask for one page of a list.
type PageFlags struct {
	failures.Paging
	Given int // by --limit; a CSV has no default
}

// AddLimit registers --limit, with size as its default.
func (f *PageFlags) AddLimit(cmd *cobra.Command, size int) {
	f.Size = size
	wrong := fmt.Errorf("it must be 1 to %d, or any number with --output csv", storebackend.MaxPageSize)
	cmd.Flags().Func("limit", fmt.Sprintf("list at most `N`, up to %d (default %d); a CSV has all by default", storebackend.MaxPageSize, size), func(text string) (err error) {
		f.Given, err = strconv.Atoi(text)
		if err != nil || f.Given < 1 {
			return wrong
		}
		f.Size = f.Given
		return nil
	})
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if f.Given > storebackend.MaxPageSize && cmd.Flag("output").Value.String() != cmdutil.OutputCSV {
			return fmt.Errorf("--limit: %w", wrong)
		}
		return nil
	}
}

// Add registers --limit and --next.
func (f *PageFlags) Add(cmd *cobra.Command, size int) {
	f.AddLimit(cmd, size)
	cmd.Flags().Int64Var(&f.From, "next", 0, "continue a list from the `NUMBER` printed on the previous page")
}

// SuggestNextPage tells how to get the next page, if there is one.
func (f *PageFlags) SuggestNextPage(d *Session, next int64, verb string, filter failures.Filter, flags ...string) {
	if next == 0 {
		return
	}
	d.Suggest("next page", d.Command(verb, filter, append(flags, fmt.Sprintf("--limit %d --next %d", f.Size, next))...))
	d.EmitIfJSON(struct {
		LineType
		Next int64 `json:"next"`
	}{LineType{"page"}, next})
}
