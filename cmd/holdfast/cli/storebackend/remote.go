package storebackend

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"reflect"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
)

// Remote returns a backend that calls the HTTP API of the web console, which decides what the user may see and do.
func Remote(api *consoleapi.Client) Backend { return remote(api, nil) }

func remote(api *consoleapi.Client, notChecked *unchecked.Set) Backend {
	return Backend{
		Records:  remoteRecords{api},
		Messages: remoteMessages{api, notChecked},
		Groups:   remoteGroups{api},
		Plans:    remotePlans{api},
		Payloads: remotePayloads{api},
		Holds:    &Holds{api},
		Sources:  remoteSources{api},

		findUnstored: findThroughConsole(api),
		withTracker:  func(t failures.Tracker) Backend { return remote(api, cmp.Or(t.Unchecked, notChecked)) },
	}
}

// params builds the parameters of a request from alternating names and values. It leaves out zero values, and repeats
// the name for each element of a []string.
func params(pairs ...any) url.Values {
	all := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		name := pairs[i].(string)
		if list, isList := pairs[i+1].([]string); isList {
			all[name] = list
		} else if !reflect.ValueOf(pairs[i+1]).IsZero() {
			all.Set(name, fmt.Sprint(pairs[i+1]))
		}
	}
	return all
}

// stopSearchIfCancelled asks the console to stop searching for f if ctx has ended, as after Ctrl-C. Otherwise the
// console would finish the search, and then the action that the user has given up.
func stopSearchIfCancelled(ctx context.Context, api *consoleapi.Client, f failures.Filter) {
	if ctx.Err() == nil {
		return
	}
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	// If this fails, the command still reports that the action may have been done.
	_ = api.Post(stopCtx, "search/stop", params("q", f), nil)
}

type remoteRecords struct{ api *consoleapi.Client }

// statusTimeout ends a command whose console has stalled. Each command asks for the status first.
const statusTimeout = time.Minute

func (r remoteRecords) Status(ctx context.Context) (s Snapshot, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	err = r.api.Get(ctx, "status", nil, &s)
	for i := range min(len(s.Places), len(s.PlaceDetails)) { // the JSON of a Place has no BrokerID
		s.Places[i].BrokerID = s.PlaceDetails[i].BrokerID
	}
	return s, err
}

func (r remoteRecords) Audit(ctx context.Context, f failures.AuditFilter, p failures.Paging) (failures.Page[failures.Event], error) {
	query := params("actor", f.Actor, "plan", f.Plan, "group", f.Group, "from", p.From, "size", p.Size)
	if !f.Since.IsZero() {
		query.Set("since", f.Since.UTC().Format(time.RFC3339Nano))
	}
	var page struct {
		Events []failures.Event
		Next   int64
	}
	err := r.api.Get(ctx, "audit", query, &page)
	return failures.Page[failures.Event]{Items: page.Events, Next: page.Next}, err
}

func (r remoteRecords) DeclareRestore(ctx context.Context, by failures.Act) error {
	return r.api.Post(ctx, "restore/declare", params("why", by.Why), &struct{}{})
}

func (r remoteRecords) DismissRestore(ctx context.Context, by failures.Act) error {
	return r.api.Post(ctx, "restore/dismiss", params("why", by.Why), &struct{}{})
}

func erasureParams(request failures.ErasureRequest, more ...any) url.Values {
	return params(append(more, "field", request.Field, "value", request.Value, "accept_missing_field", request.AcceptMissingField,
		"also", request.Also, "keep", request.Keep)...)
}

func (r remoteRecords) PreviewErase(ctx context.Context, request failures.ErasureRequest) (e failures.Erasure, err error) {
	err = r.api.Post(ctx, "erase", erasureParams(request), &e)
	return e, err
}

func (r remoteRecords) Erase(ctx context.Context, request failures.ErasureRequest, hash string, by failures.Act) (e failures.Erasure, err error) {
	err = r.api.Post(ctx, "erase", erasureParams(request, "confirm", true, "hash", hash, "why", by.Why), &e)
	return e, err
}

// WaitToPoll sleeps between two polls of a plan's progress.
func WaitToPoll(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(250 * time.Millisecond):
		return nil
	}
}

// MaxPageSize is the most items that a console lists at once.
const MaxPageSize = 1000
