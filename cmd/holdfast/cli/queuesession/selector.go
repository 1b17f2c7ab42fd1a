package queuesession

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// Selector has the flags that pick messages, such as --filter, --group and --id. It also remembers which ids have
// matched, so that a command can name those that have not.
type Selector struct {
	IDs   []string
	Limit int // 0 means none

	// OnlyReads lets a topic in the filter also select the messages of its consumer groups. A command that moves
	// messages leaves it off, and so takes only the queue that is spelled out.
	OnlyReads bool

	filters   []string
	reasons   []string
	keys      []string
	errorText string
	groups    []string
	replayIDs []string
	headers   []string
	fields    []string
	older     time.Duration
	newer     time.Duration

	foundIDs map[string]bool // the ids that have selected a message; nil without TrackIDs
	heldIDs  map[string]bool // the ids of held messages that the command leaves
	inexact  *inexactMatches // nil without MatchExactly

	warnUnchecked func(string, triage.Unchecked) // nil without Add
}

// Add registers the flags. limit is the default of --limit.
func (s *Selector) Add(cmd *cobra.Command, r *cmdutil.Runtime, limit int, limitHelp string) {
	s.warnUnchecked = r.UncheckedWarner()
	flags := cmd.Flags()
	flags.StringArrayVar(&s.filters, "filter", nil, "only messages that match this `FILTER`, such as 'body.qty>1 -acme (INV-10* OR key:order.*)' (repeatable)")
	flags.StringSliceVar(&s.reasons, "reason", nil, "only messages parked for this `REASON` (repeatable): "+broker.ReasonList())
	flags.StringArrayVar(&s.keys, "key", nil, "only messages whose original routing key matches this `GLOB` (repeatable); * matches any characters")
	flags.StringVar(&s.errorText, "error", "", "only messages with this `TEXT` in their error, ignoring case")
	flags.StringSliceVar(&s.groups, "group", nil, "only messages in this group (repeatable). Its `ID` is in the output of parked and in the service's log. It goes by the error's text, so after groups join or split, use the filter group:ID")
	flags.StringArrayVar(&s.IDs, "id", nil, "only this message (repeatable): its `ID`, the first 8 characters of that, its message id, or its position as '#1'; positions shift when messages leave, so do not repeat a replay or a discard by position")
	flags.StringSliceVar(&s.replayIDs, "replay-id", nil, "only messages that came back after this replay (repeatable): the `ID` that replay printed")
	flags.StringArrayVar(&s.headers, "header", nil, "only messages with this header, as `NAME=GLOB` (repeatable; all must match)")
	flags.StringArrayVar(&s.fields, "field", nil, "only messages with this field in their decoded body, as `PATH=GLOB`: customer.id=42, lines.*.sku=A7 (repeatable; all must match)")
	flags.DurationVar(&s.older, "older-than", 0, "only messages that failed longer ago than this `AGE`, such as 90s or 2h")
	flags.DurationVar(&s.newer, "since", 0, "only messages that failed within this `AGE`")
	flags.IntVar(&s.Limit, "limit", limit, limitHelp)
}

// Selection parses and checks the flags.
func (s *Selector) Selection() (triage.Selection, error) {
	selection := triage.Selection{
		Error: s.errorText, Groups: s.groups, IDs: s.IDs, ReplayIDs: s.replayIDs, OlderThan: s.older, NewerThan: s.newer,
		ByTopic: s.OnlyReads, Unchecked: s.warnUnchecked,
	}
	if s.inexact != nil {
		selection.Exact = true
		selection.LeftOut = s.inexact.record
	}
	if s.foundIDs != nil {
		selection.Found = s.recordFound
	}
	for _, reason := range s.reasons {
		selection.Reasons = append(selection.Reasons, broker.Reason(reason))
	}
	var err error
	if selection.Filter, err = triage.ParseFilter(strings.Join(s.filters, " "), time.Now()); err != nil {
		return selection, cmdutil.AsUsage(err)
	}
	if len(s.filters) > 0 && selection.Filter.String() == "" {
		return selection, cmdutil.Usagef("--filter is empty")
	}
	if selection.Keys, err = parseGlobs(s.keys); err != nil {
		return selection, err
	}
	if selection.Headers, err = parseConditions(s.headers); err != nil {
		return selection, err
	}
	if selection.Fields, err = parseConditions(s.fields); err != nil {
		return selection, err
	}
	if s.Limit < 0 {
		return selection, cmdutil.Usagef("--limit must be a number of messages, not %d", s.Limit)
	}
	if err := selection.Validate(); err != nil {
		return selection, cmdutil.AsUsage(err)
	}
	return selection, nil
}

func parseGlobs(patterns []string) ([]triage.Glob, error) {
	var out []triage.Glob
	for _, pattern := range patterns {
		g, err := triage.ParseGlob(pattern)
		if err != nil {
			return nil, cmdutil.AsUsage(err)
		}
		out = append(out, g)
	}
	return out, nil
}

func parseConditions(all []string) ([]triage.Condition, error) {
	var out []triage.Condition
	for _, text := range all {
		c, err := triage.ParseCondition(text)
		if err != nil {
			return nil, cmdutil.AsUsage(err)
		}
		out = append(out, c)
	}
	return out, nil
}

// NoMatchHint returns a likely reason why a selection matches nothing, to be appended to that sentence, or "".
func NoMatchHint(r *cmdutil.Runtime, s triage.Selection) string {
	values := append([]string{s.Error}, s.IDs...)
	for _, key := range s.Keys {
		values = append(values, key.String())
	}
	for _, c := range slices.Concat(s.Headers, s.Fields) {
		values = append(values, c.Value.String())
	}
	switch {
	case strings.Contains(strings.Join(values, ""), ","): // Some value has a comma.
		return "; a comma does not make a list here, so run the command once for each value"
	case len(s.Groups) > 0 && OwnHeaderArgs(r) == "":
		return "; if you listed the group with flags such as --error-header, repeat them"
	}
	return ""
}

// Args returns the flags that select the same messages in another queue, for a suggested command. Positions and the
// limit do not carry over.
func (s *Selector) Args() []string {
	ids := s.IDs
	if slices.ContainsFunc(ids, IsPosition) {
		ids = nil
	}
	return slices.Concat(
		cmdutil.FlagArgs("filter", s.filters...),
		cmdutil.FlagArgs("reason", s.reasons...),
		cmdutil.FlagArgs("key", s.keys...),
		cmdutil.FlagArgs("error", s.errorText),
		cmdutil.FlagArgs("group", s.groups...),
		cmdutil.FlagArgs("id", ids...),
		cmdutil.FlagArgs("replay-id", s.replayIDs...),
		cmdutil.FlagArgs("header", s.headers...),
		cmdutil.FlagArgs("field", s.fields...),
		cmdutil.FlagArgs("older-than", render.UnlessZero("", s.older)),
		cmdutil.FlagArgs("since", render.UnlessZero("", s.newer)),
	)
}

// ForOneQueue returns the selector for a command that names one of the selected queues, on its broker. It lacks the
// conditions that only a failure store can check, and that all the queue's held messages meet.
func (s *Selector) ForOneQueue() *Selector {
	narrowed := *s
	typed := failures.Filter(strings.Join(s.filters, " "))
	rest := typed.Without("broker").Without("team").Without("state").Without("upto")
	if len(rest.Parts()) < len(typed.Parts()) {
		narrowed.filters = rest.Parts()
	}
	return &narrowed
}

// CapAtLimit returns at most limit. A limit of 0 means none.
func CapAtLimit(n, limit int) int {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}
