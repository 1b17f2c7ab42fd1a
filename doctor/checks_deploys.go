package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/topology"
)

// deployChecks predict failures of the next start, deploy or login. They know a service from its configuration
// ([ServiceFacts]), or from its manifest: a file that lists what it declares, publishes and consumes.
var deployChecks = []Check{
	{
		ID: "HF050", Title: "permission that the consumer needs and does not have", Needs: SourceService, Runbook: credentialsRunbook,
		Find: func(f *Facts) []Finding {
			s := f.Service
			if f.RabbitMQ == nil || len(f.RabbitMQ.Permissions) == 0 || s.User == "" {
				return nil
			}
			g, _ := f.grantsOf(s.User, s.VHost)
			evidence := g.missing(s.needs())
			if len(evidence) == 0 {
				return nil
			}
			missing := int64(len(evidence))
			return []Finding{{
				Severity: Error, Subject: fmt.Sprintf("user %q", s.User),
				Summary:  fmt.Sprintf("%s missing: RabbitMQ will refuse the consumer with 403", count(missing, "grant")),
				Evidence: append(truncateList(evidence), fmt.Sprintf("it has configure %q, write %q, read %q", g[configure], g[write], g[read])),
				Notice:   "the service does not start, or cannot delay, hold or park its first failing message",
				Remedy:   []string{"If the consumer has a namespace of its own, give the doctor that --namespace. Otherwise grant what is listed, with wider patterns than these:", setPermissionsCommand(s.User, s.VHost, g), "docs/brokers/permissions.md has the whole list."},
				Limits:   "the doctor relies on --queue, --namespace and --backoff",
			}}
		},
	},
	{
		ID: "HF051", Title: "queue that dead-letters through an exchange its user may not use", Needs: SourceService, Runbook: credentialsRunbook,
		Find: func(f *Facts) (found []Finding) {
			s := f.Service
			if f.RabbitMQ == nil || len(f.RabbitMQ.Permissions) == 0 || s.User == "" {
				return nil
			}
			g, ok := f.grantsOf(s.User, s.VHost)
			v := f.vhost(s.VHost)
			if !ok || v == nil || g.allow(write, "") {
				return nil
			}
			for _, q := range v.queues {
				exchange, dead := v.index.Queue(q.Name).DeadLetter()
				if !dead || exchange != "" || !g.allow(configure, q.Name) {
					continue
				}
				found = append(found, Finding{
					Severity: Warning, Subject: v.subject("queue", q.Name),
					Summary:  fmt.Sprintf("it dead-letters through the default exchange, which %q may not use: RabbitMQ will refuse its next declaration with 403", s.User),
					Evidence: []string{`x-dead-letter-exchange ""; its resource is "amq.default"`, fmt.Sprintf("write of %q: %q", s.User, g[write])},
					Notice:   "the service that declares it does not start after its next deploy",
					Remedy:   []string{"Dead-letter to an exchange with the service's own prefix.", `Or grant write on "amq.default".`},
				})
			}
			return found
		},
	},
	{
		ID: "HF052", Title: "service whose user may not do what its manifest says", Needs: SourceManifests, Runbook: credentialsRunbook,
		Find: func(f *Facts) (found []Finding) {
			if f.RabbitMQ == nil || len(f.RabbitMQ.Permissions) == 0 {
				return nil
			}
			for _, m := range f.Manifests {
				for _, v := range f.vhosts() {
					if m.User != "" && f.declaredIn(m, v) {
						found = append(found, f.missingGrantFindings(m, v)...)
					}
				}
			}
			return found
		},
	},
	{
		ID: "HF055", Title: "declaration that RabbitMQ will refuse with 406 at the next deploy", Needs: SourceRabbitMQ, Runbook: bindingRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, v := range f.vhosts() {
				// HF072 reports what two manifests declare differently. Until that is fixed, we cannot know which applies.
				reported := f.conflicts()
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
		},
	},
	unusableResourceCheck,
	loginRefusedCheck,
	{
		ID: "HF061", Title: "two different passwords for one user", Needs: SourceService, Runbook: credentialsRunbook,
		Find: func(f *Facts) []Finding {
			s := f.Service
			if !s.Stored || !s.StoredDiffers {
				return nil
			}
			whichIsRight := "the broker does not answer, so nobody knows which one is right"
			switch {
			case s.Login == nil:
				whichIsRight = "the broker accepts the one in the URL"
			case s.loginWasRefused():
				whichIsRight = "the broker refuses the one in the URL"
			}
			return []Finding{{
				Severity: Warning, Subject: fmt.Sprintf("password of user %q", s.User),
				Summary:  "it is stored in two places, and they differ",
				Evidence: []string{whichIsRight, "the passwords were compared here and are shown nowhere"},
				Notice:   "nothing yet; a restart with the wrong one fails",
				Remedy:   []string{"Set both from one source. Better: keep only one, and build the URL from it when the service starts."},
			}}
		},
	},
	{
		ID: "HF070", Title: "binding that nothing publishes to", Needs: SourceManifests, Runbook: bindingRunbook,
		Find: func(f *Facts) []Finding { return f.manifestFindings(topology.Unpublished) },
	},
	{
		ID: "HF071", Title: "published key that nothing binds", Needs: SourceManifests, Runbook: bindingRunbook,
		Find: func(f *Facts) []Finding { return f.manifestFindings(topology.Unbound) },
	},
	{
		ID: "HF072", Title: "one thing that two services declare with different arguments", Needs: SourceManifests, Runbook: bindingRunbook,
		Find: func(f *Facts) []Finding { return f.manifestFindings(topology.Conflict) },
	},
}

const (
	credentialsRunbook = "credential-drift.md"
	bindingRunbook     = "binding-nothing-publishes.md"
)

// missingGrantFindings returns a finding if the user of manifest m lacks a permission that the manifest needs in v.
func (f *Facts) missingGrantFindings(m topology.Manifest, v *vhost) []Finding {
	g, hasGrants := f.grantsOf(m.User, v.name)
	evidence := append(g.missing(m.Needs()), f.topicRefusals(m, v)...)
	if len(evidence) == 0 {
		return nil
	}
	missing := count(int64(len(evidence)), "grant")
	has := fmt.Sprintf("it has configure %q, write %q, read %q", g[configure], g[write], g[read])
	if !hasGrants {
		has = fmt.Sprintf("there is no such user in virtual host %q, or it has no permission there", v.name)
	}
	return []Finding{{
		Severity: Error, Subject: fmt.Sprintf("service %q", m.Service),
		Summary:  fmt.Sprintf("%s missing: RabbitMQ will refuse its user %q with 403", missing, m.User),
		Evidence: append(truncateList(evidence), has),
		Notice:   "the service does not start, or it uses names that are not in its manifest",
		Remedy: []string{
			"Often the name is wrong, and not the permission. See what is there, and correct the manifest:",
			"holdfast topology export --service " + textfmt.ShellWord(m.Service) + " --vhost " + textfmt.ShellWord(v.name),
			"Or grant what is listed, with wider patterns than these:", setPermissionsCommand(m.User, v.name, g),
		},
		Limits: "a passive declaration needs less; keys with wildcards are not compared with topic permissions",
	}}
}

// topicRefusals describes the routing keys of a manifest that its user's topic permissions refuse. If a user has a
// topic permission for an exchange, it must allow each key that the user publishes or binds there.
func (f *Facts) topicRefusals(m topology.Manifest, v *vhost) (lines []string) {
	for _, t := range f.RabbitMQ.TopicPermissions {
		if t.User != m.User || t.VHost != v.name {
			continue
		}
		for _, p := range m.Publishes {
			if p.Exchange == t.Exchange && !strings.ContainsAny(p.Key, "*#") && !keyAllowed(t.Write, p.Key) {
				lines = append(lines, fmt.Sprintf("topic permission: write %q on exchange %q refuses the key %q", t.Write, t.Exchange, p.Key))
			}
		}
		for _, b := range m.Declares.Bindings {
			if b.Source == t.Exchange && !keyAllowed(t.Read, b.Key) {
				lines = append(lines, fmt.Sprintf("topic permission: read %q on exchange %q refuses to bind %q", t.Read, t.Exchange, b.Key))
			}
		}
	}
	return lines
}

// keyAllowed reports whether the pattern of a topic permission allows a key. If Go cannot compile the pattern, the key
// counts as allowed.
func keyAllowed(pattern, key string) bool {
	if pattern == "" {
		return false
	}
	re, err := regexp.Compile(pattern)
	return err != nil || re.MatchString(key)
}

// declaration is a topology that a service or a consumer will declare.
type declaration struct {
	by       string // who declares it, in the words of a finding
	topology topology.Topology
}

// declarations returns what the manifests and the configured consumer will declare in v.
func (f *Facts) declarations(v *vhost) (all []declaration) {
	for _, m := range f.Manifests {
		if f.declaredIn(m, v) {
			all = append(all, declaration{fmt.Sprintf("service %q", m.Service), m.Declares})
		}
	}
	if s := f.Service; s != nil && s.VHost == v.name {
		all = append(all, declaration{"the consumer", s.declares(v)})
	}
	return all
}

// declaredIn reports whether a manifest applies to v: it names v, or v is the only virtual host inspected.
func (f *Facts) declaredIn(m topology.Manifest, v *vhost) bool {
	return cmp.Or(m.VHost, "/") == v.name || len(f.vhosts()) == 1
}

// declares returns the topology that the service's Holdfast consumer declares at startup. Two settings are copied from
// the existing queues, so that they cause no false difference: the type of the delay queues, which the doctor does not
// know, and a delivery limit of -1, which the driver adds where the broker needs it.
func (s *ServiceFacts) declares(v *vhost) (all topology.Topology) {
	for _, queue := range s.Queues {
		source := s.source(queue)
		for _, d := range s.Rungs {
			existing := v.byName[s.namespace().Rung(queue, d)]
			if existing != nil && existing.Type == "quorum" {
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

func queueDifferences(want topology.Queue, have *management.Queue) (lines []string) {
	if have == nil {
		return nil
	}
	lines = appendIfDifferent(lines, "durable", want.Durable, have.Durable)
	if want.Type != "" {
		lines = appendIfDifferent(lines, "type", want.Type, have.Type)
	}
	lines = appendIfDifferent(lines, "auto-delete", want.Delete, have.Delete)
	return argumentDifferences(lines, want.Arguments, have.Arguments)
}

func exchangeDifferences(want topology.Exchange, have *topology.Exchange) (lines []string) {
	if have == nil {
		return nil
	}
	lines = appendIfDifferent(lines, "type", want.Type, have.Type)
	lines = appendIfDifferent(lines, "durable", want.Durable, have.Durable)
	lines = appendIfDifferent(lines, "auto-delete", want.Delete, have.Delete)
	return argumentDifferences(lines, want.Arguments, have.Arguments)
}

func appendIfDifferent[T comparable](lines []string, name string, want, have T) []string {
	if want == have {
		return lines
	}
	return append(lines, fmt.Sprintf("%s: %v will be declared, %v is there", name, want, have))
}

// argumentDifferences appends a line for each argument that differs. It skips the queue type, which is compared
// separately.
func argumentDifferences(lines []string, want, have map[string]any) []string {
	names := slices.Sorted(maps.Keys(want))
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, both := want[name]; !both {
			names = append(names, name)
		}
	}
	for _, name := range names {
		w, h := formatArgument(want[name]), formatArgument(have[name])
		if name != topology.ArgQueueType && w != h {
			lines = append(lines, fmt.Sprintf("%s: %s will be declared, %s is there", name, w, h))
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

var loginRefusedCheck = Check{
	ID: "HF060", Title: "login that the broker refuses", Needs: SourceService, Runbook: credentialsRunbook,
	Find: func(f *Facts) []Finding {
		s := f.Service
		if !s.loginWasRefused() {
			return nil
		}
		evidence := []string{"the broker answers with 403, so this is not an outage"}
		summary := "the broker refuses its login: the service can neither consume nor publish"
		if n := f.connectionCount(s.User); n > 0 {
			summary = "the broker refuses its login now: the service still works on old connections, and stops at its next restart"
			evidence = append(evidence, fmt.Sprintf("%s of this user still open", count(n, "connection")))
		}
		return []Finding{{
			Severity: Error, Subject: fmt.Sprintf("user %q", s.User), Summary: summary, Evidence: evidence,
			Notice: "only this service has stopped, or will stop at its next restart",
			Remedy: []string{
				"Decide which password is right, and update the other side. This command prompts for it:",
				"rabbitmqctl change_password " + textfmt.ShellOperands(s.User),
				"Do not delete the user: its permissions would go with it.",
			},
			Limits: "the login was tried from here; the broker may treat the service's address differently",
		}}
	},
}

// loginWasRefused is false both if the login succeeded, and if the broker did not answer.
func (s *ServiceFacts) loginWasRefused() bool {
	return errors.Is(s.Login, broker.ErrCredentials) || errors.Is(s.Login, broker.ErrPermission)
}

// connectionCount is how many connections a user has.
func (f *Facts) connectionCount(user string) (n int64) {
	if f.RabbitMQ == nil {
		return 0
	}
	for _, c := range f.RabbitMQ.Connections {
		if c.User == user {
			n++
		}
	}
	return n
}

// manifestFindings compares the manifests with each other, and returns the faults of one kind.
func (f *Facts) manifestFindings(kind topology.FaultKind) (found []Finding) {
	for _, fault := range topology.Check(f.Manifests) {
		if fault.Kind == kind {
			found = append(found, Finding{
				Severity: faultSeverities[kind], Subject: fault.Subject, Summary: fault.Summary, Evidence: truncateList(fault.Evidence),
				Notice: faultNotices[kind], Remedy: []string{fault.Remedy, "holdfast topology check MANIFEST…"},
				Limits: "the doctor knows a service only from its manifest",
			})
		}
	}
	return found
}

var faultSeverities = map[topology.FaultKind]Severity{
	topology.Unpublished: Warning, topology.Unbound: Error, topology.Conflict: Error,
}

var faultNotices = map[topology.FaultKind]string{
	topology.Unpublished: "a feature never works; its queue is empty and looks idle",
	topology.Unbound:     "these messages are dropped or refused, and whoever waits for them gets nothing",
	topology.Conflict:    "RabbitMQ refuses whichever of the services starts second, with 406",
}

// conflicts returns the subjects that manifests declare in conflicting ways.
func (f *Facts) conflicts() map[string]bool {
	subjects := map[string]bool{}
	for _, fault := range topology.Check(f.Manifests) {
		if fault.Kind == topology.Conflict {
			subjects[fault.Subject] = true
		}
	}
	return subjects
}
