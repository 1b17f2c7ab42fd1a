package storebackend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/internal/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

// MaxNumbersInFilter keeps a URL within the 8 KiB that proxies allow.
const MaxNumbersInFilter = 200

type remoteMessages struct{ api *consoleapi.Client }

type remoteMessageList struct {
	Messages         []failures.Summary
	Next, Unread     int64
	Count            failures.Count
	LongBodies       bool  `json:"long_bodies"`
	UnreadableBodies int64 `json:"unreadable_bodies"`
	Unchecked        triage.Unchecked
	Fields           map[int64]map[string]string
	Compared         map[int64]string
}

// list asks for the filter as it is. Otherwise the console may guess at it, and stop after three seconds.
func (ms remoteMessages) list(ctx context.Context, f failures.Filter, p failures.Paging, fields bool) (l remoteMessageList, err error) {
	err = ms.api.Get(ctx, "messages", params("q", f, "from", p.From, "size", p.Size, "exact", true, "whole", true, "fields", fields), &l)
	return l, err
}

func (ms remoteMessages) Search(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	l, err := ms.list(ctx, f, p, false)
	unchecked.In(ctx).Report(unchecked.Count(l.Unchecked))
	return failures.Found{
		Page:   failures.Page[failures.Summary]{Items: l.Messages, Next: l.Next},
		Unread: l.Unread, LongBodies: l.LongBodies, UnreadableBodies: l.UnreadableBodies, Unchecked: l.Unchecked,
	}, err
}

func (ms remoteMessages) Count(ctx context.Context, f failures.Filter) (failures.Count, error) {
	l, err := ms.list(ctx, f, failures.Paging{Size: 1}, false)
	unchecked.In(ctx).Report(unchecked.Count(l.Unchecked))
	return l.Count, err
}

func (ms remoteMessages) Numbers(ctx context.Context, f failures.Filter, limit int) (numbers []int64, err error) {
	if err := EachSummary(ctx, ms, f, func(m failures.Summary) { numbers = append(numbers, m.Number) }); err != nil {
		return nil, err
	}
	slices.Reverse(numbers)
	if limit > 0 {
		numbers = numbers[:min(limit, len(numbers))]
	}
	return numbers, nil
}

// values asks for the fields of the listed messages, and for the values that f compares.
func (ms remoteMessages) values(ctx context.Context, f failures.Filter, listed []failures.Summary) (all remoteMessageList, err error) {
	all = remoteMessageList{Fields: map[int64]map[string]string{}}
	for some := range slices.Chunk(listed, MaxNumbersInFilter) {
		chosen := f.Without("number")
		for _, m := range some {
			chosen = chosen.And("number", fmt.Sprint(m.Number))
		}
		l, err := ms.list(ctx, chosen, failures.Paging{Size: len(some)}, true)
		if err != nil {
			return all, err
		}
		maps.Copy(all.Fields, l.Fields)
		if all.Compared == nil {
			all.Compared = l.Compared
		} else {
			maps.Copy(all.Compared, l.Compared)
		}
	}
	return all, nil
}

func (ms remoteMessages) Fields(ctx context.Context, listed []failures.Summary) (map[int64]map[string]string, error) {
	l, err := ms.values(ctx, "state:all", listed)
	return l.Fields, err
}

func (ms remoteMessages) Compared(ctx context.Context, f failures.Filter, listed []failures.Summary) (map[int64]string, error) {
	l, err := ms.values(ctx, f, listed)
	return l.Compared, err
}

func (ms remoteMessages) Open(ctx context.Context, number int64, bytes int) (Message, error) {
	var page struct {
		failures.Message
		Record struct {
			triage.Entry
			Headers json.RawMessage `json:"headers"` // as floats, long numbers would lose digits
		}
		Payload *struct {
			Hidden     []string
			BodyMasked bool `json:"body_masked"`
		}
	}
	if err := ms.api.Get(ctx, fmt.Sprint("messages/", number), params("typed", true, "bytes", bytes), &page); err != nil {
		return Message{}, err
	}
	m := Message{Message: page.Message, Entry: page.Record.Entry}
	if page.Payload == nil {
		return m, nil
	}
	headers := map[string]any{}
	if len(page.Record.Headers) > 0 {
		var err error
		if headers, err = typed.Unmarshal(page.Record.Headers); err != nil {
			return m, fmt.Errorf("the console has sent headers that cannot be read: %w", err)
		}
	}
	e := &m.Entry
	e.Headers = typed.Table(headers)
	m.Hidden = page.Payload.Hidden
	m.Stored = &broker.Stored{Message: &broker.Message{Headers: headers, Body: e.Body, Broker: m.Broker}}
	if !page.Payload.BodyMasked { // a masked body is decoded, and the console encodes its edit
		m.Stored.Message.ContentType = e.ContentType
		m.Stored.Message.ContentEncoding = e.ContentEncoding
	}
	return m, nil
}

func (ms remoteMessages) Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, by failures.Act) (done Exported, err error) {
	f = f.Without("upto").And("upto", fmt.Sprint(slices.Max(numbers)))
	defer stopOnCancel(ctx, ms.api, f)
	file, err := ms.api.Download(ctx, "export", params("q", f, "why", by.Why))
	if err != nil {
		return done, err
	}
	defer func() { _ = file.Close() }() // it was only read
	for lines := json.NewDecoder(file); done.Written < len(numbers); {
		var line json.RawMessage
		if err := lines.Decode(&line); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return done, fmt.Errorf("the export broke off after %d of %d messages: %w", done.Written, len(numbers), err)
		}
		var head struct{ Type string }
		_ = json.Unmarshal(line, &head) // it is valid JSON
		switch head.Type {
		case "summary":
			continue
		case "message_without_hidden_values":
			done.Masked++
		}
		if _, err := w.Write(append(line, '\n')); err != nil {
			return done, err
		}
		done.Written++
	}
	return done, nil
}
