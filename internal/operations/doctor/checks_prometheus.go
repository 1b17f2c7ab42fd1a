package doctor

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/alerts"
)

// prometheusChecks verify that Holdfast's alerts would reach somebody. They compare the shipped rules, which package
// alerts embeds, with what a running Prometheus has loaded and scrapes.
var prometheusChecks = []Check{
	{
		ID: "HF200", Title: "alert rule that Prometheus has not loaded", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findUnloadedRules,
	},
	{
		ID: "HF201", Title: "alert rule that Prometheus does not evaluate", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findUnevaluatedRules,
	},
	{
		ID: "HF202", Title: "alert rule that differs from the shipped one", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findChangedRules,
	},
	{
		ID: "HF203", Title: "metric or label that an alert rule needs and does not get", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findMissingMetrics,
	},
	{
		ID: "HF204", Title: "Prometheus without an Alertmanager", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findNoAlertmanager,
	},
	{
		ID: "HF205", Title: "scrape target that is down or missing", Needs: SourcePrometheus, Runbook: monitoringRunbook,
		Find: findDownTargets,
	},
}

// findUnloadedRules finds shipped rules that this site needs, and that Prometheus has not loaded.
func findUnloadedRules(f *Facts) (found []Finding) {
	var missing []alerts.Rule
	anyIsLoaded := false
	for _, r := range alerts.All() {
		isAboutBroker := r.Broker // every site needs such a rule, even without a Holdfast service
		isNeeded := isAboutBroker || f.Prometheus.scrapesServices()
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
}

func findUnevaluatedRules(f *Facts) (found []Finding) {
	for _, r := range f.Prometheus.Rules {
		if _, isShipped := shippedRule(r.Name); !isShipped {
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
}

// findChangedRules finds loaded rules whose expression differs from that of the shipped rule with the same name.
func findChangedRules(f *Facts) (found []Finding) {
	for _, loaded := range f.Prometheus.Rules {
		shipped, isShipped := shippedRule(loaded.Name)
		if !isShipped || stripSpaces(loaded.Query) == stripSpaces(shipped.Expr) {
			continue
		}
		found = append(found, Finding{
			Severity: Warning, Subject: fmt.Sprintf("alert rule %q", shipped.Name),
			Summary:  "Prometheus has loaded a different expression from the one in this version",
			Evidence: []string{"loaded: " + loaded.Query, "shipped: " + shipped.Expr},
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
}

func findNoAlertmanager(f *Facts) []Finding {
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
}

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
	_, hasConsumerMetric := p.Labels["holdfast_attached"]
	_, hasRelayMetric := p.Labels["holdfast_relay_up"]
	return hasConsumerMetric || hasRelayMetric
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
	sinceEvaluation := now.Sub(r.Evaluated)
	switch {
	case r.Health == "err":
		return "Prometheus cannot evaluate it", []string{r.LastError}
	case r.Evaluated.IsZero():
		return "Prometheus has never evaluated it", []string{fmt.Sprintf("its health is %q; group %q is evaluated every %v", r.Health, r.Group, r.Interval)}
	case sinceEvaluation > maxMissedEvaluations*r.Interval && r.Interval > 0:
		return "Prometheus no longer evaluates it", []string{
			fmt.Sprintf("last evaluated %v ago", sinceEvaluation.Round(time.Second)),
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
