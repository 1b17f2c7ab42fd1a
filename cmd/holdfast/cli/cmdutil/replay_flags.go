package cmdutil

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// Help texts of the flags that replay and plan new share.
const (
	HelpToQueue      = "send to this `QUEUE`, whatever the messages say about their origin"
	HelpRefuseKeys   = "leave messages whose original key matches this `GLOB` where they are (repeatable); use it for messages that carry a token or password"
	HelpAcceptOrigin = "trust the origin recorded in a message, even if a producer could have forged it (dead letters of RabbitMQ before 4, error queues of other libraries)"
	HelpMalformed    = "also replay messages parked as malformed; use it once the decoder is fixed"
	HelpExpiration   = "what to do with a message's expiration: drop it, so that the copy waits as long as it takes; keep the time that is left; or restart with the full time"
)

// DefaultWait is how long --wait waits for the outcomes of a replay. It is longer than all the retries of the default
// backoff schedule take.
const DefaultWait = 5 * time.Minute

// HasWaitTime reports whether the user gave a time to --wait. A command must obey such a time, but may otherwise choose
// its own. The flag's value does not show the difference, because a bare --wait sets it to [DefaultWait].
func HasWaitTime(args []string) bool {
	return slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--wait=") })
}

// AddRetryPermitted registers --retry-permitted.
func AddRetryPermitted(cmd *cobra.Command, permitted *bool) {
	cmd.Flags().BoolVar(permitted, "retry-permitted", false, "confirm that the user of Celery, comq or a hand-built retry loop may write to the exchange <namespace>.replay.<queue>; if it may not, a copy that fails is lost")
}

// ReplayFlagArgs returns the options of req as the flags that replay and plan new share, for a suggested command line.
func ReplayFlagArgs(req failures.Request) []string {
	flags := slices.Concat(FlagArgs("to-queue", req.Queue), FlagArgs("refuse-keys", req.RefuseKeys...), FlagArgs("accept-risk", req.AcceptRisks...))
	if req.Expiration != triage.ExpirationDrop { // a replay drops it by default
		flags = append(flags, FlagArgs("expiration", string(req.Expiration))...)
	}
	if req.AcceptOrigin {
		flags = append(flags, "--accept-origin")
	}
	if req.RetryPermitted {
		flags = append(flags, "--retry-permitted")
	}
	if req.Malformed {
		flags = append(flags, "--malformed")
	}
	return flags
}
