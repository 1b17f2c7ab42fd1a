package engine_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
)

func TestSteering_only_a_required_serve_delays_readiness_and_only_until_its_first_answer(t *testing.T) {
	for _, required := range []bool{false, true} {
		for _, s := range []*fakeServe{{hangs: true}, {body: "<html>", answer: report.Answer{Paused: true}}} {
			f := s.fleet(neverFails)
			f.config.Serve.Required = required
			f.run(t, func() {
				f.advance(10 * time.Minute)
				if c := f.consumer.Check(); (c.Reason == "waiting_for_serve") != required || c.Reason.Ready() == required || f.consumer.Health().Ready() == required {
					t.Errorf("required %v, before an answer: %+v", required, c)
				}
				s.change(func() { s.body = "" })
				for _, hangs := range []bool{false, true} {
					s.change(func() { s.hangs = hangs })
					f.advance(time.Minute)
					if h := f.consumer.Health(); !h.Ready() || h.Err != "" || f.consumer.Check().Reason != "" {
						t.Errorf("required %v, after an answer: %+v", required, h)
					}
				}
			})
		}
	}
}

func TestStart_waits_for_a_required_serve(t *testing.T) {
	s := &fakeServe{body: "<html>"}
	config := holdfast.ConsumerConfig{Serve: s.fleet(neverFails).config.Serve}
	config.Serve.Required = true
	withUnstarted(t, config, func(tr *fixture) {
		if err := tr.startWithinAMinute(); err == nil || !strings.Contains(err.Error(), "not that of holdfast serve") {
			tr.Errorf("Start without an answer: %v", err)
		}
		if err := tr.consumer.Stop(tr.Context()); err != nil || !tr.consumer.Check().Reason.Alive() {
			tr.Errorf("Stop: %v, with %+v", err, tr.consumer.Check())
		}
	})
	withUnstarted(t, config, func(tr *fixture) {
		time.AfterFunc(20*time.Second, func() { s.change(func() { s.body = "" }) })
		if err := tr.startWithinAMinute(); err != nil || tr.consumer.Health().Condition != "well" {
			tr.Errorf("Start: %v, with %+v", err, tr.consumer.Health())
		}
		if err := tr.consumer.Stop(tr.Context()); err != nil {
			tr.Error(err)
		}
	})
}
