package broker

// An operator who replays a failed message wants to know whether it worked this time, and only the consumer knows. So a
// consumer can report the outcome of a replayed message, in one of two ways: live, to a command that waits ([Watcher]
// and [OutcomeReporter]), or as a receipt in a queue that the failure store reads later ([Collector] and [ReceiptSender]). The API
// calls such a report News, and that queue a box.

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// News is a replay outcome: it reports what a Holdfast consumer did with a replayed message.
type News struct {
	// Copy says which replayed message this is about. For a Watcher it is the value of that message's [HeaderWatched],
	// since all messages of a command's replay share their replay id. In a receipt it is the value of [HeaderReplayID].
	Copy string `json:"copy"`

	// Queue is the queue of that consumer. A replay through an exchange or a topic may reach several queues.
	Queue string `json:"queue"`

	// Fate is the outcome of this delivery, as named by [Fate.String]. After
	// "delayed" and "held" another outcome follows.
	Fate string `json:"fate"`

	// Reason and Error say why it failed, as in the failure headers.
	Reason Reason `json:"reason,omitempty"`
	Error  string `json:"error,omitempty"`

	// Attempt is which attempt this was. Host and Release say which consumer made it.
	Attempt int    `json:"attempt,omitempty"`
	Host    string `json:"host,omitempty"`
	Release string `json:"release,omitempty"`
}

// Watcher is a driver that can subscribe to the outcomes of the messages that an operator replays. Nothing else shows
// that such a message was processed.
type Watcher interface {
	// Watch calls told with each outcome of the messages with this [HeaderReplayID],
	// until stop is called or the connection ends. told is called from a goroutine of
	// the driver and must not block.
	Watch(ctx context.Context, replay string, told func(News)) (stop func(), err error)
}

// OutcomeReporter is an outcome reporter: a [Session] that can send [News] to a [Watcher].
type OutcomeReporter interface {
	// ReportOutcome sends the outcome of a message of the replay with this id. It never blocks, and does not guarantee delivery.
	ReportOutcome(replay string, n News)
}

// ReceiptSender is a receipt sender: a [Session] that can put [News] into a [Collector]'s receipt queue.
type ReceiptSender interface {
	// SendReceipt sends n to the receipt queue named box. It never blocks, and does not guarantee delivery. The name has
	// passed [CheckReceiptQueue], but it comes from a header, which any producer can set. So a missing or forbidden queue must
	// not be created, end the session, or be logged for each message.
	SendReceipt(box string, n News)
}

// These limit, in bytes, values that come from headers, which any producer can set.
const (
	maxReceiptQueueName = 32
	maxCopyID           = 128 // of News.Copy
)

// CheckReceiptQueue returns an [ErrConfig] unless name can be the name of a [Collector]'s receipt queue. A driver builds the
// queue's full name from it. It may have no separator, so that a forged [HeaderReceipt] cannot spell the name of any
// queue but a receipt queue.
func CheckReceiptQueue(name string) error {
	// Trim leaves something only if name has a character outside this set.
	hasOtherCharacters := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789") != ""
	if name == "" || len(name) > maxReceiptQueueName || hasOtherCharacters {
		return fmt.Errorf("%w: %.40q cannot name a box for receipts: use 1 to %d lower-case letters and digits", ErrConfig, name, maxReceiptQueueName)
	}
	if name == "hold" || name == "parked" {
		return fmt.Errorf("%w: %q cannot name a box for receipts: Holdfast's own queue names end in that word", ErrConfig, name)
	}
	return nil
}

// WantsReceipt returns the receipt queue that the headers of a message name, and its replay
// id. ok is false if either is missing or invalid.
func WantsReceipt(headers map[string]any) (box, replay string, ok bool) {
	box, _ = headers[HeaderReceipt].(string)
	if box == "" {
		return "", "", false
	}
	replay, _ = headers[HeaderReplayID].(string)
	return box, replay, CheckReceiptQueue(box) == nil && validCopyID(replay)
}

func validCopyID(id string) bool { return id != "" && len(id) <= maxCopyID }

// ReadReceipt reads a message from a [Collector]'s receipt queue, which is [News] as JSON. ok is false if the message is
// not a receipt. Others may be able to write to that queue, so ReadReceipt applies the limits of the failure headers: it
// cuts long texts, and refuses an id, a fate or a reason that is too long.
func ReadReceipt(body []byte) (n News, ok bool) {
	if err := json.Unmarshal(body, &n); err != nil {
		return News{}, false
	}
	hasValidFate := n.Fate != "" && len(n.Fate) <= maxID
	if !validCopyID(n.Copy) || !hasValidFate || len(n.Reason) > maxID {
		return News{}, false
	}
	n.Queue = CutText(n.Queue, maxRoute)
	n.Error = fingerprint.Shorten(n.Error, maxText)
	n.Host = CutText(n.Host, maxName)
	n.Release = CutText(n.Release, maxName)
	return n, true
}

// KeepReceipts adapts keep, the callback of a [Collector], for a driver that reads its receipt queue in batches of
// messages, as a [Drainer] does. The result passes the receipts in each batch to keep, and ignores other messages.
func KeepReceipts(keep func(context.Context, []News) error) func(context.Context, []*Stored) error {
	return func(ctx context.Context, batch []*Stored) error {
		news := make([]News, 0, len(batch))
		for _, m := range batch {
			if n, ok := ReadReceipt(m.Message.Body); ok {
				news = append(news, n)
			}
		}
		if len(news) == 0 {
			return nil
		}
		return keep(ctx, news)
	}
}
