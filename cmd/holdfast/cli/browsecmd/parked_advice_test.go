package browsecmd

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
)

// ownedQueues maps each dead-letter queue to its only user.
type ownedQueues map[string]string

func (o ownedQueues) SourceByName(_ context.Context, queue string) string { return o[queue] }

func (o ownedQueues) IsOwnDeadLetterQueue(_ context.Context, queue, source string, _ broker.Depth) bool {
	return o[queue] == source
}

func onlyGroup(source, failureQueue string, changes ...func(*listedGroup)) []listedGroup {
	return []listedGroup{groupOf("g1", source, failureQueue, changes...)}
}

type replayAdviceCase struct {
	req      parkedRequest
	groups   []listedGroup
	scan     *scanResult
	archives map[string]bool
	owners   ownedQueues
	needsWhy bool
	consent  bool
	want     []string
}

func (tc replayAdviceCase) check(t *testing.T) {
	a := replayAdvisor{
		req: &tc.req, scan: cmp.Or(tc.scan, scanOf()), archives: tc.archives, needsWhy: tc.needsWhy, owners: tc.owners,
		commands: commandBuilder{namespace: app.DefaultNamespace, allowsSideEffects: tc.consent},
	}
	var got []string
	for _, step := range a.advise(t.Context(), tc.groups[0], tc.groups) {
		got = append(got, strings.TrimSpace(step.text+" "+step.command))
	}
	checkLines(t, got, tc.want)
}

func TestReplayAdvice(t *testing.T) {
	two := func(changeSecond ...func(*listedGroup)) []listedGroup {
		return append(onlyGroup("orders", "orders.dlq"), groupOf("g2", "orders", "orders.dlq", changeSecond...))
	}
	withCopies := func(g *listedGroup) {
		g.foundIn["audit"] = true
		g.copies.Preferred = "orders.dlq"
	}
	copiesRemark := onlyGroup("orders", "orders.dlq", withCopies)[0].copies.Advice()
	for name, tc := range map[string]replayAdviceCase{
		"the only group needs no id": {
			req: naming("orders"), groups: onlyGroup("orders", "orders.dlq"),
			want: []string{"once fixed: holdfast replay orders"},
		},
		"unread messages may be of another group": {
			req: naming("orders"), groups: onlyGroup("orders", "orders.dlq"), scan: scanOf(readOf("orders.dlq", nil, withBeyondLimit(1))),
			want: []string{"once fixed: holdfast replay --group g1 orders"},
		},
		"no queue is named": {
			groups: onlyGroup("orders", "orders.dlq"),
			want:   []string{"once fixed: holdfast replay --group g1"},
		},
		"a script must give a reason to the store": {
			req: naming("orders"), groups: onlyGroup("orders", "orders.dlq"), needsWhy: true,
			want: []string{"once fixed: holdfast replay --why REASON orders"},
		},
		"several groups": {
			req: naming("orders"), groups: two(),
			want: []string{"once fixed: holdfast replay --group g1 orders", "all groups: holdfast replay orders"},
		},
		"malformed messages are not replayed with others": {
			req: naming("orders"), groups: two(func(g *listedGroup) { g.malformedCount = 1 }),
			want: []string{"once fixed: holdfast replay --group g1 orders"},
		},
		"secret messages are not replayed": {
			req: naming("orders"), groups: onlyGroup("orders", "orders.dlq", func(g *listedGroup) { g.secretCount = g.Count }),
			want: []string{secretsRemark},
		},
		"a failure queue is named": {
			req: parkedRequest{from: "dlq", namesFailureQueue: true}, groups: onlyGroup("orders", "dlq"),
			want: []string{"once fixed: holdfast replay --group g1 --from dlq"},
		},
		"a possible archive gets a dry run": {
			req: naming("orders"), groups: onlyGroup("orders", "audit"), archives: map[string]bool{"audit": true},
			want: []string{"if audit is no archive: holdfast replay --from audit --dry-run orders"},
		},
		"copies are replayed from one queue": {
			req: naming("orders"), groups: onlyGroup("orders", "orders.dlq", withCopies), archives: map[string]bool{"audit": true, "orders.dlq": true},
			want: []string{copiesRemark, "once fixed: holdfast replay --from orders.dlq orders"},
		},
		"side effects stay within one queue": {
			groups: onlyGroup("orders", "orders.dlq"), consent: true,
			want: []string{"once fixed: holdfast replay --group g1 --from orders.dlq --allow-side-effects"},
		},
		"only the name of a dead-letter queue suggests the source": {
			groups: onlyGroup("", "orders.dlq"), owners: ownedQueues{"orders.dlq": "orders"},
			want: []string{"once fixed: holdfast replay --group g1 --dry-run orders"},
		},
		"a shared dead-letter queue does not show the source": {
			req: naming("orders"), groups: onlyGroup("", "dlq"),
			want: []string{"if they failed in orders: holdfast replay --group g1 --from dlq --to-queue orders --dry-run"},
		},
		"messages with a source go first": {
			req: naming("orders"),
			groups: onlyGroup("orders", "dlq", func(g *listedGroup) {
				g.sourcelessIn["dlq"] = true
				g.possibleSources = []string{"billing"}
			}),
			want: []string{
				"once fixed: holdfast replay orders",
				"then, if the rest failed in billing: holdfast replay --group g1 --from dlq --to-queue billing --dry-run",
			},
		},
		"the source may be a delay queue": {
			groups: onlyGroup("wait", "dlq", func(g *listedGroup) { g.mayNameDelayQueue = true }),
			want: []string{
				"if a service consumes wait: holdfast replay --group g1 --from dlq --dry-run wait",
				"if it is a delay queue: holdfast replay --group g1 --from dlq --to-queue QUEUE --dry-run",
			},
		},
		"each consumer group of a topic gets its own replay": {
			req:    parkedRequest{sources: []string{"t/a", "t/b"}, hasTopic: true},
			groups: onlyGroup("t/a", "t.dlq", func(g *listedGroup) { g.Queues["t/b"] = 1 }),
			want:   []string{"once fixed: holdfast replay t/a", "once fixed: holdfast replay t/b"},
		},
	} {
		t.Run(name, tc.check)
	}
}

func TestReplayAdviceRepeatsConsent(t *testing.T) {
	for name, tc := range map[string]struct {
		req       parkedRequest
		neededFor string
		want      bool
	}{
		"the group's queue has needed it":  {neededFor: "orders.dlq", want: true},
		"only another queue has needed it": {neededFor: "billing.dlq", want: false},
		"the replay names its queue":       {req: naming("orders"), neededFor: "billing.dlq", want: true},
	} {
		t.Run(name, func(t *testing.T) {
			reader := &queuesession.Reader{ReadWithSideEffects: map[string]bool{tc.neededFor: true}}
			a := advisor{session: &queuesession.Session{Reader: reader}, req: &tc.req, commands: commandBuilder{allowsSideEffects: true}}
			if got := a.replayAllowsSideEffects(groupOf("g1", "orders", "orders.dlq")); got != tc.want {
				t.Errorf("got %v", got)
			}
		})
	}
}
