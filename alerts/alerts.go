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

// Broker is broker.yml, for a rule_files line of Prometheus 2.42 or later. It is of
// use with any RabbitMQ, whatever its services are built with.
//
//go:embed broker.yml
var Broker []byte

// Rules is one file with all rules: those of [Broker], and those for services that use Holdfast.
var Rules = append(bytes.Clone(services), groupsOf(Broker)...)

func groupsOf(file []byte) []byte {
	_, groups, _ := bytes.Cut(file, []byte("\ngroups:\n"))
	return groups
}

// Dashboard is dashboard.json, for Grafana 9 or later.
//
//go:embed dashboard.json
var Dashboard []byte

// Rule is one alerting rule of the file.
type Rule struct {
	Group       string
	Broker      bool              // it is one of [Broker]
	Name        string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	For         time.Duration     `yaml:"for"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

// All returns the rules, in the order of [Rules]. It panics on an invalid file, which the tests rule out.
var All = sync.OnceValue(func() []Rule { return append(parse(services, false), parse(Broker, true)...) })

func parse(content []byte, broker bool) (all []Rule) {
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
			r.Broker = broker
			r.Expr = strings.TrimSpace(r.Expr)
			all = append(all, r)
		}
	}
	return all
}

var (
	metricPattern      = regexp.MustCompile(`\bholdfast_[a-z_]+`)
	selectorPattern    = regexp.MustCompile(`\b(holdfast_[a-z_]+)\{([^}]*)\}`)
	labelPattern       = regexp.MustCompile(`([a-z_]+)\s*(?:=~|!~|!=|=)`)
	groupingPattern    = regexp.MustCompile(`\bby\s*\(([^)]*)\)`)
	setOperatorPattern = regexp.MustCompile(`\b(?:and|or|unless)\b(?:\s+on\s*\(([^)]*)\))?`)
)

// Metrics returns the Holdfast metrics that the rules use, sorted.
func Metrics() []string { return slices.Sorted(maps.Keys(Labels())) }

// Labels returns, for each of the [Metrics], the sorted labels by which rules select, group
// or join.
func Labels() map[string][]string {
	used := map[string]map[string]bool{}
	for _, r := range All() {
		used = r.collectLabels(used)
	}
	all := map[string][]string{}
	for name, labels := range used {
		if !strings.HasPrefix(name, "holdfast_store_") {
			delete(labels, "broker") // a serve adds it only if it has several brokers
		}
		all[name] = slices.Sorted(maps.Keys(labels))
	}
	return all
}

// Metrics returns the Holdfast metrics that the rule uses, sorted.
func (r Rule) Metrics() []string {
	return slices.Sorted(maps.Keys(r.collectLabels(map[string]map[string]bool{})))
}

// collectLabels adds the rule's labels to used. It parses only as much PromQL as these rules need: the
// labels of an on clause belong to the first operand and to the one that follows.
func (r Rule) collectLabels(used map[string]map[string]bool) map[string]map[string]bool {
	joints := setOperatorPattern.FindAllStringSubmatch(r.Expr, -1)
	operands := setOperatorPattern.Split(r.Expr, -1)
	for i, operand := range operands {
		markUsed(used, operand, matchedNames(groupingPattern, operand))
		if i > 0 {
			markUsed(used, operand, splitNames(joints[i-1][1]))
			markUsed(used, operands[0], splitNames(joints[i-1][1]))
		}
		for _, s := range selectorPattern.FindAllStringSubmatch(operand, -1) {
			markUsed(used, s[1], matchedNames(labelPattern, s[2]))
		}
	}
	return used
}

// markUsed says that all metrics of an operand are used with these labels.
func markUsed(used map[string]map[string]bool, operand string, labels []string) {
	for _, name := range metricPattern.FindAllString(operand, -1) {
		if used[name] == nil {
			used[name] = map[string]bool{}
		}
		for _, l := range labels {
			used[name][l] = true
		}
	}
}

// matchedNames returns the names in all matches of a pattern.
func matchedNames(pattern *regexp.Regexp, text string) (all []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		all = append(all, splitNames(m[1])...)
	}
	return all
}

func splitNames(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c == ' ' })
}
