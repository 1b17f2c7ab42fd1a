package queuesession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// Selector pick messages.
type Selector struct {
	reasons   []string
	keys      []string
	errorText string
	groups    []string
	IDs       []string
	replays   []string
	headers   []string
	fields    []string
	older     time.Duration
	newer     time.Duration
	Limit     int
	filters   []string

	Found map[string]bool // the ids that have selected a message
	held  map[string]bool // those of held messages that the command leaves

	// OnlyReads lets a topic in the filter stand for its groups.
	OnlyReads bool

	inexact *inexactMatches // nil unless the command removes messages
}

// Add registers the flags. cmd must have its RunE.
func (f *Selector) Add(cmd *cobra.Command, limit int, limitHelp string) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.filters, "filter", nil, "only messages that match this `FILTER`, such as 'body.qty>1 -acme (INV-10* OR key:order.*)' (repeatable)")
	flags.StringSliceVar(&f.reasons, "reason", nil, "only messages parked for this `REASON` (repeatable): "+broker.ReasonList())
	flags.StringArrayVar(&f.keys, "key", nil, "only messages whose original routing key matches this `GLOB` (repeatable); * matches any characters")
	flags.StringVar(&f.errorText, "error", "", "only messages with this `TEXT` in their error, ignoring case")
	flags.StringSliceVar(&f.groups, "group", nil, "only messages in this group (repeatable). Its `ID` is in the output of parked and in the service's log. It goes by the error's text, so after groups join or split, use the filter group:ID")
	flags.StringArrayVar(&f.IDs, "id", nil, "only this message (repeatable): its `ID`, the first 8 characters of that, its message id, or its position as '#1'")
	flags.StringSliceVar(&f.replays, "replay-id", nil, "only messages that came back after this replay (repeatable): the `ID` that replay printed")
	flags.StringArrayVar(&f.headers, "header", nil, "only messages with this header, as `NAME=GLOB` (repeatable; all must match)")
	flags.StringArrayVar(&f.fields, "field", nil, "only messages with this field in their decoded body, as `PATH=GLOB`: customer.id=42, lines.*.sku=A7 (repeatable; all must match)")
	flags.DurationVar(&f.older, "older-than", 0, "only messages that failed longer ago than this `AGE`, such as 90s or 2h")
	flags.DurationVar(&f.newer, "since", 0, "only messages that failed within this `AGE`")
	flags.IntVar(&f.Limit, "limit", limit, limitHelp)
	if limit == 0 { // the other commands only browse, and show what they have found
		f.requireAllIDs(cmd)
	}
}

// requireAllIDs makes cmd name the ids that it has not found. It acts on the others first, so that
// a command that was stopped can be run again.
func (f *Selector) requireAllIDs(cmd *cobra.Command) {
	f.Found = map[string]bool{}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil {
			return err
		}
		return f.CheckAllFound()
	}
}

// CheckAllFound names the ids that have selected no message.
func (f *Selector) CheckAllFound() error {
	missing := slices.DeleteFunc(slices.Clone(f.IDs), func(id string) bool { return f.Found[id] })
	if len(missing) == 0 || f.Limit > 0 { // a limit may end a command before it finds them
		return nil
	}
	return f.NotFound(missing)
}

// NotFound is the error for ids that have selected nothing. It tells those of held messages apart.
func (f *Selector) NotFound(ids []string) (err error) {
	unknown := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return f.held[id] })
	if len(unknown) > 0 {
		err = NoSuchMessage(triage.Selection{IDs: unknown})
	}
	if held := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !f.held[id] }); len(held) > 0 {
		err = errors.Join(err, cmdutil.Incomplete("held, and so left alone: "+strings.Join(held, ", ")))
	}
	return err
}

// Selection parses and checks the flags.
func (f *Selector) Selection() (triage.Selection, error) {
	s := triage.Selection{
		Error: f.errorText, Groups: f.groups, IDs: f.IDs, ReplayIDs: f.replays, OlderThan: f.older, NewerThan: f.newer,
		ByTopic: f.OnlyReads,
	}
	if f.inexact != nil {
		s.Exact = true
		s.LeftOut = f.inexact.record
	}
	if f.Found != nil {
		s.Found = func(id string) { f.Found[id] = true }
	}
	for _, reason := range f.reasons {
		s.Reasons = append(s.Reasons, broker.Reason(reason))
	}
	var err error
	if s.Filter, err = triage.ParseFilter(strings.Join(f.filters, " "), time.Now()); err != nil {
		return s, cmdutil.AsUsage(err)
	}
	if len(f.filters) > 0 && s.Filter.String() == "" {
		return s, cmdutil.Usagef("--filter is empty")
	}
	if s.Keys, err = parseGlobs(f.keys); err != nil {
		return s, err
	}
	if s.Headers, err = parseConditions(f.headers); err != nil {
		return s, err
	}
	if s.Fields, err = parseConditions(f.fields); err != nil {
		return s, err
	}
	if f.Limit < 0 {
		return s, cmdutil.Usagef("--limit must be a number of messages, not %d", f.Limit)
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

// NoMatchHint explains the usual reasons why a selection matches nothing.
func NoMatchHint(s triage.Selection) string {
	values := append([]string{s.Error}, s.IDs...)
	for _, key := range s.Keys {
		values = append(values, key.String())
	}
	for _, c := range slices.Concat(s.Headers, s.Fields) {
		values = append(values, c.Value.String())
	}
	switch {
	case strings.Contains(strings.Join(values, ""), ","):
		return "; a comma does not make a list here, so run the command once for each value"
	case len(s.Groups) > 0 && OwnHeaderArgs() == "":
		return "; if you listed the group with flags such as --error-header, repeat them"
	}
	return ""
}

// Args returns the flags that select the same messages in another queue. Positions and the limit do
// not carry over.
func (f *Selector) Args() []string {
	ids := f.IDs
	if slices.ContainsFunc(ids, IsPosition) {
		ids = nil
	}
	return slices.Concat(
		cmdutil.FlagArgs("filter", f.filters...),
		cmdutil.FlagArgs("reason", f.reasons...), cmdutil.FlagArgs("key", f.keys...), cmdutil.FlagArgs("error", f.errorText), cmdutil.FlagArgs("group", f.groups...),
		cmdutil.FlagArgs("id", ids...), cmdutil.FlagArgs("replay-id", f.replays...), cmdutil.FlagArgs("header", f.headers...), cmdutil.FlagArgs("field", f.fields...),
		cmdutil.FlagArgs("older-than", render.UnlessZero("", f.older)), cmdutil.FlagArgs("since", render.UnlessZero("", f.newer)),
	)
}

// FilterOf writes the filter for which the flags of a selection are shorthand.
func FilterOf(s triage.Selection) failures.Filter {
	parts := []string{
		alternatives(filter.Part, "reason", s.Reasons...), alternatives(filter.Part, "group", s.Groups...), alternatives(filter.Glob, "key", s.Keys...),
		alternatives(filter.Part, "id", s.IDs...), alternatives(filter.Part, "replay", s.ReplayIDs...), alternatives(filter.Part, "error", s.Error),
		alternatives(filter.Part, "before", render.UnlessZero("", s.OlderThan)), alternatives(filter.Part, "since", render.UnlessZero("", s.NewerThan)),
	}
	for _, c := range s.Headers {
		parts = append(parts, filter.Glob("header."+c.Path, c.Value.String()))
	}
	for _, c := range s.Fields {
		parts = append(parts, filter.Glob("body."+c.Path, c.Value.String()))
	}
	return failures.Filter(strings.Join(slices.DeleteFunc(append(parts, s.Filter.String()), func(p string) bool { return p == "" }), " "))
}

func alternatives[T any](write func(field, value string) string, field string, values ...T) string {
	var parts []string
	for _, v := range values {
		if text := fmt.Sprint(v); text != "" {
			parts = append(parts, write(field, text))
		}
	}
	return strings.Join(parts, " OR ")
}

const filterOperandHelp = "Instead of queues, or beside them, give a filter such as group:5b0c or 'body.qty>1'. Numbers of stored\n" +
	"messages stand without a queue. In a failure store, the command works through a plan, and needs --why to change anything."

// anyQueueFilter selects every message, and so only makes all operands queues.
const anyQueueFilter = "--filter 'queue:*'"

// StoreAction does the work of a command on the stored messages that match a filter.
type StoreAction func(context.Context, *storesession.Session, failures.Filter) error

// TakeFilters lets cmd take a filter or numbers as operands. With those alone, it calls onStore if there is a failure store.
func (f *Selector) TakeFilters(r *cmdutil.Runtime, cmd *cobra.Command, at *Location, onStore StoreAction) {
	cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\n" + filterOperandHelp
	cmdutil.AddWhy(cmd, &at.Flags.Why)
	run := cmd.RunE
	onBroker := f.onQueues(r, at, run, onStore)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.namesQueuesLikeFilters(cmd.Context(), r, args) {
			return run(cmd, args)
		}
		queues, err := f.SplitOperands(args)
		if err != nil {
			return err
		}
		numbers := MessageNumbers(queues)
		if cmd.Flags().Changed("filter") {
			numbers = nil
		}
		if len(numbers) < len(queues) || len(numbers)+len(f.filters) == 0 || len(f.IDs) > 0 || at.Flags.NoStore || at.Flags.From != "" {
			return onBroker(cmd, queues)
		}
		d, err := at.Flags.Store.Open(cmd.Context(), r)
		if cmdutil.IsAny(err, storesession.ErrNotConfigured, failures.ErrNoStore) {
			return onBroker(cmd, queues)
		} else if err != nil {
			return fmt.Errorf("%w\nto work on the broker alone, give --no-store", err)
		}
		defer d.Close()
		return f.runOnStore(cmd.Context(), d, numbers, onStore)
	}
}

type runFunc = func(*cobra.Command, []string) error

// onQueues is for operands that name queues.
func (f *Selector) onQueues(r *cmdutil.Runtime, at *Location, run runFunc, onStore StoreAction) runFunc {
	return func(cmd *cobra.Command, queues []string) error {
		if len(queues) == 0 && at.Flags.From == "" && len(f.filters) > 0 && !cmd.Flags().Changed("filter") { // orders.* may be meant as a queue
			return cmdutil.Usagef("name a queue before the filter, or give it as --filter to work on every queue of the broker. If it is the name of a queue, add %s", anyQueueFilter)
		}
		warned := func(ctx context.Context, d *storesession.Session, selected failures.Filter) error {
			d.WarnIfIncomplete()
			return onStore(ctx, d, selected)
		}
		if fromFile := cmd.Name() == "try" && cmd.Flags().Changed("file"); !fromFile {
			if done, err := at.Flags.OnConsole(cmd.Context(), r, queues, f, warned); done {
				return err
			}
		}
		return run(cmd, queues)
	}
}

func (f *Selector) namesQueuesLikeFilters(ctx context.Context, r *cmdutil.Runtime, args []string) bool {
	return len(f.filters) == 0 && (filterStart(args) >= 0 || len(MessageNumbers(args)) > 0) && allAreQueues(ctx, r, args)
}

func (f *Selector) runOnStore(ctx context.Context, d *storesession.Session, numbers []int64, do StoreAction) error {
	selected, err := f.storeFilter(numbers)
	if err != nil {
		return err
	}
	d.Notef("this works on the failure store; for messages that are still in a queue, give --no-store")
	d.WarnIfIncomplete()
	warnOfMissingNumbers(ctx, d, selected, numbers)
	noteSparedLists(d, selected)
	return do(ctx, d, selected)
}

// SplitOperands takes the filter out of the operands: the first that looks like one, and all after it. With --filter,
// all are queues, so that a queue can have any name.
func (f *Selector) SplitOperands(args []string) (queues []string, err error) {
	if i := filterStart(args); i >= 0 && len(f.filters) == 0 {
		args, f.filters = args[:i], args[i:]
	}
	text := failures.Filter(strings.Join(f.filters, " "))
	if len(f.filters) > 0 && len(text.Parts()) == 0 {
		return nil, cmdutil.Usagef("--filter is empty")
	}
	if len(f.reasons) > 0 && text.Has("reason") || len(f.groups) > 0 && text.Has("group") {
		return nil, cmdutil.Usagef("name groups and reasons either in the filter or with flags")
	}
	_, err = text.States()
	return args, err
}

// filterStart returns -1 if all operands are queues. The name of the first may begin with a dash.
func filterStart(args []string) int {
	for i, arg := range args {
		if i == 0 {
			arg = strings.TrimLeft(arg, "-")
		}
		if filter.IsOperand(arg) {
			return i
		}
	}
	return -1
}

// MessageNumbers returns the operands that may be numbers of stored messages.
func MessageNumbers(args []string) (numbers []int64) {
	for _, arg := range args {
		if n, err := strconv.ParseInt(arg, 10, 64); err == nil && arg[0] > '0' {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func warnOfMissingNumbers(ctx context.Context, d *storesession.Session, selected failures.Filter, numbers []int64) {
	if len(numbers) == 0 {
		return
	}
	found, err := d.Messages.Numbers(ctx, selected, 0) // the command itself reports an error
	for _, n := range numbers {
		if err == nil && !slices.Contains(found, n) {
			d.Warnf("message %d is left out, because a plan has dealt with it, or it does not match: %s", n, d.Command(fmt.Sprint("show ", n), ""))
		}
	}
}

// noteSparedLists explains why a filter with a negated topic takes less than a list shows.
func noteSparedLists(d *storesession.Session, selected failures.Filter) {
	root, err := filter.Parse(string(selected), time.Now())
	if err != nil { // the command reports it
		return
	}
	var lists []string
	for _, b := range d.Snapshot.Backlogs {
		if root.Contains(func(c *filter.Node) bool { return c.SparesList(b.Queue) }) && !slices.Contains(lists, b.Queue) {
			lists = append(lists, b.Queue)
			d.Notef("the negated queue: also stands for %s, whose list of topics may include that one", render.Printable(b.Queue))
		}
	}
}

// storeFilter joins the filter, the flags and the numbers.
func (f *Selector) storeFilter(numbers []int64) (failures.Filter, error) {
	flags := *f
	flags.filters = nil // they may have fields that a broker does not know
	s, err := flags.Selection()
	return failures.Filter(strings.Join(slices.Concat(f.filters, FilterOf(s).Parts(), storebackend.NumberFilter(numbers...).Parts()), " ")), err
}

// CapAtLimit returns at most limit. A limit of 0 means none.
func CapAtLimit(n, limit int) int {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}
