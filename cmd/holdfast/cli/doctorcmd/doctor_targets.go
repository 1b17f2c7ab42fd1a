package doctorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// maxConcurrentTargets limits the load on a RabbitMQ server with many virtual hosts, each of which may be a target.
const maxConcurrentTargets = 8

// findTargets decides what to examine, and sets d.targets or d.console. It takes the first of these that exists:
//
//   - the sources that flags, variables and the configuration file of holdfast serve name
//   - a web console, which --store names or to which the user has logged in
//   - RabbitMQ on this machine
func (d *doctorRun) findTargets(ctx context.Context, f *doctorFlags) (err error) {
	base := d.sourceConfig
	consoleURL := ""
	if consoleapi.IsURL(base.Store.URL) { // --store names a web console, and not a database
		consoleURL = base.Store.URL
		base.Store = app.StoreConfig{}
	}
	if d.targets, err = f.sources.targets(ctx, d.Runtime, base); err != nil {
		return cmdutil.Usagef("the file in HOLDFAST_CONFIG cannot be read: %w", err)
	}
	// Drop the targets that name nothing to examine. One with a mistake stays, so that examine reports it.
	d.targets = slices.DeleteFunc(d.targets, func(t app.GatherTarget) bool { return t.Err == nil && !t.HasSources() })
	if len(d.targets) > 0 {
		return nil
	}
	logins, err := consoleapi.LoadLogins(d.Getenv)
	if err != nil {
		return err
	}
	if consoleURL = cmp.Or(consoleURL, logins.Current); consoleURL != "" {
		return d.useConsole(consoleURL, f)
	}
	d.Notef("looking at RabbitMQ on this machine; for another one give --broker or --management")
	base.Management = app.LocalManagement
	d.targets = []app.GatherTarget{{GatherConfig: base}}
	return nil
}

// targets returns base, followed by the brokers in the configuration file of holdfast serve. It ignores that file if a
// flag picks one broker.
//
// The file may also name a failure store. The first target gets that store, unless base already names a database that
// can hold one.
func (f *sourceFlags) targets(ctx context.Context, r *cmdutil.Runtime, base app.GatherConfig) ([]app.GatherTarget, error) {
	configFile := r.FlagOrEnv("", cmdutil.ConfigVariables)
	flagPicksBroker := r.BrokerURL != "" || f.management.URL != ""
	if configFile == "" || flagPicksBroker {
		return []app.GatherTarget{{GatherConfig: base}}, nil
	}
	all, err := app.ConfiguredTargets(ctx, base, r.FlagOrEnv("", cmdutil.ManagementVariables), &settings.File{Name: configFile, Getenv: r.Getenv})
	if err != nil {
		return nil, err
	}
	if f.management.AllVHosts {
		for i := range all {
			all[i].VHost = "" // means all
		}
	}
	if base.Store.URL != "" && !base.Store.IsMySQL() {
		return all, nil
	}
	fileStore, err := app.StoreIn(&settings.File{Name: configFile, Getenv: r.Getenv})
	if err != nil {
		r.Warnf("the store in HOLDFAST_CONFIG is not looked at: %v", err)
	}
	if base.Store.IsMySQL() { // MySQL can hold an outbox, but no failure store, so check both databases
		all[0].FailureStore = fileStore
		return all, nil
	}
	all[0].Store = fileStore
	all[0].StoreOptional = false // that is for a database which is only guessed from DATABASE_URL
	return all, nil
}

// examineTargets examines the targets concurrently, and merges their reports. It fails if none of them answers, or if
// ctx ends.
func (d *doctorRun) examineTargets(ctx context.Context) (doctor.Report, error) {
	reports := make([]doctor.Report, len(d.targets))
	errs := make([]error, len(d.targets))
	slots := make(chan struct{}, maxConcurrentTargets)
	var running sync.WaitGroup
	for i := range d.targets {
		slots <- struct{}{}
		running.Go(func() {
			reports[i], errs[i] = d.examine(ctx, &d.targets[i])
			<-slots
		})
	}
	running.Wait()
	allFailed := !slices.Contains(errs, nil)
	if allFailed || ctx.Err() != nil {
		return doctor.Report{}, cmp.Or(errors.Join(errs...), ctx.Err())
	}
	return mergeReports(d.checks, reports), nil
}

// examine runs the checks on one target, and puts that target's name before each finding and note. If the target does
// not answer, it returns the error together with a report that lists the target as missed.
func (d *doctorRun) examine(ctx context.Context, t *app.GatherTarget) (doctor.Report, error) {
	prefix := ""
	if t.Name != "" {
		prefix = t.Name + ": "
	}
	var facts *doctor.Facts
	err := t.Err
	if err == nil {
		facts, err = app.Gather(ctx, t.GatherConfig)
	}
	if err != nil {
		err = fmt.Errorf("%s%w", prefix, err)
		missed := doctor.SourceBroker
		if t.Management != "" {
			missed = doctor.SourceRabbitMQ
		}
		return doctor.Report{Blind: []string{err.Error()}, Missed: []doctor.Source{missed}}, err
	}
	t.Before = facts.RabbitMQ // the next poll compares its numbers with these
	rep := doctor.Run(facts, d.checks)
	for i := range rep.Findings {
		rep.Findings[i].Subject = prefix + rep.Findings[i].Subject
		rep.Findings[i].Remedy = withBrokerHint(t.Name, rep.Findings[i].Remedy)
	}
	for i := range rep.Blind { // what could not be checked
		rep.Blind[i] = prefix + rep.Blind[i]
	}
	for i := range rep.Standing { // queues that make no progress, but may be healthy
		rep.Standing[i] = prefix + rep.Standing[i]
	}
	return rep, nil
}

// withBrokerHint adds a line to a remedy that suggests a holdfast command, which would otherwise go to the default
// broker. The line has the broker's name, and not its URL, which may contain a password.
func withBrokerHint(name string, remedy []string) []string {
	if name == "" || !slices.ContainsFunc(remedy, func(line string) bool { return strings.HasPrefix(line, "holdfast ") }) {
		return remedy
	}
	return append(slices.Clone(remedy), fmt.Sprintf("First set HOLDFAST_BROKER to the URL of the broker %q.", name))
}

func mergeReports(checks []doctor.Check, reports []doctor.Report) doctor.Report {
	all := doctor.Report{Checks: checks}
	for _, r := range reports {
		all.Findings = append(all.Findings, r.Findings...)
		all.Blind = append(all.Blind, r.Blind...)
		all.Standing = append(all.Standing, r.Standing...)
		all.Sources = union(all.Sources, r.Sources)
		all.Missed = union(all.Missed, r.Missed)
	}
	slices.SortStableFunc(all.Findings, func(a, b doctor.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	for _, c := range checks {
		if all.DidRun(c) {
			all.Ran++
		}
	}
	all.Skipped = len(checks) - all.Ran
	return all
}

// union appends to list the sources of more that it lacks. It overwrites more.
func union(list, more []doctor.Source) []doctor.Source {
	return append(list, slices.DeleteFunc(more, func(s doctor.Source) bool { return slices.Contains(list, s) })...)
}
