package storebackend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// MaxNumbersInFilter is how many message numbers one filter may name. A filter goes into a URL, which must stay within
// the 8 KiB that proxies allow.
const MaxNumbersInFilter = 200

type remoteMessages struct {
	api       *consoleapi.Client
	unchecked *unchecked.Set // see [failures.Tracker]; may be nil
}

// remoteMessageList is the console's JSON for a page of messages. [failures.Found] explains most of its fields.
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

// The values for the last parameter of [remoteMessages.list].
const (
	withoutFields = false
	withFields    = true
)

// list requests one page. With "exact", the console takes the filter as it is written, and does not guess that it is
// the pasted text of an error. With "whole", it searches until the page is full, and does not stop after three seconds.
// wantsFields also asks for Fields and Compared.
func (ms remoteMessages) list(ctx context.Context, f failures.Filter, p failures.Paging, wantsFields bool) (list remoteMessageList, err error) {
	err = ms.api.Get(ctx, "messages", params("q", f, "from", p.From, "size", p.Size, "exact", true, "whole", true, "fields", wantsFields), &list)
	return list, err
}

func (ms remoteMessages) Search(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	list, err := ms.list(ctx, f, p, withoutFields)
	ms.unchecked.Report(unchecked.Count(list.Unchecked))
	return failures.Found{
		Page:   failures.Page[failures.Summary]{Items: list.Messages, Next: list.Next},
		Unread: list.Unread, LongBodies: list.LongBodies, UnreadableBodies: list.UnreadableBodies, Unchecked: list.Unchecked,
	}, err
}

func (ms remoteMessages) Count(ctx context.Context, f failures.Filter) (failures.Count, error) {
	list, err := ms.list(ctx, f, failures.Paging{Size: 1}, withoutFields)
	ms.unchecked.Report(unchecked.Count(list.Unchecked))
	return list.Count, err
}

func (ms remoteMessages) Numbers(ctx context.Context, f failures.Filter, limit int) (numbers []int64, err error) {
	if err := EachSummary(ctx, ms, f, func(m failures.Summary) { numbers = append(numbers, m.Number) }); err != nil {
		return nil, err
	}
	slices.Reverse(numbers) // the oldest first
	if limit > 0 {
		numbers = numbers[:min(limit, len(numbers))]
	}
	return numbers, nil
}

// fieldValues asks for the fields of the listed messages, and for the values that f compares.
func (ms remoteMessages) fieldValues(ctx context.Context, f failures.Filter, listed []failures.Summary) (all remoteMessageList, err error) {
	all = remoteMessageList{Fields: map[int64]map[string]string{}}
	for batch := range slices.Chunk(listed, MaxNumbersInFilter) {
		batchFilter := f.Without("number")
		for _, m := range batch {
			batchFilter = batchFilter.And("number", fmt.Sprint(m.Number))
		}
		list, err := ms.list(ctx, batchFilter, failures.Paging{Size: len(batch)}, withFields)
		if err != nil {
			return all, err
		}
		maps.Copy(all.Fields, list.Fields)
		if all.Compared == nil { // it stays nil if the console sends none
			all.Compared = list.Compared
		} else {
			maps.Copy(all.Compared, list.Compared)
		}
	}
	return all, nil
}

func (ms remoteMessages) Fields(ctx context.Context, listed []failures.Summary) (map[int64]map[string]string, error) {
	list, err := ms.fieldValues(ctx, "state:all", listed)
	return list.Fields, err
}

func (ms remoteMessages) Compared(ctx context.Context, f failures.Filter, listed []failures.Summary) (map[int64]string, error) {
	list, err := ms.fieldValues(ctx, f, listed)
	return list.Compared, err
}

func (ms remoteMessages) Open(ctx context.Context, number int64, bodyBytes int) (Message, error) {
	m, err := ms.open(ctx, fmt.Sprint("messages/", number), params("typed", true, "bytes", bodyBytes))
	m.Page = fmt.Sprint("messages/", number)
	return m, err
}

func (ms remoteMessages) OpenHeld(ctx context.Context, held failures.HeldMessage, bodyBytes int) (Message, error) {
	path := "held/" + url.PathEscape(held.Key)
	m, err := ms.open(ctx, path, params("broker", held.Broker, "queue", held.Queue, "typed", true, "bytes", bodyBytes))
	m.Page = path + "?" + params("broker", held.Broker, "queue", held.Queue).Encode()
	return m, err
}

func (ms remoteMessages) open(ctx context.Context, path string, query url.Values) (Message, error) {
	var page struct {
		failures.Message
		Record struct {
			triage.Entry
			Headers json.RawMessage `json:"headers"` // decoded below: as floats, long numbers would lose digits
		}
		Payload *struct { // nil if the user may not read headers and bodies
			Hidden     []string
			BodyMasked bool `json:"body_masked"`
		}
	}
	// With "typed", the console adds the body and the typed headers to Record.
	if err := ms.api.Get(ctx, path, query, &page); err != nil {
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
	entry := &m.Entry
	entry.Headers = typed.Table(headers)
	m.Hidden = page.Payload.Hidden
	m.Stored = &broker.Stored{Message: &broker.Message{Headers: headers, Body: entry.Body, Formats: ms.api.Formats.OfBroker(m.Broker)}}
	// The console sends a masked body decoded, so the message's content type and encoding no longer fit it. If the body
	// is edited, the console encodes it again.
	if !page.Payload.BodyMasked {
		m.Stored.Message.ContentType = entry.ContentType
		m.Stored.Message.ContentEncoding = entry.ContentEncoding
	}
	return m, nil
}

// Export downloads the messages of f up to the highest of numbers, because the console's export takes a filter. It
// copies at most len(numbers) of them to w. numbers must not be empty.
func (ms remoteMessages) Export(ctx context.Context, w io.Writer, f failures.Filter, numbers []int64, withoutHidden bool, by failures.Act) (done Exported, err error) {
	f = f.Without("upto").And("upto", fmt.Sprint(slices.Max(numbers)))
	defer stopSearchIfCancelled(ctx, ms.api, f)
	file, err := ms.api.Download(ctx, "export", params("q", f, "without_hidden", withoutHidden, "why", by.Why))
	if err != nil {
		return done, err
	}
	defer func() { _ = file.Close() }() // it was only read
	for lines := json.NewDecoder(file); done.Written < len(numbers); {
		var line json.RawMessage
		err := lines.Decode(&line)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return done, fmt.Errorf("the export broke off after %d of %d messages: %w", done.Written, len(numbers), err)
		}
		var head struct{ Type string }
		_ = json.Unmarshal(line, &head) // it is valid JSON
		switch head.Type {
		case "summary": // not a message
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
