package chaos

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// Config describes a run.
type Config struct {
	// URL is the broker's address with its credentials. It is never printed.
	URL string

	// Namespace is the prefix of the run's name. That name is in turn the prefix of each queue that the run creates.
	Namespace string

	// Seed determines the order, victims and lengths of the faults, and the kind of each message.
	Seed uint64

	// Duration and Faults limit the run: no fault begins after that time, or after that many faults. 0 means no limit,
	// and at least one of them must be set.
	Duration time.Duration
	Faults   int

	// Only names the faults to cause. Empty means all that are possible.
	Only []string

	// Commands are the user's shell commands for the faults in [CommandFaults], by the fault's name. Each command must
	// cause its fault and undo it.
	Commands map[string]string

	// Serve also runs "holdfast serve", which moves parked messages into a database, and replays them from there.
	Serve bool

	// BlockedKeys keeps so many of Kafka's keys blocked during the faults that the consumers write pages.
	BlockedKeys bool

	// Replicas is the replication factor of the source stream on JetStream, or of the source topic on Kafka.
	Replicas int

	// Patience is how long the consumers must be idle before a missing message counts as lost.
	Patience time.Duration

	// Program is the path of the holdfast binary, from which the run starts its child processes. Its commands "chaos
	// consumer", "chaos broker" and "chaos serve" run [Consume], [Embed] and serve, until their stdin ends.
	Program string

	// Environ is the environment of the child processes. It must not name a broker, a store or a configuration.
	Environ []string

	// Logf reports progress to a person.
	Logf func(format string, args ...any)
}

func (c *Config) check() error {
	var mistakes []error
	require := func(ok bool, format string, args ...any) {
		if !ok {
			mistakes = append(mistakes, fmt.Errorf("%w: %s", broker.ErrConfig, fmt.Sprintf(format, args...)))
		}
	}
	hasLimit := c.Duration > 0 || c.Faults > 0
	require(c.Duration >= 0 && c.Faults >= 0 && hasLimit, "--duration or --faults must be above 0, and neither below")
	require(c.Patience >= time.Second, "--patience must be at least 1s, not %v", c.Patience)
	require(c.Replicas >= 1 && c.Replicas <= 5, "--replicas must be 1 to 5, not %d", c.Replicas)
	// These errors do not quote the unknown name, because it may be part of a shell command with a password in it.
	require(allIn(c.Only, Names()), "--only takes %s", strings.Join(Names(), ", "))
	namesKnownFaults := allIn(slices.Collect(maps.Keys(c.Commands)), CommandFaults())
	hasEmptyCommand := slices.Contains(slices.Collect(maps.Values(c.Commands)), "")
	require(namesKnownFaults && !hasEmptyCommand, "--command takes FAULT=COMMAND, where FAULT is one of %s", strings.Join(CommandFaults(), ", "))
	return errors.Join(mistakes...)
}

func allIn(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}
