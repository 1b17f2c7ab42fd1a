package console

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

type unusedDatabase struct{}

func (unusedDatabase) FailureTables() sqldb.DB { return nil }

func TestUntakenQueuesOfOneTeamNameNoOthers(t *testing.T) {
	var p console
	for _, name := range []string{"shop", "hr"} {
		p.Brokers = append(p.Brokers, Broker{Name: name, Look: func() Look {
			return Look{Broker: name, Unlisted: errors.New("payroll.dlq is a stream"), Untaken: []Untaken{
				{Queue: "tasks.parked", Source: "tasks", Messages: 2}, {Queue: "tasks", Source: "payroll", Messages: 5},
			}}
		}})
	}
	whole := failures.New(unusedDatabase{})
	if all := p.untaken(whole); all.Messages != 14 || len(all.Uncounted) != 2 {
		t.Errorf("the whole store has %+v", all)
	}
	own := p.untaken(whole.WithinSources(func(s failures.Source) bool { return s == failures.Source{Broker: "shop", Queue: "tasks"} }))
	if own.Messages != 2 || len(own.Uncounted) != 1 || strings.Contains(fmt.Sprint(own), "payroll") {
		t.Errorf("the team has %+v", own)
	}
}
