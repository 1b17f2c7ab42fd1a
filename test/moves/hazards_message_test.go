package moves

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

const namedFile = "a file records nothing about the other copies"

var fanoutReasons = map[string]string{
	discards: noCopy, resumes + "setaside": onlyOurs, "give-back": notToWork, "import": namedFile, "jetstream kafka": "they have no dead-letter exchange",
}

// replayFromEach replays from the first queue, and then in a new process from the second.
func replayFromEach(s *site, first, second string, left int) {
	s.rabbitMQ().deadLetter(2, first, second)
	s.wantMove(2, second)
	s.rabbitMQ().awaitIdle(second, left)
	if left == 0 {
		return
	}
	s.from = second
	if s.entry == "serve-plan" {
		s.failed += left
	}
	s.wantMove(2, "its copy in "+first)
	s.accepted = []string{string(s.code)}
	s.wantMove(4)
}

var _ = addHazards(
	hazard{
		name: "sensitive_keys", code: queues.Secret,
		cases: allBrokers + replays + "give-back", reasons: map[string]string{discards: noCopy, resumes: "the end of the hold would send the same copy"},
		test: func(s *site) {
			s.fail(s.queue, 2)
			if s.entry == "serve-plan" { // with the rule, the store would not take them
				s.serve().stop()
			}
			s.settings = fmt.Sprintf("sensitive_keys: ['queue:%s']\n", s.queue)
			if s.entry == "console-plan" {
				s.wantMove(0, "no message matches")
				return
			}
			s.wantMove(0, "sensitive_keys")
		},
	},
	hazard{
		name:  "priority",
		cases: "rabbitmq" + copies, reasons: map[string]string{discards: noCopy, "jetstream kafka": "their messages have no priority"},
		test: func(s *site) {
			s.fail(s.queue, 1)
			s.wantMove(1)
			if got := s.rabbitMQ().browse(s.target())[0].Priority; got != priority {
				s.Errorf("the copy has the priority %d", got)
			}
		},
	},
	hazard{
		name: "fanout_own_queue_first", code: queues.Duplicate, cases: "rabbitmq replay edit" + plans, reasons: fanoutReasons,
		test: func(s *site) { replayFromEach(s, "invoices.dlq", "all.dlq", 2) },
	},
	hazard{
		name: "fanout_archive_first", code: queues.Duplicate, cases: "rabbitmq replay edit" + plans, reasons: fanoutReasons,
		test: func(s *site) { replayFromEach(s, "all.dlq", "invoices.dlq", 0) },
	},
	hazard{
		name: "fanout_without_an_own_queue", code: queues.Duplicate, cases: "rabbitmq replay edit" + plans, reasons: fanoutReasons,
		test: func(s *site) { replayFromEach(s, "shop.dlq", "all.dlq", 2) },
	},
	hazard{
		name: "letters_of_two_groups", code: queues.Duplicate,
		cases: "jetstream kafka replay edit" + plans,
		reasons: map[string]string{
			discards: noCopy, resumes + "setaside": onlyOurs, "give-back": notToWork, "import": namedFile,
			"rabbitmq": "a copy for a queue reaches no other",
		},
		test: func(s *site) {
			s.server.(logServer).deadLetter(2, "billing", "shipping")
			s.wantMove(2)
			s.holdfast("replay", "--from", s.from, "--no-store")
			s.wantMove(2)
		},
	},
	hazard{
		name: "live_work", code: queues.LiveWork,
		cases: "rabbitmq kafka replay" + discards + plans,
		reasons: map[string]string{
			resumes + "setaside": onlyOurs, "import give-back": "they take nothing out of a queue", "edit": "a person names the message, and sees it",
			"jetstream": "a work queue has a consumer even while its service is down",
		},
		test: func(s *site) {
			s.from = logOf(s.server.createQueue("payment.failed"))
			s.server.publish(s.from, liveBody, 3)
			switch s.entry {
			case "replay":
				s.Log(s.move("replay", "--filter=live", "--to-queue", s.queue))
			case "discard":
				s.Log(s.move("discard", "--filter=live"))
			case "serve-plan":
				w := s.startWeb("serve")
				s.eventually("serve refuses the queue", func() bool { return strings.Contains(w.log(), "live work") })
				w.stop()
			case "console-plan":
				s.toQueue = s.queue
				s.wantMove(0, "no message matches")
			default:
				s.wantMove(0, "no message matches")
			}
			if depth, err := s.open().Depth(s.Context(), s.from); depth.Messages != 3 {
				s.Errorf("%d of 3 live messages are left: %v", depth.Messages, err)
			}
		},
	},
)
