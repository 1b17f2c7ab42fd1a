package engine_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/classify/sqlstate"
	"github.com/holdfast-mq/holdfast/internal/testenv/tier"
)

// samplesOfTwo is how many good messages two replicas may park.
const samplesOfTwo = 2 * 3

func hangs(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// namesTheMessage gives each message an error of its own group.
func namesTheMessage(_ context.Context, id string) error {
	return holdfast.InGroup(errDatabaseDown, strings.Map(func(digit rune) rune { return digit - '0' + 'k' }, id))
}

// inGoAndSidecar plays each incident with both sets of defaults.
func inGoAndSidecar(t *testing.T, incidents map[string]incident, check func(*testing.T, incident)) {
	t.Parallel()
	for name, i := range incidents {
		t.Run(name+" in Go", func(t *testing.T) { check(t, i) })
		i.sidecar = true
		t.Run(name+" in the sidecar", func(t *testing.T) { check(t, i) })
	}
}

func TestDefaults_an_outage_parks_only_samples(t *testing.T) {
	tier.SkipIfShort(t)
	const short = 15 * time.Minute
	firstExample := holdfast.ConsumerConfig{Concurrency: 8, Policy: holdfast.Policy{Timeout: 30 * time.Second}}
	inGoAndSidecar(t, map[string]incident{
		"very quiet":     {outage: time.Hour, traffic: time.Hour, every: 5 * time.Minute},
		"only a backlog": {outage: time.Hour, idle: time.Hour, backlog: 200},
		"many errors":    {outage: short, traffic: short, outageErr: namesTheMessage},
		"calls hang":     {outage: short, traffic: short, every: 10 * time.Second, outageErr: hangs, config: firstExample},
	}, func(t *testing.T, i incident) {
		i.afterwards = 11 * time.Minute
		r := i.play(t)
		if r.goodParked > samplesOfTwo || r.goodLeft > 0 || r.recovery > 11*time.Minute {
			t.Error("good messages are parked, or late")
		}
		if i.config.Policy.Timeout == 0 && (r.goodParked == 0 || r.mostFailures >= 12) {
			t.Error("no sample shows the error, or a message has had over 12 calls")
		}
	})
}

func TestDefaults_a_broken_replica_parks_only_samples(t *testing.T) {
	tier.SkipIfShort(t)
	inGoAndSidecar(t, map[string]incident{
		"one of three": {replicas: 3, brokenReplica: true, backlog: 1000, traffic: 5 * time.Minute, afterwards: 2 * time.Hour},
	}, func(t *testing.T, i incident) {
		if r := i.play(t); r.goodParked > 3 || r.goodLeft > 0 {
			t.Error("good messages are parked, or not done")
		}
	})
}

func TestDefaults_healthy_messages_pass_bad_ones(t *testing.T) {
	tier.SkipIfShort(t)
	inGoAndSidecar(t, map[string]incident{
		"with traffic":        {burst: 300, traffic: 5 * time.Minute},
		"after an idle hour":  {burst: 300, idle: time.Hour, traffic: 15 * time.Minute},
		"with a health check": {burst: 300, traffic: 5 * time.Minute, healthCheck: true},
		"cut-off bodies": {
			burst: 20, traffic: 5 * time.Minute, badErr: io.ErrUnexpectedEOF,
			config: holdfast.ConsumerConfig{Policy: holdfast.Policy{Classify: sqlstate.Classify}},
		},
	}, func(t *testing.T, i incident) {
		if r := i.play(t); r.longestWait > 10*time.Second || r.goodLeft > 0 || r.badParked != r.bad {
			t.Error("healthy messages have waited, or bad ones are not parked")
		}
	})
}

func TestDefaults_poison_is_parked_after_its_retries(t *testing.T) {
	tier.SkipIfShort(t)
	inGoAndSidecar(t, map[string]incident{
		"3 percent": {bad: 0.03, traffic: 2 * time.Hour, afterwards: 125 * time.Minute},
		"only one":  {burst: 1, afterwards: 3 * time.Minute},
	}, func(t *testing.T, i incident) {
		if r := i.play(t); r.badParked != r.bad || 10*r.badParkedSoon < 9*r.bad {
			t.Error("too few are parked, or too late")
		}
	})
}

func TestDefaults_the_sidecars_brake_spares_a_bad_deploy(t *testing.T) {
	tier.SkipIfShort(t)
	t.Parallel()
	deploy := incident{sidecar: true, outage: time.Hour, traffic: time.Hour, afterwards: 11 * time.Minute}
	if r := deploy.play(t); r.failedCalls > 1500 {
		t.Error("too many calls have failed")
	}
	deploy.ignored = 0.1
	deploy.outageErr = func(context.Context, string) error { return holdfast.Park(errWrongRoute) }
	if r := deploy.play(t); r.goodParked > 100 || r.goodLeft > 0 {
		t.Error("a wrong route has parked a flood")
	}
	deploy.config.SensitiveKeys = []string{"queue:" + queue}
	deploy.outageErr = func(context.Context, string) error { return holdfast.Park(errNoTariff) }
	if r := deploy.play(t); r.goodLeft > 100 {
		t.Error("a flood of verdicts was discarded")
	}
}

func TestChosenSettingsParkAfterTheLastAttempt(t *testing.T) {
	tier.SkipIfShort(t)
	t.Parallel()
	type config = holdfast.ConsumerConfig
	for name, c := range map[string]struct {
		config        config
		calls, parked int
	}{
		"none":       {config{}, 5 + 29*17, 30},
		"secret":     {config{SensitiveKeys: []string{"queue:" + queue}, Brake: brake.Off}, 30 * 17, 0},
		"NoRetry":    {config{Policy: holdfast.Policy{Ladder: holdfast.NoRetry}}, 30, 30},
		"two delays": {config{Policy: holdfast.Policy{Ladder: []time.Duration{time.Second, time.Minute}}}, 30 * 3, 30},
		"brake":      {config{Brake: brake.Config{Share: 0.5}}, 30*4 + 20, 19},
	} {
		t.Run(name, func(t *testing.T) {
			r := incident{config: c.config, replicas: 1, burst: 30, afterwards: 125 * time.Minute}.play(t)
			if r.failedCalls != c.calls || r.badParked != c.parked {
				t.Errorf("want %d calls and %d parked", c.calls, c.parked)
			}
		})
	}
}

func TestAwaitWithoutAnErrorIsNoSuccess(t *testing.T) {
	t.Parallel()
	isUp := func(context.Context) error { return nil }
	if r := (incident{burst: 1, badErr: holdfast.Await(nil, isUp), afterwards: 3 * time.Minute}).play(t); r.badParked != 1 {
		t.Error("the message is not parked")
	}
}
