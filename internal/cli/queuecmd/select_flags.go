package queuecmd

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/textfmt"
	"github.com/holdfast-mq/holdfast/triage"
)

// selectFlags pick messages.
type selectFlags struct {
	reasons   []string
	keys      []string
	errorText string
	groups    []string
	ids       []string
	replays   []string
	headers   []string
	fields    []string
	older     time.Duration
	newer     time.Duration
	limit     int

	found map[string]bool // the ids that have selected a message
}

func (f *selectFlags) add(cmd *cobra.Command, limit int, limitHelp string) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.reasons, "reason", nil, "only messages parked for this `REASON` (repeatable): "+broker.ReasonList())
	flags.StringArrayVar(&f.keys, "key", nil, "only messages whose original routing key matches this `GLOB` (repeatable); * matches any characters")
	flags.StringVar(&f.errorText, "error", "", "only messages with this `TEXT` in their error, ignoring case")
	flags.StringSliceVar(&f.groups, "group", nil, "only messages in this group (repeatable). Its `ID` is in the output of parked and in the service's log")
	flags.StringArrayVar(&f.ids, "id", nil, "only this message (repeatable): its `ID`, the first 8 characters of that, its message id, or its position as '#1'")
	flags.StringSliceVar(&f.replays, "replay-id", nil, "only messages that came back after this replay (repeatable): the `ID` that replay printed")
	flags.StringArrayVar(&f.headers, "header", nil, "only messages with this header, as `NAME=GLOB` (repeatable; all must match)")
	flags.StringArrayVar(&f.fields, "field", nil, "only messages with this field in their JSON body, as `PATH=GLOB`: customer.id=42, lines.*.sku=A7 (repeatable; all must match)")
	flags.DurationVar(&f.older, "older-than", 0, "only messages that failed longer ago than this `AGE`, such as 90s or 2h")
	flags.DurationVar(&f.newer, "newer-than", 0, "only messages that failed within this `AGE`")
	flags.IntVar(&f.limit, "limit", limit, limitHelp)
	if limit == 0 { // the other commands only browse, and show what they have found
		f.requireAllIDs(cmd)
	}
}

// requireAllIDs makes cmd name the ids that it has not found. It acts on the others first, so that
// a command that was stopped can be run again.
func (f *selectFlags) requireAllIDs(cmd *cobra.Command) {
	f.found = map[string]bool{}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil {
			return err
		}
		return f.checkAllFound()
	}
}

// checkAllFound names the ids that have selected no message.
func (f *selectFlags) checkAllFound() error {
	missing := slices.DeleteFunc(slices.Clone(f.ids), func(id string) bool { return f.found[id] })
	if len(missing) == 0 || f.limit > 0 { // a limit may end a command before it finds them
		return nil
	}
	return noSuchMessage(triage.Selection{IDs: missing})
}

func (f *selectFlags) selection() (triage.Selection, error) {
	s := triage.Selection{
		Error: f.errorText, Groups: f.groups, IDs: f.ids, ReplayIDs: f.replays, OlderThan: f.older, NewerThan: f.newer,
	}
	if f.found != nil {
		s.Found = func(id string) { f.found[id] = true }
	}
	for _, reason := range f.reasons {
		s.Reasons = append(s.Reasons, broker.Reason(reason))
	}
	var err error
	if s.Keys, err = parseGlobs(f.keys); err != nil {
		return s, err
	}
	if s.Headers, err = parseConditions(f.headers); err != nil {
		return s, err
	}
	if s.Fields, err = parseConditions(f.fields); err != nil {
		return s, err
	}
	if f.limit < 0 {
		return s, cmdutil.Usagef("--limit must be a number of messages, not %d", f.limit)
	}
	if err := s.Validate(); err != nil {
		return s, cmdutil.AsUsage(err)
	}
	return s, nil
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

// warnUnmatched warns if a filter has left out every message. That is no error, because scripts repeat filtered commands.
func warnUnmatched(r *cmdutil.Runtime, queue string, s triage.Selection, o triage.Outcome) {
	if !s.Empty() && o.Unmatched > 0 && o.Moved+o.Refused+o.Failed+o.Gone+o.Left() == 0 {
		r.Warnf("%s: the filter matches none of %s%s", queue, textfmt.Count(o.Unmatched, "waiting message"), commaHint(s))
	}
}

// commaHint explains a value that looks like a list.
func commaHint(s triage.Selection) string {
	values := append([]string{s.Error}, s.IDs...)
	for _, key := range s.Keys {
		values = append(values, key.String())
	}
	for _, c := range slices.Concat(s.Headers, s.Fields) {
		values = append(values, c.Value.String())
	}
	if !strings.Contains(strings.Join(values, ""), ",") {
		return ""
	}
	return "; a comma does not make a list here, so run the command once for each value"
}

// args returns the flags that select the same messages in another queue. Positions and the limit do
// not carry over.
func (f *selectFlags) args() []string {
	ids := f.ids
	if slices.ContainsFunc(ids, isPosition) {
		ids = nil
	}
	return slices.Concat(
		cmdutil.FlagArgs("reason", f.reasons...), cmdutil.FlagArgs("key", f.keys...), cmdutil.FlagArgs("error", f.errorText), cmdutil.FlagArgs("group", f.groups...),
		cmdutil.FlagArgs("id", ids...), cmdutil.FlagArgs("replay-id", f.replays...), cmdutil.FlagArgs("header", f.headers...), cmdutil.FlagArgs("field", f.fields...),
		cmdutil.FlagArgs("older-than", render.UnlessZero("", f.older)), cmdutil.FlagArgs("newer-than", render.UnlessZero("", f.newer)),
	)
}
