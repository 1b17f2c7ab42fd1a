package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/alerts"
)

// An alert rule whose metric is missing never fires, and looks just like one that has nothing to report. These checks
// verify that Prometheus gets the metrics and labels that Holdfast's rules use.

// findMissingMetrics finds metrics and labels that a loaded rule needs, and that Prometheus does not get.
func findMissingMetrics(f *Facts) (found []Finding) {
	for _, metric := range alerts.Metrics() {
		rules := f.Prometheus.rulesUsing(metric)
		if len(rules) == 0 {
			continue
		}
		labels, hasSeries := f.Prometheus.Labels[metric]
		if !hasSeries {
			if finding, isRequired := missingMetricFinding(f.Prometheus, metric); isRequired {
				finding.Evidence = append(finding.Evidence, "rules that need it: "+strings.Join(rules, ", "))
				found = append(found, finding)
			}
			continue
		}
		if finding, lacksLabels := missingLabelFinding(metric, labels); lacksLabels {
			finding.Evidence = append(finding.Evidence, "rules that use the metric: "+strings.Join(rules, ", "))
			found = append(found, finding)
		}
	}
	return found
}

// expectedMetrics lists, for each kind of process, the metrics that it exposes from its start. If Prometheus scrapes
// such a process and lacks one of them, something is wired wrongly. The table omits metrics that depend on the broker,
// the tables or the settings, because their absence proves nothing. An exception is holdfast_connections_blocked, which
// serve exposes only if it sees RabbitMQ's nodes.
var expectedMetrics = []struct {
	marker  string // a metric that shows that such a process is scraped
	process string // the kind of process, for the evidence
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

// missingMetricFinding returns the finding for a metric that has no series. isRequired is true if Prometheus scrapes a
// process that must expose this metric. Otherwise its absence is no fault.
func missingMetricFinding(p *PrometheusFacts, metric string) (_ Finding, isRequired bool) {
	for _, expected := range expectedMetrics {
		if _, scraped := p.Labels[expected.marker]; !scraped || !slices.Contains(expected.metrics, metric) {
			continue
		}
		return Finding{
			Severity: Error, Subject: fmt.Sprintf("metric %q", metric),
			Summary:  "alert rules need it, and Prometheus has not received it for an hour",
			Evidence: []string{fmt.Sprintf("Prometheus gets %s of %s, and not %s", expected.marker, expected.process, metric)},
			Notice:   "nobody is warned: a rule without its metric never fires",
			Remedy:   []string{expected.remedy, "See whether metric_relabel_configs of the scrape drop it."},
		}, true
	}
	return Finding{}, false
}

// missingLabelFinding returns the finding for a metric that lacks a label by which a rule selects, groups or joins.
// present lists the labels that all its series have.
func missingLabelFinding(metric string, present []string) (_ Finding, lacksLabels bool) {
	var missing []string
	for _, label := range alerts.Labels()[metric] {
		if !slices.Contains(present, label) {
			missing = append(missing, label)
		}
	}
	if len(missing) == 0 {
		return Finding{}, false
	}
	return Finding{
		Severity: Error, Subject: fmt.Sprintf("metric %q", metric),
		Summary:  "alert rules need labels that some of its series do not have: " + strings.Join(missing, ", "),
		Evidence: []string{"labels that all its series have: " + orNone(present)},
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

// findDownTargets finds targets with Holdfast's metrics that Prometheus can no longer scrape. If there are none, it
// checks that some target watches the broker.
func findDownTargets(f *Facts) (found []Finding) {
	for _, t := range f.Prometheus.Targets {
		hadHoldfastMetrics := t.Ours
		if t.Up || !hadHoldfastMetrics {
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
