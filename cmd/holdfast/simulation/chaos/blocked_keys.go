package chaos

// On Kafka, a consumer keeps its blocked keys in pages once a commit has no room for them. With [Config].BlockedKeys, a
// run keeps that many keys blocked through all its faults, and releases them before the audit.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// blockedKeyCount gives each partition about 2,000 waiting records, with two for each key. A commit lists 1,500.
	blockedKeyCount = 1000 * kafkaPartitions

	blockedKeyPrefix = "blocked"

	// blockedPerGood mixes successes in, without which a partition takes further keys only slowly.
	blockedPerGood = 10

	// The keys are tried once in each blockedHold, so they leave the pages and go back all through the run.
	blockedHold = time.Minute
	blockedLaps = 100 // the most that a policy allows
)

// policy returns the consumers' policy.
func (c childConfig) policy() holdfast.Policy {
	p := retryPolicy
	if c.ReleaseFile != "" {
		p.Hold, p.Laps = blockedHold, blockedLaps
	}
	return p
}

// staysBlocked reports whether a message of kindBlocked is held once more. It succeeds before it would be parked.
func staysBlocked(m *holdfast.Message, releaseFile string) bool {
	_, err := os.Stat(releaseFile)
	return err != nil && m.Lap < blockedLaps-1
}

// prepareBlockedKeys chooses the file whose creation releases the keys.
func (r *run) prepareBlockedKeys() error {
	if _, isKafka := r.sandbox().(kafkaSandbox); !isKafka {
		return fmt.Errorf("%w: --blocked-keys is only for Kafka", broker.ErrConfig)
	}
	dir, err := r.tempDir("")
	r.releaseFile = filepath.Join(dir, "released")
	return err
}

// blockKeys sends the keys, and waits until the commits of all partitions point to pages.
func (r *run) blockKeys(ctx context.Context) error {
	sandbox, _ := r.sandbox().(kafkaSandbox)
	r.ledger.setKeysBlocked(true)
	err := r.withOutlet(ctx, func(out broker.Outlet) error {
		const inFlight = 500
		outcomes, unanswered := make(chan error, 3*blockedKeyCount), 0
		send := func(kind messageKind, key string) {
			r.send(out, kind, noPadding, func(int) string { return key }, func(err error) { outcomes <- err })
			unanswered++
		}
		for i := range blockedKeyCount {
			send(kindBlocked, fmt.Sprint(blockedKeyPrefix, i))
			send(kindGood, fmt.Sprint(blockedKeyPrefix, i)) // this one must not overtake it
			if i%blockedPerGood == 0 {
				send(kindGood, fmt.Sprint("unblocked", i))
			}
			for ; unanswered > inFlight; unanswered-- {
				if err := <-outcomes; err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("sending the blocked keys: %w", err)
	}
	if err := r.retry(ctx, "see pages", func() error { return sandbox.checkPaged(ctx) }); err != nil {
		return err
	}
	r.report.BlockedKeys = blockedKeyCount
	r.Logf("%d keys are blocked, and each partition has pages", blockedKeyCount)
	return nil
}

func (r *run) releaseBlockedKeys() error {
	if r.releaseFile == "" {
		return nil
	}
	r.ledger.setKeysBlocked(false)
	return os.WriteFile(r.releaseFile, nil, 0o600)
}

// checkPaged fails unless the commit of each partition points to pages.
func (k kafkaSandbox) checkPaged(ctx context.Context) error {
	return k.withAdmin(ctx, func(ctx context.Context, admin kafkaAdmin) error {
		commits, err := admin.FetchOffsets(ctx, k.name)
		for partition := range int32(kafkaPartitions) {
			if commit, _ := commits.Lookup(k.topic(), partition); err == nil && !strings.HasPrefix(commit.Metadata, "holdfast3:") {
				err = errors.New("a partition has none")
			}
		}
		return err
	})
}
