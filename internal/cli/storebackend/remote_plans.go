package storebackend

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

type remotePlans struct{ api *consoleapi.Client }

// remotePlanPage is the console's JSON for one plan, with a page of its messages. A caller that needs none of them asks
// for a page of size 1, since 0 means the default.
type remotePlanPage struct {
	Plan failures.Plan
	PlanDetails
	Items []failures.Item
	Next  int64
}

// remoteAction is the console's answer to an action. Plan is the id of a plan that it has made. Count is how many
// messages an undo has brought back, or for how many plans an announced release is new.
type remoteAction struct{ Plan, Count int64 }

func (ps remotePlans) page(ctx context.Context, id int64, query url.Values) (page remotePlanPage, err error) {
	err = ps.api.Get(ctx, fmt.Sprint("plans/", id), query, &page)
	return page, err
}

func (ps remotePlans) Get(ctx context.Context, id int64) (failures.Plan, error) {
	page, err := ps.page(ctx, id, params("size", 1))
	return page.Plan, err
}

func (ps remotePlans) Details(ctx context.Context, p *failures.Plan, _ *Snapshot) (PlanDetails, error) {
	page, err := ps.page(ctx, p.ID, params("size", 1))
	details := page.PlanDetails
	// The console gives the id as the title of a group that retention has removed.
	maps.DeleteFunc(details.Titles, func(id, title string) bool { return title == id })
	for i, line := range details.Changes {
		details.Changes[i] = render.Printable(line)
	}
	if p.Edit != nil {
		details.Changes = slices.Insert(details.Changes, 0, p.Edit.What)
	}
	return details, err
}

func (ps remotePlans) Items(ctx context.Context, id int64, troubled bool, p failures.Paging) (failures.Page[failures.Item], error) {
	page, err := ps.page(ctx, id, params("all", !troubled, "from", p.From, "size", p.Size))
	return failures.Page[failures.Item]{Items: page.Items, Next: page.Next}, err
}

func (ps remotePlans) List(ctx context.Context, p failures.Paging) (failures.Page[failures.Plan], error) {
	var page struct {
		Plans []failures.Plan
		Next  int64
	}
	err := ps.api.Get(ctx, "plans", params("from", p.From, "size", p.Size), &page)
	return failures.Page[failures.Plan]{Items: page.Plans, Next: page.Next}, err
}

// postRequest posts r as a form to route. The API has other routes for the edit of a single message, so such a request
// goes to messages/NUMBER/editAction instead.
func (ps remotePlans) postRequest(ctx context.Context, r failures.Request, why, route, editAction string, result any) (err error) {
	form := params("why", why, "rate", r.Rate, "malformed", r.Malformed, "accept_origin", r.AcceptOrigin, "no_trial", r.NoTrial,
		"to_queue", r.Queue, "retry_permitted", r.RetryPermitted, "accept_risk", r.AcceptRisks, "patience", r.Patience,
		"leave_doubtful", r.LeaveDoubtful, "refuse_key", r.RefuseKeys, "expiration", r.Expiration)
	if r.Edit != nil && r.Kind == failures.Replay {
		if route, err = ps.addEdit(ctx, form, r); err != nil {
			return err
		}
		route += editAction
	} else {
		if len(r.Filter.Parts()) == 0 { // the console refuses an empty filter
			r.Filter = "state:waiting"
		}
		maps.Copy(form, params("kind", r.Kind, "q", r.Filter, "limit", r.Limit))
		for _, line := range r.Changes {
			form.Add("change", line)
		}
		if err := ps.addHeldOptions(ctx, form, r); err != nil {
			return err
		}
		defer stopOnCancel(ctx, ps.api, r.Filter)
	}
	return ps.api.Post(ctx, route, form, result)
}

// addHeldOptions adds the options of a replay that only newer consoles know, such as whether it also takes the messages
// in hold queues. An older console refuses an unknown parameter, so this first checks the status.
func (ps remotePlans) addHeldOptions(ctx context.Context, form url.Values, r failures.Request) error {
	if r.Kind != failures.Replay {
		return nil
	}
	s, err := remoteRecords(ps).Status(ctx)
	if s.ReplaysHeld {
		form.Set("include_held", strconv.FormatBool(r.IncludeHeld))
		form.Set("accept_wrappers", strconv.FormatBool(r.AcceptWrappers))
	}
	return err
}

func (ps remotePlans) DryRun(ctx context.Context, r failures.Request, _ ...failures.DryRunBroker) (would failures.DryRun, err error) {
	err = ps.postRequest(ctx, r, "", "plans/dry-run", "dry-run", &would)
	if errors.Is(err, failures.ErrNotFound) {
		err = fmt.Errorf("%w\nif the console runs an older Holdfast, it has no dry run: holdfast plan new shows a preview, and sends nothing", err)
	}
	return would, err
}

func (ps remotePlans) New(ctx context.Context, r failures.Request, by failures.Act) (failures.Plan, error) {
	var made remoteAction
	if err := ps.postRequest(ctx, r, by.Why, "plans", "plan", &made); err != nil {
		return failures.Plan{}, err
	}
	p, err := ps.Get(ctx, made.Plan)
	if err != nil {
		err = errors.Join(err, fmt.Errorf("plan %d was made, and has not been started", made.Plan))
	}
	return p, err
}

func (ps remotePlans) ChangeEdit(ctx context.Context, id int64, changes []string, by failures.Act) (failures.Plan, error) {
	form := params("why", by.Why)
	form["change"] = changes
	var made remoteAction
	if err := ps.api.Post(ctx, fmt.Sprint("plans/", id, "/edit"), form, &made); err != nil {
		return failures.Plan{}, err
	}
	return ps.Get(ctx, made.Plan)
}

// addEdit adds the edit of one message to form, and returns the route of that message. It sends only what differs from
// the message as the console shows it, so that the console keeps the values that it has hidden.
func (ps remotePlans) addEdit(ctx context.Context, form url.Values, r failures.Request) (string, error) {
	number, err := strconv.ParseInt(cmp.Or(r.Filter.Values("number")...), 10, 64)
	if err != nil {
		return "", err
	}
	m, err := OpenUnedited(ctx, remoteMessages(ps), number)
	if err != nil {
		return "", err
	}
	if m.Stored == nil {
		return "", ErrPayloadNeedsOperator
	}
	original := m.Stored.Message
	if !bytes.Equal(r.Edit.Body, original.Body) {
		text := content.Decode(content.Edited(original, r.Edit.Body, r.Edit.Headers)).Text // the console encodes it again
		if !utf8.Valid(text) {
			text = r.Edit.Body
		}
		form.Set("body", string(text))
	}
	return fmt.Sprint("messages/", number, "/"), addHeaderChanges(form, original, r.Edit.Headers)
}

// addHeaderChanges adds the parameters "remove" and "set", which turn the headers of original into headers. The console
// parses a new value as the type of the old one, so a header whose type changes is removed first.
func addHeaderChanges(form url.Values, original *broker.Message, headers map[string]any) error {
	for name, old := range original.Headers {
		if value, kept := headers[name]; !kept || reflect.TypeOf(value) != reflect.TypeOf(old) {
			form.Add("remove", name)
		}
	}
	for name, value := range headers {
		if old, had := original.Headers[name]; had && reflect.DeepEqual(typed.Of(old), typed.Of(value)) {
			continue
		}
		line := name + "=" + triage.Text(value)
		parsed, err := typed.ParseLike(value, triage.Text(value))
		if err != nil || !reflect.DeepEqual(typed.Of(parsed), typed.Of(value)) || strings.Contains(line, "\n") || strings.HasSuffix(line, "\r") || name != strings.TrimSpace(name) {
			return NeedsDatabase(fmt.Sprintf("this value of header %q", name), "Give a value on one line")
		}
		form.Add("set", line)
	}
	return nil
}

func (ps remotePlans) control(ctx context.Context, id int64, action string, form url.Values) (done remoteAction, err error) {
	err = ps.api.Post(ctx, fmt.Sprint("plans/", id, "/", action), form, &done)
	return done, err
}

func (ps remotePlans) Start(ctx context.Context, id int64, o StartOptions, by failures.Act) error {
	action := "start"
	form := params("why", by.Why, "no_trial", o.DespiteFailures, "accept_overflow", o.AcceptOverflow, "accept_risk", o.AcceptRisks)
	if o.KeepTrying {
		action = "keep-trying"
		maps.Copy(form, params("for", o.For, "tries", o.Tries, "interval", o.Interval, "after_release", o.AfterRelease))
	} else if o.AfterRelease {
		action = "after-release"
	}
	_, err := ps.control(ctx, id, action, form)
	return err
}

func (ps remotePlans) Approve(ctx context.Context, id int64, hash string, by failures.Act) error {
	_, err := ps.control(ctx, id, "approve", params("hash", hash, "why", by.Why))
	return err
}

func (ps remotePlans) Pause(ctx context.Context, id int64, by failures.Act) error {
	_, err := ps.control(ctx, id, "pause", params("why", by.Why))
	return err
}

func (ps remotePlans) Cancel(ctx context.Context, id int64, by failures.Act) error {
	_, err := ps.control(ctx, id, "cancel", params("why", by.Why))
	return err
}

func (ps remotePlans) SetRate(ctx context.Context, id int64, rate float64, by failures.Act) error {
	_, err := ps.control(ctx, id, "rate", params("rate", fmt.Sprint(rate), "why", by.Why))
	return err
}

func (ps remotePlans) Undo(ctx context.Context, id int64, by failures.Act) (int64, error) {
	done, err := ps.control(ctx, id, "undo", params("why", by.Why))
	return done.Count, err
}

func (ps remotePlans) AnnounceReleaseIn(ctx context.Context, in failures.Source, release string, by failures.Act) (int64, error) {
	var done remoteAction
	err := ps.api.Post(ctx, "releases", params("broker", in.Broker, "queue", in.Queue, "release", release, "why", by.Why), &done)
	return done.Count, err
}

// FinishDiscard polls until holdfast serve has carried the plan out.
func (ps remotePlans) FinishDiscard(ctx context.Context, id int64) error {
	for {
		p, err := ps.Get(ctx, id)
		if err != nil || !p.Stage.Active() {
			return err
		}
		s, err := remoteRecords(ps).Status(ctx)
		if err != nil {
			return err
		}
		if !s.Served {
			return cmdutil.Incomplete("no holdfast serve runs on this store")
		}
		if err := WaitToPoll(ctx); err != nil {
			return err
		}
	}
}
