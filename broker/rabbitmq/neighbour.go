package rabbitmq

import "github.com/holdfast-mq/holdfast/broker"

// mostForeign is how many messages of somebody else a look at the hold queue passes in search of ours.
const mostForeign = 100

// held reports whether Holdfast has put m into the hold queue. The queue's name does not prove that.
func (r *returner) held(m *broker.Stored) bool {
	if m.Capture == nil && m.CaptureErr == nil {
		return m.Message.Origin.Exchange == r.session.names.Exchange()
	}
	return text(m.Message.Headers[broker.HeaderQueue]) != r.queue // otherwise it is a retry of that queue's own consumer
}

// leave keeps somebody else's message where it is, and warns once.
func (r *returner) leave() broker.Action {
	r.warnForeign.Do(func() {
		warning := "queue " + r.queue + " has messages that Holdfast did not hold, and they stay there. " +
			"If it is somebody else's queue, rename it or the source: its consumers would take held messages"
		if r.charged {
			warning += ". Each look counts towards its delivery limit, so held messages now only come back with holdfast resume"
		}
		r.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: warning})
	})
	if r.foreign++; r.foreign >= mostForeign {
		return broker.Action{Verb: broker.VerbStop}
	}
	return broker.Action{Verb: broker.VerbKeep}
}
