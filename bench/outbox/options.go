package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/bench/host"
)

// options holds the command's flags and the servers' URLs.
type options struct {
	amqp, postgres, mysql string // URLs

	parts     []string
	only      []string // variants; all when empty
	beside    []string // backlog scenarios; all when empty
	rows      int
	rounds    int
	published int
	passed    int
	waiting   int
	singles   int
	queue     string

	mysqlServer string
}

var parts = []string{"relay", "waiting", "add", "mysql"}

func readOptions(args []string) (options, error) {
	var o options
	var wanted, only, beside string
	f := flag.NewFlagSet("bench/outbox", flag.ContinueOnError)
	f.StringVar(&wanted, "parts", "relay,waiting,add", "the `parts` to measure: the relay, a single row beside others that wait, what outbox.Add costs, and mysql")
	f.StringVar(&o.mysqlServer, "mysql", "mysql", "the `server` of the part mysql: mysql or mariadb")
	f.StringVar(&only, "only", "", "of the relay the `variants` to measure, such as holdfast,bare; all when empty: "+strings.Join(names(variants()), ","))
	f.StringVar(&beside, "beside", "", "the `backlogs` to measure a single row beside; all when empty: "+strings.Join(scenarioNames(), ","))
	f.IntVar(&o.rows, "rows", 20_000, "rows in a run of the relay; slow variants get fewer")
	f.IntVar(&o.rounds, "rounds", 3, "how often each variant runs")
	f.IntVar(&o.published, "published", 1_000_000, "published rows in the table that has some")
	f.IntVar(&o.passed, "passed", 1_000_000, "rows that are published while an old transaction is open")
	f.IntVar(&o.waiting, "waiting", 200_000, "rows that wait for a missing exchange")
	f.IntVar(&o.singles, "singles", firstRows, "rows that are added one by one, 20 a second. A relay counts a large backlog only every few minutes, so a short run overstates that cost")
	f.StringVar(&o.queue, "queue", "classic", "the `kind` of the queue that is published to: classic or quorum")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.parts = fields(wanted)
	o.only = fields(only)
	o.beside = fields(beside)
	o.amqp = host.Setting("HOLDFAST_RABBITMQ4_URL")
	o.postgres = host.Setting("HOLDFAST_POSTGRES")
	o.mysql = host.Setting("HOLDFAST_" + strings.ToUpper(o.mysqlServer))
	return o, o.check()
}

func (o options) check() error {
	var errs []error
	unknown := func(flag string, given, known []string) {
		for _, name := range given {
			if !slices.Contains(known, name) {
				errs = append(errs, fmt.Errorf("-%s must be of %s, not %q", flag, strings.Join(known, ","), name))
			}
		}
	}
	atLeast := func(flag string, n, least int) {
		if n < least {
			errs = append(errs, fmt.Errorf("-%s must be at least %d, not %d", flag, least, n))
		}
	}
	unknown("parts", o.parts, parts)
	unknown("only", o.only, names(variants()))
	unknown("beside", o.beside, scenarioNames())
	unknown("queue", []string{o.queue}, []string{"classic", "quorum"})
	unknown("mysql", []string{o.mysqlServer}, []string{"mysql", "mariadb"})
	atLeast("rows", o.rows, 10_000)
	atLeast("singles", o.singles, 1)
	atLeast("rounds", o.rounds, 1)
	atLeast("published", o.published, 1)
	atLeast("passed", o.passed, 1)
	atLeast("waiting", o.waiting, 10)
	if o.amqp == "" || o.postgres == "" {
		errs = append(errs, errors.New("no servers: set HOLDFAST_RABBITMQ4_URL and HOLDFAST_POSTGRES, or run make services"))
	}
	if o.wants("mysql") && o.mysql == "" {
		errs = append(errs, fmt.Errorf("no server: run scripts/services start %s", o.mysqlServer))
	}
	return errors.Join(errs...)
}

func (o options) wants(part string) bool { return slices.Contains(o.parts, part) }

func fields(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}
