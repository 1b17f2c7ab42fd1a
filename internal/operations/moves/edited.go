package moves

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// Measure tells the checker what is sent in the place of m, the next message that it checks. Limits in bytes count that.
func (g *Checker) Measure(m *broker.Stored, sent *broker.Message) {
	g.growth = int64(len(sent.Body) - len(m.Message.Body))
}

// withChange refuses what [Config].Change does not fit. The check gets the original, by which it knows other copies.
func (g *Checker) withChange(check triage.Veto, replace bool) triage.Veto {
	if g.Change == nil {
		return check
	}
	return func(m *broker.Stored, a broker.Action) (string, error) {
		edited, why := g.Change(m, a)
		if why != "" {
			return queues.UnfitChange.Refusef("%s", why), nil
		}
		g.Measure(m, edited)
		why, err := check(m, a)
		if replace && why == "" && err == nil {
			m.Message = edited
		}
		return why, err
	}
}
