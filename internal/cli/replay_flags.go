package cli

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// Help texts of the flags that replay and plan new share.
const (
	helpToQueue      = "send to this `QUEUE`, whatever the messages say about their origin"
	helpRefuseKeys   = "leave messages whose original key matches this `GLOB` where they are (repeatable); use it for messages that carry a token or password"
	helpAcceptOrigin = "trust the origin recorded in a message, even if a producer could have forged it (dead letters of RabbitMQ before 4, error queues of other libraries)"
	helpMalformed    = "also replay messages parked as malformed; use it once the decoder is fixed"
	helpExpiration   = "what to do with a message's expiration: drop it, so that the copy waits as long as it takes; keep the time that is left; or restart with the full time"
)

// defaultWait is longer than the default ladder takes.
const defaultWait = 5 * time.Minute

func addRetryPermitted(cmd *cobra.Command, permitted *bool) {
	cmd.Flags().BoolVar(permitted, "retry-permitted", false, "confirm that the user of Celery or comq may write to the exchange <namespace>.replay.<queue>; if it may not, a copy that fails is lost")
}

// replayOptions writes the options that replay and plan new share.
func replayOptions(r failures.Request) []string {
	flags := slices.Concat(option("to-queue", r.Queue), option("refuse-keys", r.RefuseKeys...))
	if r.Expiration != triage.ExpirationDrop {
		flags = append(flags, option("expiration", string(r.Expiration))...)
	}
	if r.AcceptOrigin {
		flags = append(flags, "--accept-origin")
	}
	if r.RetryPermitted {
		flags = append(flags, "--retry-permitted")
	}
	if r.Malformed {
		flags = append(flags, "--malformed")
	}
	return flags
}
