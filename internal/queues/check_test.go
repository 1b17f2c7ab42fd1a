package queues

import (
	"strings"
	"testing"
	"time"
)

func TestCheck(t *testing.T) {
	idle := func(r Rules) Target { return Target{Name: "orders", Ready: 8, Rules: r} }
	busy := func(r Rules) Target { return Target{Name: "orders", Ready: 8, Consumers: 1, Rules: r} }
	replay := func(m Message) Move { return Move{Kind: Replay, Count: 3, Size: 10, Message: m} }
	three := replay(Message{})
	paced := Move{Kind: Replay, Count: 3, Paced: true}
	ten := new(int64(10))
	week := new(7 * 24 * time.Hour)
	for name, tc := range map[string]struct {
		move  Move
		to    Target
		code  Code
		level Level
	}{
		"stopped_service":         {three, idle(Rules{}), NoConsumer, Note},
		"one_too_many":            {three, busy(Rules{MaxLength: ten}), Overflow, Refuse},
		"just_fits":               {three, busy(Rules{MaxLength: new(int64(11))}), Overflow, Ask},
		"length_zero":             {three, busy(Rules{MaxLength: new(int64(0))}), Overflow, Refuse},
		"paced_for_a_service":     {paced, busy(Rules{MaxLength: ten}), Overflow, Ask},
		"paced_for_nobody":        {paced, idle(Rules{MaxLength: ten}), Overflow, Refuse},
		"paced_into_a_full_queue": {paced, busy(Rules{MaxLength: new(int64(8))}), Overflow, Refuse},
		"too_many_bytes":          {three, busy(Rules{MaxBytes: new(int64(109))}), Overflow, Refuse},
		"driver_stops_in_time":    {three, busy(Rules{MaxLength: ten, Guarded: true}), Limit, Info},
		"broker_refuses":          {three, busy(Rules{MaxLength: ten, RefusesWhenFull: true}), Limit, Info},
		"short_ttl":               {three, idle(Rules{TTL: new(time.Hour)}), Expiry, Refuse},
		"short_ttl_consumed":      {three, busy(Rules{TTL: new(time.Hour)}), Limit, Info},
		"unrouted_key":            {replay(Message{NoDeadLetterRoute: true}), idle(Rules{TTL: new(time.Hour), DeadLetters: []string{"dlq"}}), Expiry, Refuse},
		"long_ttl":                {three, idle(Rules{TTL: week}), Expiry, Note},
		"long_ttl_give_back":      {Move{Kind: GiveBack}, idle(Rules{TTL: week}), Expiry, Ask},
		"named_api_is_silent":     {three, busy(Rules{Unknown: "timeout", Required: true}), UnknownLimits, Ask},
		"unread":                  {three, busy(Rules{Unread: "start a sidecar"}), Unread, Refuse},
		"secret":                  {replay(Message{Secret: true}), Target{}, Secret, Refuse},
		"superseded":              {replay(Message{Superseded: true}), Target{}, Superseded, Refuse},
		"redriven":                {replay(Message{RedrivenBy: "job"}), Target{}, Redriven, Refuse},
		"dropped_property":        {replay(Message{Dropped: []string{"subject"}}), Target{}, DroppedProperty, Refuse},
		"stuck_counter":           {replay(Message{StuckCounter: "Symfony"}), Target{}, StuckCounter, Refuse},
		"live_work":               {Move{Kind: Discard, Message: Message{Unrecorded: true}}, Target{}, LiveWork, Refuse},
	} {
		t.Run(name, func(t *testing.T) {
			risks := Check(tc.move, FailureQueue{}, tc.to)
			if len(risks) == 0 || risks[0].Code != tc.code || risks[0].Level != tc.level {
				t.Fatalf("got %#v", risks)
			}
			if text := risks[0].Text(); text == "" || strings.Contains(text, "{") {
				t.Errorf("its text is %q", text)
			}
			tc.move.Accepted = []Code{tc.code}
			if _, refused := Refusal(Check(tc.move, FailureQueue{}, tc.to)); refused != (tc.level == Refuse && !tc.code.Acceptable()) {
				t.Errorf("with its code accepted, refused is %v", refused)
			}
		})
	}
}

func TestOriginsAreMixedIfNoQueueFitsAllMessages(t *testing.T) {
	for messages, want := range map[string]bool{
		"a;a": false, "a;b": true, "a b;b c": false, "a b;b c;a": true, "a;": false, "t/x;t/y": false, "u/x;u/y": true,
	} {
		var o Origins
		for origins := range strings.SplitSeq(messages, ";") {
			o.Add(strings.Fields(origins), "t")
		}
		if o.mixed() != want {
			t.Errorf("%s: want %v", messages, want)
		}
	}
}
