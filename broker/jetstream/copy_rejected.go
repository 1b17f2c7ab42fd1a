package jetstream

// A stream rejects a copy that is too large, and with discard=new one for which it has no room. That loses nothing, but
// a dry run should foresee it. A [queues.Headroom] describes a limit that the copies may reach, and leads to a warning.

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// addSizeLimit compares the copy of m with max_msg_size, which counts headers too, and notes in facts if it is too
// large. A replay adds some headers that are not known yet, so a copy just below the limit gets a warning.
func addSizeLimit(cfg jetstream.StreamConfig, m *broker.Stored, target broker.Target, facts *queues.Message) {
	if cfg.MaxMsgSize <= 0 {
		return
	}
	original := &jetstream.RawStreamMsg{Header: encodeHeaders(m.Message), Data: m.Message.Body}
	fresh := copyForAction(m, original, broker.Action{Target: target, Fresh: true})
	least := int64(headersSize(fresh.Header)+len(fresh.Data)) + facts.Growth // Growth is what an operator's edit adds
	limit := fmt.Sprint(cfg.MaxMsgSize, " bytes in one message, with its headers")
	switch {
	case least > int64(cfg.MaxMsgSize):
		facts.Oversized = fmt.Sprintf("stream %s takes no more than %s, and the copy has at least %d. Raise that limit: nats stream edit %s",
			cfg.Name, limit, least, textfmt.ShellWord(cfg.Name))
	case least+copyOverhead > int64(cfg.MaxMsgSize):
		facts.Headrooms = append(facts.Headrooms, queues.Headroom{Queue: "stream " + cfg.Name, Limit: limit})
	}
}

// addHeadrooms notes in facts how many copies of that size fit into the stream as it was before the replay. More may
// fit, because a service or the removal of an original can make room meanwhile.
func (i *copyInspector) addHeadrooms(ctx context.Context, cfg jetstream.StreamConfig, size int64, facts *queues.Message) error {
	limitsLength := cfg.MaxMsgs > 0 && !onlyGrows(cfg) // rejectingLimit covers a stream that only grows
	hasLimit := limitsLength || cfg.MaxBytes > 0
	if cfg.Discard != jetstream.DiscardNew || !hasLimit {
		return nil
	}
	if _, known := i.before[cfg.Name]; !known {
		stream, err := i.conn.stream(ctx, cfg.Name)
		if err != nil {
			return err
		}
		i.before[cfg.Name] = stream.CachedInfo().State
	}
	state := i.before[cfg.Name]
	add := func(maximum int64, used uint64, unit string, cost int64) {
		limit := fmt.Sprintf("%s, and has %d", textfmt.Amount(maximum, unit), used)
		facts.Headrooms = append(facts.Headrooms, queues.Headroom{Queue: "stream " + cfg.Name, Limit: limit, Copies: (maximum - int64(used)) / cost})
	}
	if limitsLength {
		add(cfg.MaxMsgs, state.Msgs, "message", 1)
	}
	if cfg.MaxBytes > 0 {
		add(cfg.MaxBytes, state.Bytes, "byte", size)
	}
	return nil
}
