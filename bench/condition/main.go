// Command condition measures how soon work is done when the service is in trouble. Its cases mostly wait, so they run side
// by side. bench/README.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var (
	only    = flag.String("only", "", "run the cases that match this `regexp`, such as 'Kafka: one pod'")
	outage  = flag.Duration("outage", 10*time.Minute, "how long the service answers 503")
	command = flag.String("command", "", "the `path` of a holdfast to measure, instead of building one")
	stagger = flag.Duration("stagger", 15*time.Second, "the time between the starts of two cases, which keeps their busy phases apart")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	wanted, err := regexp.Compile(*only)
	if err == nil && *command == "" {
		*command, err = testenv.BuildCommand()
	}
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(allCases(), func(c benchCase) bool { return !wanted.MatchString(c.title()) })
	if len(chosen) == 0 {
		return errors.New("-only matches no case")
	}
	rows := make([][]figure.Row, len(chosen))
	errs := make([]error, len(chosen))
	var running sync.WaitGroup
	for i, c := range chosen {
		running.Go(func() {
			wait.Sleep(ctx, time.Duration(i)**stagger)
			rows[i], errs[i] = c.run(ctx)
		})
	}
	running.Wait()
	all := slices.Concat(rows...)
	slices.SortStableFunc(all, func(a, b figure.Row) int { return slices.Index(groups, a.Group) - slices.Index(groups, b.Group) })
	return errors.Join(append(errs, figure.Report(all))...)
}

type benchCase struct {
	broker  brokerKind
	name    string
	measure measurement
}

// measurement returns rows whose names continue the case's title. They count only if the trial has not failed.
type measurement func(*trial) []figure.Row

func (c benchCase) title() string { return c.broker.name + ": " + c.name }

func (c benchCase) run(ctx context.Context) ([]figure.Row, error) {
	rows, err := inTrial(ctx, c.broker, c.measure)
	if err != nil {
		log.Printf("%s: %v", c.title(), err)
		return nil, fmt.Errorf("%s was not measured", c.title())
	}
	for i, r := range rows {
		rows[i].Name = c.title() + ": " + r.Name
		log.Printf("%s: %.4g / %.4g", rows[i].Name, r.Ours, r.Peer)
	}
	return rows, nil
}
