package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/alerts"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// prometheusChecks verify that Holdfast's alerts would reach somebody. They compare the shipped rules, which package
// alerts embeds, with what a running Prometheus has loaded and scrapes.
var prometheusChecks = []Check{
	{
		ID: "HF200", Title: "alert rule that Prometheus has not loaded", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) (found []Finding) {
			var missing []alerts.Rule
			anyIsLoaded := false
			for _, r := range alerts.All() {
				isNeeded := r.Broker || f.Prometheus.scrapesServices()
				if f.Prometheus.loadedRule(r.Name) != nil {
					anyIsLoaded = true
				} else if isNeeded {
					missing = append(missing, r)
				}
			}
			if !anyIsLoaded {
				return []Finding{noRuleLoaded(f.Prometheus)}
			}
			for _, r := range missing {
				found = append(found, Finding{
					Severity: Warning, Subject: fmt.Sprintf("alert rule %q", r.Name),
					Summary:  "Prometheus has loaded other rules of the file, and not this one",
					Evidence: []string{fmt.Sprintf("%d rules are loaded, none by this name", len(f.Prometheus.Rules))},
					Notice:   "nobody is warned when this happens: " + r.Annotations["summary"],
					Remedy:   loadRulesRemedy(f.Prometheus),
					Limits:   "you may have a rule of your own for it, under another name",
				})
			}
			return found
		},
	},
	{
		ID: "HF201", Title: "alert rule that Prometheus does not evaluate", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, r := range f.Prometheus.Rules {
				if _, ours := shippedRule(r.Name); !ours {
					continue
				}
				summary, evidence := evaluationProblem(f.Now, r)
				if summary == "" {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: fmt.Sprintf("alert rule %q", r.Name), Summary: summary, Evidence: evidence,
					Notice: "nobody is warned: a rule that fails looks the same as one that has nothing to report",
					Remedy: []string{
						"promtool check rules holdfast.yml",
						"See what Prometheus reports about it: " + textfmt.ShellQuote(f.Prometheus.URL+"/rules"),
						"If many rules are late, Prometheus is overloaded: see prometheus_rule_group_iterations_missed_total.",
					},
					Limits: "a Prometheus that has just started has not evaluated anything yet",
				})
			}
			return found
		},
	},
	{
		ID: "HF202", Title: "alert rule that differs from the shipped one", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, loaded := range f.Prometheus.Rules {
				r, ours := shippedRule(loaded.Name)
				if !ours || stripSpaces(loaded.Query) == stripSpaces(r.Expr) {
					continue
				}
				found = append(found, Finding{
					Severity: Warning, Subject: fmt.Sprintf("alert rule %q", r.Name),
					Summary:  "Prometheus has loaded a different expression from the one in this version",
					Evidence: []string{"loaded: " + loaded.Query, "shipped: " + r.Expr},
					Notice:   "the alert can come late, too often or never",
					Remedy: []string{
						"holdfast rules > holdfast.yml",
						f.Prometheus.reloadCommand(),
						"If you changed it on purpose, accept the finding with a reason: holdfast doctor --baseline",
					},
					Limits: "the two expressions may mean the same",
				})
			}
			return found
		},
	},
	{
		ID: "HF203", Title: "metric or label that an alert rule needs and does not get", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, metric := range alerts.Metrics() {
				rules := f.Prometheus.rulesUsing(metric)
				if len(rules) == 0 {
					continue
				}
				labels, hasSeries := f.Prometheus.Labels[metric]
				if finding, isExpected := missingMetricFinding(f.Prometheus, metric); !hasSeries && isExpected {
					finding.Evidence = append(finding.Evidence, "rules that need it: "+strings.Join(rules, ", "))
					found = append(found, finding)
				}
				if finding, lacksLabels := missingLabelFinding(metric, labels); hasSeries && lacksLabels {
					finding.Evidence = append(finding.Evidence, "rules that use the metric: "+strings.Join(rules, ", "))
					found = append(found, finding)
				}
			}
			return found
		},
	},
	{
		ID: "HF204", Title: "Prometheus without an Alertmanager", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) []Finding {
			if f.Prometheus.Alertmanagers > 0 || len(f.Prometheus.Rules) == 0 {
				return nil // without rules there is nothing to send: see HF200
			}
			firing := 0
			for _, r := range f.Prometheus.Rules {
				if r.State == "firing" {
					firing++
				}
			}
			return []Finding{{
				Severity: Error, Subject: "Alertmanager of " + f.Prometheus.URL,
				Summary:  "Prometheus knows no Alertmanager: its alerts reach nobody",
				Evidence: []string{fmt.Sprintf("0 Alertmanagers; %d rules, %d of them firing now", len(f.Prometheus.Rules), firing)},
				Notice:   "nobody is woken, whatever happens",
				Remedy: []string{
					"Name one in prometheus.yml, under alerting, alertmanagers. Then:",
					f.Prometheus.reloadCommand(),
				},
				Limits: "another system, such as Grafana, may send alerts on the same metrics",
			}}
		},
	},
	{
		ID: "HF205", Title: "scrape target that is down or missing", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, t := range f.Prometheus.Targets {
				if t.Up || !t.Ours {
					continue
				}
				found = append(found, Finding{
					Severity: Error, Subject: fmt.Sprintf("target %q of job %q", t.Address, t.Job),
					Summary:  "Prometheus scraped it within the last day, but cannot any more",
					Evidence: []string{"the last scrape: " + t.LastError},
					Notice:   "alerts that need its metrics cannot fire; if its process is gone, its work has stopped, too",
					Remedy:   []string{"curl " + textfmt.ShellWord("http://"+t.Address+"/metrics"), "Check that its process is running, and that Prometheus can reach this address."},
				})
			}
			if len(found) > 0 {
				return found
			}
			return findUnmonitoredBroker(f.Prometheus)
		},
	},
}

// monitoringRunbook is the runbook for gaps in alerting.
const monitoringRunbook = "index.md"

// loadedRule returns the rule of that name, or nil.
func (p *PrometheusFacts) loadedRule(name string) *Rule {
	for i := range p.Rules {
		if p.Rules[i].Name == name {
			return &p.Rules[i]
		}
	}
	return nil
}

// shippedRule returns the shipped rule of that name, if it is one.
func shippedRule(name string) (alerts.Rule, bool) {
	for _, r := range alerts.All() {
		if r.Name == name {
			return r, true
		}
	}
	return alerts.Rule{}, false
}

// reloadCommand returns the command that makes Prometheus reload its rules.
func (p *PrometheusFacts) reloadCommand() string {
	return "curl -X POST " + textfmt.ShellWord(p.URL+"/-/reload")
}

// scrapesServices reports whether Prometheus gets the metrics of a Holdfast consumer or outbox relay. If not, it needs
// only the rules about the broker.
func (p *PrometheusFacts) scrapesServices() bool {
	_, consumers := p.Labels["holdfast_attached"]
	_, relays := p.Labels["holdfast_relay_up"]
	return consumers || relays
}

// noRuleLoaded returns the finding for a Prometheus that has none of the shipped rules. That has one cause, so it
// replaces the findings about the single rules.
func noRuleLoaded(p *PrometheusFacts) Finding {
	return Finding{
		Severity: Error, Subject: "alert rules of Holdfast",
		Summary: "Prometheus has loaded none of them",
		Evidence: []string{
			fmt.Sprintf("%d rules are shipped", len(alerts.All())),
			count(int64(len(p.Rules)), "other rule") + " loaded",
		},
		Notice: "nobody hears of a failure before users complain",
		Remedy: loadRulesRemedy(p),
		Limits: "you may have rules of your own, or another Prometheus",
	}
}

func loadRulesRemedy(p *PrometheusFacts) []string {
	return []string{
		"holdfast rules > holdfast.yml",
		"Name holdfast.yml under rule_files in prometheus.yml, and check it:",
		"promtool check config prometheus.yml",
		p.reloadCommand(), "If reloading is not enabled, restart Prometheus.",
	}
}

// maxMissedEvaluations is how many intervals may pass without an evaluation of a rule. A Prometheus that restarts
// misses one or two.
const maxMissedEvaluations = 3

// evaluationProblem says why a loaded rule is not being evaluated. summary is empty if all is well.
func evaluationProblem(now time.Time, r Rule) (summary string, evidence []string) {
	late := now.Sub(r.Evaluated)
	switch {
	case r.Health == "err":
		return "Prometheus cannot evaluate it", []string{r.LastError}
	case r.Evaluated.IsZero():
		return "Prometheus has never evaluated it", []string{fmt.Sprintf("its health is %q; group %q is evaluated every %v", r.Health, r.Group, r.Interval)}
	case late > maxMissedEvaluations*r.Interval && r.Interval > 0:
		return "Prometheus no longer evaluates it", []string{
			fmt.Sprintf("last evaluated %v ago", late.Round(time.Second)),
			fmt.Sprintf("group %q should be evaluated every %v", r.Group, r.Interval),
		}
	}
	return "", nil
}

// stripSpaces removes the white space outside quotes from an expression, because versions of Prometheus format it
// differently.
func stripSpaces(expr string) string {
	var b strings.Builder
	for i, part := range strings.Split(expr, `"`) {
		if i > 0 {
			b.WriteByte('"')
		}
		if i%2 == 0 { // outside quotes
			part = strings.Join(strings.Fields(part), "")
		}
		b.WriteString(part)
	}
	return b.String()
}

// expectedMetrics lists, for each kind of process, the metrics that it exposes from its start. If Prometheus scrapes
// such a process and lacks one of them, something is wired wrongly. The table omits metrics that depend on the broker,
// the tables or the settings, because their absence proves nothing.
var expectedMetrics = []struct {
	marker  string // a metric that shows that such a process is scraped
	whose   string // the kind of process, for the evidence
	remedy  string
	metrics []string
}{
	{
		"holdfast_attached", "consumers", "Give the telemetry to the consumer as its Observer, and call Watch with the consumer.",
		[]string{
			"holdfast_blocked", "holdfast_braked", "holdfast_credentials_refused", "holdfast_outage", "holdfast_stuck", "holdfast_settled_total", "holdfast_parked_total",
			"holdfast_unsettled_total", "holdfast_detached_total", "holdfast_slow_handlers_total", "holdfast_crashes_total",
		},
	},
	{
		"holdfast_relay_up", "relays", "Call WatchRelay with the relay.",
		[]string{"holdfast_relay_blocked"},
	},
	{
		"holdfast_outbox_up", "outboxes", "Call WatchOutbox with the store of the relay.", []string{"holdfast_outbox_blocker_seconds"},
	},
	{
		"holdfast_broker_up", "holdfast serve", "Give its user the tag monitoring.",
		[]string{"holdfast_examined_timestamp_seconds", "holdfast_connections_blocked", "holdfast_queue_messages"},
	},
}

// rulesUsing returns the names of the shipped rules that are loaded and use the metric.
func (p *PrometheusFacts) rulesUsing(metric string) (rules []string) {
	for _, r := range alerts.All() {
		if p.loadedRule(r.Name) != nil && slices.Contains(r.Metrics(), metric) {
			rules = append(rules, r.Name)
		}
	}
	return rules
}

// missingMetricFinding returns the finding for a metric without series. isExpected is false if no scraped process must
// have that metric, so that its absence is no fault.
func missingMetricFinding(p *PrometheusFacts, metric string) (_ Finding, isExpected bool) {
	for _, expected := range expectedMetrics {
		if _, scraped := p.Labels[expected.marker]; !scraped || !slices.Contains(expected.metrics, metric) {
			continue
		}
		return Finding{
			Severity: Error, Subject: fmt.Sprintf("metric %q", metric),
			Summary:  "alert rules need it, and Prometheus has not received it for an hour",
			Evidence: []string{fmt.Sprintf("Prometheus gets %s of %s, and not %s", expected.marker, expected.whose, metric)},
			Notice:   "nobody is warned: a rule without its metric never fires",
			Remedy:   []string{expected.remedy, "See whether metric_relabel_configs of the scrape drop it."},
		}, true
	}
	return Finding{}, false
}

// missingLabelFinding returns the finding for a metric that lacks a label by which a rule selects, groups or joins. has
// lists the labels that all its series have.
func missingLabelFinding(metric string, has []string) (_ Finding, lacksLabels bool) {
	var lacks []string
	for _, label := range alerts.Labels()[metric] {
		if !slices.Contains(has, label) {
			lacks = append(lacks, label)
		}
	}
	if len(lacks) == 0 {
		return Finding{}, false
	}
	return Finding{
		Severity: Error, Subject: fmt.Sprintf("metric %q", metric),
		Summary:  "alert rules need labels that some of its series do not have: " + strings.Join(lacks, ", "),
		Evidence: []string{"labels that all its series have: " + orNone(has)},
		Notice:   "no alert comes, or one that does not name the queue or destination",
		Remedy: []string{
			"See whether metric_relabel_configs, honor_labels or an aggregation drop or rename the label.",
			"Update the service that has the metric: an older version may not have the label.",
		},
	}, true
}

func orNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// findUnmonitoredBroker reports that broker alerts are loaded, but no target exposes broker metrics.
func findUnmonitoredBroker(p *PrometheusFacts) []Finding {
	if _, scraped := p.Labels["holdfast_broker_up"]; scraped || len(p.rulesUsing("holdfast_broker_up")) == 0 {
		return nil
	}
	return []Finding{{
		Severity: Warning, Subject: "scrape of holdfast serve",
		Summary:  "no target has the metric holdfast_broker_up: nobody watches a broker",
		Evidence: []string{fmt.Sprintf("%d targets; none had it within the last hour", len(p.Targets))},
		Notice:   "alerts on queues cannot fire, and nobody notices when a service is gone",
		Remedy:   []string{"Run this beside the broker, and name it in prometheus.yml, under scrape_configs:", "holdfast serve"},
	}}
}
