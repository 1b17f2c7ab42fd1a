package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
)

// CheckOverflow comes before every command's question whether to copy messages. It warns of each target that deletes its
// oldest messages to make room, and fails if nobody can say yes. RabbitMQ confirms such copies all the same. Nobody can tell
// whether they fit: the statistics are late, each kind of queue counts bytes its own way, and others publish, too.
// dry says that nothing will be sent, so a warning is enough.
func (r *Runtime) CheckOverflow(ctx context.Context, s broker.Sifter, f *ManagementFlags, dry bool, queues ...string) error {
	named := r.FlagOrEnv(f.URL, ManagementVariables) != "" // whoever names the API relies on this check
	wait := GuessedAPITimeout
	if named {
		wait = ConfiguredAPITimeout
	}
	risky, err := r.warnOverflow(ctx, s, f, wait, queues)
	if err != nil && (named || !errors.Is(err, broker.ErrUnreachable)) {
		r.Warnf("cannot tell whether RabbitMQ deletes messages to make room: %v", err)
		risky = risky || named
	}
	if risky && !dry && !r.Yes && !r.StdinTerminal {
		return Usagef("nothing was sent there: send only as many messages as the queue has room for, and add --yes")
	}
	return nil
}

// warnOverflow warns of each target with such a limit, and reports whether there is one. It fails if the API does not
// tell about a queue that exists.
func (r *Runtime) warnOverflow(ctx context.Context, s broker.Sifter, f *ManagementFlags, wait time.Duration, queues []string) (risky bool, err error) {
	at := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if app.VHostOf(at) == "" || r.FindLengthLimit == nil {
		return false, nil
	}
	url, vhost, err := f.Address(r, at)
	if err != nil || vhost == "" {
		return false, err
	}
	for _, q := range queues {
		soon, cancel := context.WithTimeout(ctx, wait)
		limit, err := r.FindLengthLimit(soon, url, vhost, q)
		cancel()
		if err != nil {
			if _, gone := s.Depth(ctx, q); !errors.Is(gone, broker.ErrMissing) {
				return risky, err
			}
		}
		if limit == nil || limit.Guarded(ctx, s, q) {
			continue
		}
		waiting := ""
		if depth, err := s.Depth(ctx, q); err == nil {
			waiting = fmt.Sprintf("; waiting now: %d", depth.Messages)
		}
		r.Warnf("RabbitMQ deletes the oldest messages of %s above %v, and Holdfast cannot stop there%s", q, limit, waiting)
		risky = true
	}
	return risky, nil
}
