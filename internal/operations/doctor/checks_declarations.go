package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

// A service that declares an existing queue or exchange with other settings gets PRECONDITION_FAILED (406), and does
// not start. This file predicts that. It knows what will be declared from the configuration of a Holdfast consumer, and
// from manifests: files that list what a service declares, publishes and consumes.

// findRefusedDeclarations finds existing queues and exchanges that a service will declare with other settings. RabbitMQ
// refuses that.
func findRefusedDeclarations(f *Facts) (found []Finding) {
	for _, v := range f.vhosts() {
		// If two manifests declare something differently, we cannot know which applies. HF072 reports that, so it counts
		// as reported from the start.
		reported := f.conflictingSubjects()
		report := func(kind, name, declarer string, differences []string) {
			key := fmt.Sprintf("%s %q", kind, name)
			if len(differences) > 0 && !reported[key] {
				reported[key] = true
				found = append(found, differenceFinding(v.subject(kind, name), declarer, differences))
			}
		}
		for _, d := range f.declarations(v) {
			for _, q := range d.topology.Queues {
				report("queue", q.Name, d.by, queueDifferences(q, v.byName[q.Name]))
			}
			for _, e := range d.topology.Exchanges {
				report("exchange", e.Name, d.by, exchangeDifferences(e, v.index.Exchange(e.Name)))
			}
		}
	}
	return found
}

// differenceFinding reports that the queue or exchange subject differs from what declarer will declare.
func differenceFinding(subject, declarer string, differences []string) Finding {
	return Finding{
		Severity: Error, Subject: subject,
		Summary:  fmt.Sprintf("its arguments differ from those that %s will declare: RabbitMQ will refuse that with 406", declarer),
		Evidence: truncateList(differences),
		Notice:   "after the next deploy or restart the service does not start, or restarts again and again",
		Remedy: []string{
			"Leave the declaration as it is, and use a policy for the change, if a policy can make it. Add it on the management page, or with rabbitmqctl set_policy.",
			"Or let it run empty, delete it, and let the service declare it again.",
		},
		Limits: "arguments are compared as they are written, even where RabbitMQ treats two values as equal",
	}
}

// declaration is a topology that a service or a consumer will declare.
type declaration struct {
	by       string // who declares it, in the words of a finding
	topology topology.Topology
}

// declarations returns what the manifests and the configured consumer will declare in v.
func (f *Facts) declarations(v *vhost) (all []declaration) {
	for _, m := range f.Manifests {
		if f.manifestAppliesTo(m, v) {
			all = append(all, declaration{fmt.Sprintf("service %q", m.Service), m.Declares})
		}
	}
	if s := f.Service; s != nil && s.VHost == v.name {
		all = append(all, declaration{"the consumer", s.declares(v)})
	}
	return all
}

// manifestAppliesTo reports whether a manifest applies to v: it names v, or v is the only virtual host inspected.
func (f *Facts) manifestAppliesTo(m topology.Manifest, v *vhost) bool {
	return cmp.Or(m.VHost, "/") == v.name || len(f.vhosts()) == 1
}

// declares returns the topology that the service's Holdfast consumer declares at startup. Two settings are copied from
// the existing queues, so that they cause no false difference:
//   - the type of the delay queues (the "rungs"), which the doctor does not know;
//   - a delivery limit of -1, which the driver adds on RabbitMQ 4 so that a quorum queue drops nothing.
func (s *ServiceFacts) declares(v *vhost) (all topology.Topology) {
	for _, queue := range s.Queues {
		source := s.source(queue, v) // the work queue, with the settings that decide which queues it needs
		for _, delay := range s.Rungs {
			name := s.namespace().Rung(queue, delay)
			if source.KeepKey {
				name = s.namespace().KeyedRung(queue, delay)
			}
			if existing := v.byName[name]; existing != nil && existing.Type == "quorum" {
				source.QuorumRungs = true
			}
		}
		t := s.namespace().DeclaresFor(source)
		all.Exchanges = append(all.Exchanges, t.Exchanges...)
		all.Queues = append(all.Queues, t.Queues...)
	}
	for i, q := range all.Queues {
		if existing := v.byName[q.Name]; existing != nil && formatArgument(existing.Arguments[topology.ArgDeliveryLimit]) == "-1" {
			all.Queues[i].Arguments = map[string]any{topology.ArgDeliveryLimit: -1}
		}
	}
	return all
}

// conflictingSubjects returns the subjects that manifests declare in conflicting ways.
func (f *Facts) conflictingSubjects() map[string]bool {
	subjects := map[string]bool{}
	for _, fault := range topology.Check(f.Manifests) {
		if fault.Kind == topology.Conflict {
			subjects[fault.Subject] = true
		}
	}
	return subjects
}

func queueDifferences(want topology.Queue, have *management.Queue) (lines []string) {
	if have == nil {
		return nil
	}
	lines = appendIfDifferent(lines, "durable", want.Durable, have.Durable)
	if want.Type != "" {
		lines = appendIfDifferent(lines, "type", want.Type, have.Type)
	}
	lines = appendIfDifferent(lines, "auto-delete", want.Delete, have.Delete)
	return appendArgumentDifferences(lines, want.Arguments, have.Arguments)
}

func exchangeDifferences(want topology.Exchange, have *topology.Exchange) (lines []string) {
	if have == nil {
		return nil
	}
	lines = appendIfDifferent(lines, "type", want.Type, have.Type)
	lines = appendIfDifferent(lines, "durable", want.Durable, have.Durable)
	lines = appendIfDifferent(lines, "auto-delete", want.Delete, have.Delete)
	return appendArgumentDifferences(lines, want.Arguments, have.Arguments)
}

func appendIfDifferent[T comparable](lines []string, name string, want, have T) []string {
	if want == have {
		return lines
	}
	return append(lines, fmt.Sprintf("%s: %v will be declared, %v is there", name, want, have))
}

// appendArgumentDifferences appends a line for each argument that differs. It skips the queue type, which is compared
// separately.
func appendArgumentDifferences(lines []string, want, have map[string]any) []string {
	names := slices.Sorted(maps.Keys(want))
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, isWanted := want[name]; !isWanted {
			names = append(names, name)
		}
	}
	for _, name := range names {
		wantText, haveText := formatArgument(want[name]), formatArgument(have[name])
		if name != topology.ArgQueueType && wantText != haveText {
			lines = append(lines, fmt.Sprintf("%s: %s will be declared, %s is there", name, wantText, haveText))
		}
	}
	return lines
}

// formatArgument writes an argument's value. Numbers from JSON are float64, so it writes a whole one as an integer, to
// make it comparable with a declared one.
func formatArgument(v any) string {
	if v == nil {
		return "nothing"
	}
	if n, ok := v.(float64); ok && n == float64(int64(n)) {
		return fmt.Sprint(int64(n))
	}
	return fmt.Sprint(v)
}
