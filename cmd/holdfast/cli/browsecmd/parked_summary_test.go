package browsecmd

import (
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestHeadlines(t *testing.T) {
	orders := map[string]int{"orders": 3}
	withRetries := scanOf(readOf("orders.dlq", orders))
	withRetries.retries.waiting = []queues.FailureQueue{{Name: "wait", Sources: []string{"orders"}, Messages: 4}}
	withRetries.postponed = map[string]int{"orders": 1}
	withError := scanOf(readOf("orders.dlq", orders))
	withError.errs = []error{errors.New("billing.dlq: refused")}
	for name, tc := range map[string]struct {
		req       parkedRequest
		scan      *scanResult
		summaries []queuesession.Summary
		groups    []listedGroup
		want      []string
	}{
		"nothing was found":  {scan: scanOf()},
		"one source":         {scan: scanOf(readOf("orders.dlq", orders)), want: []string{"orders: 3 failed"}},
		"two sources":        {scan: scanOf(readOf("dlq", map[string]int{"orders": 3, "billing": 1})), want: []string{"2 queues: 4 failed"}},
		"an unknown source":  {scan: scanOf(readOf("dlq", map[string]int{"": 3})), want: []string{"3 failed"}},
		"retries":            {scan: withRetries, want: []string{"orders: 3 failed, 5 retrying"}},
		"a queue has failed": {scan: withError, want: []string{"orders: at least 3 failed"}},
		"messages beyond the limit count": {
			scan: scanOf(readOf("orders.dlq", orders, withBeyondLimit(7))), want: []string{"orders: 10 failed"},
		},
		"unread messages may not match a filter": {
			req:  parkedRequest{selection: triage.Selection{Error: "tax"}},
			scan: scanOf(readOf("orders.dlq", orders, withBeyondLimit(7))), want: []string{"orders: at least 3 failed"},
		},
		"a skipped queue may be another source's": {
			scan: scanOf(readOf("orders.dlq", orders), readOf("dlq", nil, withSkipped(2, "busy"))), want: []string{"5 failed"},
		},
		"a named failure queue may have any messages": {
			req: parkedRequest{from: "dlq", namesFailureQueue: true}, scan: scanOf(readOf("dlq", orders)), want: []string{"dlq: 3 messages"},
		},
		"a summary replaces the count": {
			req: naming("orders"), scan: scanOf(readOf("orders.dlq", orders)),
			summaries: []queuesession.Summary{{Queue: "orders", Waiting: 12, FailedCount: queues.FailedCount{Failed: 3}}},
			want:      []string{"orders: 3 failed, 0 retrying, 12 waiting"},
		},
		"a lower bound is not below the groups": {
			req: naming("orders"), scan: scanOf(), groups: []listedGroup{groupOf("g1", "orders", "hold")},
			summaries: []queuesession.Summary{{Queue: "orders", FailedCount: queues.FailedCount{Failed: 1, FailedAtLeast: true}}},
			want:      []string{"orders: at least 2 failed, 0 retrying, 0 waiting"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, line := range (headlines{req: &tc.req, scan: tc.scan, summaries: tc.summaries}).lines(tc.groups) {
				got = append(got, line.text)
			}
			checkLines(t, got, tc.want)
		})
	}
}
