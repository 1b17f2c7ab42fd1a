// Package alerts embeds a Grafana dashboard, and Prometheus rules for failures that raise
// no error. The rules in services.yml use the metrics of package telemetry. Those in
// broker.yml use `holdfast serve` and RabbitMQ's own exporter. Each rule links to one of the
// [runbooks].
//
// [runbooks]: https://github.com/holdfast-mq/holdfast/tree/main/docs/runbooks
package alerts

import (
	"bytes"
	_ "embed" // the files
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"
)

//go:embed services.yml
var services []byte

// Broker is the content of broker.yml, a rule file for Prometheus 2.42 or later. Its rules work for any RabbitMQ, even
// if no service uses Holdfast.
//
//go:embed broker.yml
var Broker []byte

// Rules is one file with all rules: those of [Broker], and those for services that use Holdfast.
var Rules = append(bytes.Clone(services), groupsOf(Broker)...)

// groupsOf returns the entries under "groups:" in a rule file, so that they can be appended to another rule file.
func groupsOf(file []byte) []byte {
	_, groups, _ := bytes.Cut(file, []byte("\ngroups:\n"))
	return groups
}

// Dashboard is dashboard.json, for Grafana 9 or later.
//
//go:embed dashboard.json
var Dashboard []byte

// Rule is one alerting rule of [Rules].
type Rule struct {
	Group       string
	Broker      bool              // it is from broker.yml, and not from services.yml
	Name        string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	For         time.Duration     `yaml:"for"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

// All returns the rules, in the order of [Rules]. It panics on an invalid file, which the tests rule out.
var All = sync.OnceValue(func() []Rule {
	const isBrokerFile = true
	return append(parse(services, !isBrokerFile), parse(Broker, isBrokerFile)...)
})

func parse(content []byte, isBrokerFile bool) (all []Rule) {
	var file struct {
		Groups []struct {
			Name  string `yaml:"name"`
			Rules []Rule `yaml:"rules"`
		} `yaml:"groups"`
	}
	if err := yaml.Unmarshal(content, &file); err != nil {
		panic("alerts: " + err.Error())
	}
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			r.Group = g.Name
			r.Broker = isBrokerFile
			r.Expr = strings.TrimSpace(r.Expr)
			all = append(all, r)
		}
	}
	return all
}

var (
	metricPattern      = regexp.MustCompile(`\bholdfast_[a-z_]+`)
	selectorPattern    = regexp.MustCompile(`\b(holdfast_[a-z_]+)\{([^}]*)\}`)               // metric{matchers}
	labelPattern       = regexp.MustCompile(`([a-z_]+)\s*(?:=~|!~|!=|=)`)                    // the label of one matcher
	groupingPattern    = regexp.MustCompile(`\bby\s*\(([^)]*)\)`)                            // by (labels)
	setOperatorPattern = regexp.MustCompile(`\b(?:and|or|unless)\b(?:\s+on\s*\(([^)]*)\))?`) // and on (labels)
)

// Metrics returns the Holdfast metrics that the rules use, sorted.
func Metrics() []string { return slices.Sorted(maps.Keys(Labels())) }

// Labels returns, for each of the [Metrics], the sorted labels by which rules select, group
// or join.
func Labels() map[string][]string {
	used := labelsByMetric{}
	for _, r := range All() {
		r.collectLabels(used)
	}
	all := map[string][]string{}
	for name, labels := range used {
		// The label "broker" is required only of the failure store's metrics. holdfast serve adds it to the others only
		// if it watches several brokers.
		if !strings.HasPrefix(name, "holdfast_store_") {
			delete(labels, "broker")
		}
		all[name] = slices.Sorted(maps.Keys(labels))
	}
	return all
}

// Metrics returns the Holdfast metrics that the rule uses, sorted.
func (r Rule) Metrics() []string {
	used := labelsByMetric{}
	r.collectLabels(used)
	return slices.Sorted(maps.Keys(used))
}

// labelsByMetric has a set of label names for each name of a metric.
type labelsByMetric map[string]map[string]bool

// collectLabels adds to used, for each metric in the rule, the labels that the rule needs from it. It parses only as
// much PromQL as these rules need. It splits the expression at "and", "or" and "unless", and takes labels from three
// places:
//   - a by clause, for the metrics of its operand;
//   - an on clause, for those of the first operand and of the operand after the clause;
//   - a selector, for its own metric.
func (r Rule) collectLabels(used labelsByMetric) {
	operators := setOperatorPattern.FindAllStringSubmatch(r.Expr, -1)
	operands := setOperatorPattern.Split(r.Expr, -1)
	for i, operand := range operands {
		markUsed(used, operand, matchedNames(groupingPattern, operand))
		if i > 0 {
			onLabels := splitNames(operators[i-1][1]) // of the operator before this operand
			markUsed(used, operand, onLabels)
			markUsed(used, operands[0], onLabels)
		}
		for _, selector := range selectorPattern.FindAllStringSubmatch(operand, -1) {
			metric, matchers := selector[1], selector[2]
			markUsed(used, metric, matchedNames(labelPattern, matchers))
		}
	}
}

// markUsed adds labels to the entry in used of each metric that a piece of PromQL names.
func markUsed(used labelsByMetric, promQL string, labels []string) {
	for _, name := range metricPattern.FindAllString(promQL, -1) {
		if used[name] == nil {
			used[name] = map[string]bool{}
		}
		for _, l := range labels {
			used[name][l] = true
		}
	}
}

// matchedNames returns the names that the first group of pattern captures, in all its matches.
func matchedNames(pattern *regexp.Regexp, text string) (all []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		all = append(all, splitNames(m[1])...)
	}
	return all
}

func splitNames(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c == ' ' })
}
