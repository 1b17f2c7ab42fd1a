package storesession

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
)

// PageFlags ask for one page of a list.
type PageFlags struct {
	failures.Paging

	// Given is the value of --limit, or 0 without that flag. A CSV uses it instead of Size, because it has all rows by
	// default.
	Given int
}

// AddLimit registers --limit. It also sets cmd.PreRunE, because the upper bound depends on
// --output.
func (f *PageFlags) AddLimit(cmd *cobra.Command, defaultSize int) {
	f.Size = defaultSize
	errRange := fmt.Errorf("it must be 1 to %d, or any number with --output csv", storebackend.MaxPageSize)
	usage := fmt.Sprintf("list at most `N`, up to %d (default %d); a CSV has all by default", storebackend.MaxPageSize, defaultSize)
	cmd.Flags().Func("limit", usage, func(text string) (err error) {
		f.Given, err = strconv.Atoi(text)
		if err != nil || f.Given < 1 {
			return errRange
		}
		f.Size = f.Given
		return nil
	})
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if f.Given > storebackend.MaxPageSize && cmd.Flag("output").Value.String() != cmdutil.OutputCSV {
			return fmt.Errorf("--limit: %w", errRange)
		}
		return nil
	}
}

// Add registers --limit and --next.
func (f *PageFlags) Add(cmd *cobra.Command, defaultSize int) {
	f.AddLimit(cmd, defaultSize)
	cmd.Flags().Int64Var(&f.From, "next", 0, "continue a list from the `NUMBER` printed on the previous page")
}

// SuggestNextPage prints the command for the next page. next is 0 if there is none.
func (f *PageFlags) SuggestNextPage(s *Session, next int64, verb string, filter failures.Filter, flags ...string) {
	if next == 0 {
		return
	}
	s.Suggest("next page", s.Command(verb, filter, append(flags, fmt.Sprintf("--limit %d --next %d", f.Size, next))...))
	s.EmitIfJSON(struct {
		LineType
		Next int64 `json:"next"`
	}{LineType{"page"}, next})
}
