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

	// Namespace begins the name of the run, which begins the names of all that it creates.
	Namespace string

	// Seed chooses the faults, their order, victims and lengths, and the kind of each message.
	Seed uint64

	// No fault begins after Duration, or after so many Faults. 0 is no limit, and one must be set.
	Duration time.Duration
	Faults   int

	// Only names the faults to cause. Empty means all that are possible.
	Only []string

	// Commands are shell commands by the name of their fault. Each causes its fault and undoes it.
	Commands map[string]string

	// Serve also runs holdfast serve, and replays the parked messages by plans.
	Serve bool

	// Replicas is that of the source stream on JetStream.
	Replicas int

	// Patience is the idle timeout after which a missing message counts as lost.
	Patience time.Duration

	// Program is the holdfast binary. Its commands "chaos consumer", "chaos broker" and "chaos serve"
	// run [Consume], [Embed] and serve, until their stdin ends.
	Program string

	// Environ is the environment of these children. It must not name a broker, a store or a configuration.
	Environ []string

	// Logf reports progress to a person.
	Logf func(format string, args ...any)
}

func (c *Config) check() error {
	var mistakes []error
	unless := func(ok bool, format string, args ...any) {
		if !ok {
			mistakes = append(mistakes, fmt.Errorf("%w: %s", broker.ErrConfig, fmt.Sprintf(format, args...)))
		}
	}
	unless(c.Duration >= 0 && c.Faults >= 0 && (c.Duration > 0 || c.Faults > 0), "--duration or --faults must be above 0, and neither below")
	unless(c.Patience >= time.Second, "--patience must be at least 1s, not %v", c.Patience)
	unless(c.Replicas >= 1 && c.Replicas <= 5, "--replicas must be 1 to 5, not %d", c.Replicas)
	// A wrong name is not quoted: it may be a part of a command, with a password in it.
	unless(allIn(c.Only, Names()), "--only takes %s", strings.Join(Names(), ", "))
	unless(allIn(slices.Collect(maps.Keys(c.Commands)), CommandFaults()) && !slices.Contains(slices.Collect(maps.Values(c.Commands)), ""),
		"--command takes FAULT=COMMAND, where FAULT is one of %s", strings.Join(CommandFaults(), ", "))
	return errors.Join(mistakes...)
}

func allIn(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}
