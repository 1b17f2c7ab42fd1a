package alerts

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestEveryRuleIsComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range All() {
		if seen[r.Name] {
			t.Errorf("%s is there twice", r.Name)
		}
		seen[r.Name] = true
		if !slices.Contains([]string{"critical", "warning", "info"}, r.Labels["severity"]) {
			t.Errorf("%s has the severity %q", r.Name, r.Labels["severity"])
		}
		for _, name := range []string{"summary", "description", "runbook_url"} {
			if r.Annotations[name] == "" {
				t.Errorf("%s has no %s", r.Name, name)
			}
		}
		if (len(r.Metrics()) == 0) != (r.Group == "rabbitmq") {
			t.Errorf("%s of group %s uses %v of ours", r.Name, r.Group, r.Metrics())
		}
	}
	if len(seen) < 45 {
		t.Errorf("there are only %d rules", len(seen))
	}
}

// Whoever follows an alert's link looks for its name on that page.
func TestEveryAlertIsNamedInItsRunbook(t *testing.T) {
	for _, r := range All() {
		_, link, _ := strings.Cut(r.Annotations["runbook_url"], "/blob/main/")
		page, _, _ := strings.Cut(link, "#")
		text, err := os.ReadFile(filepath.Join("../../..", page))
		if err != nil {
			t.Fatalf("%s: %v", r.Name, err)
		}
		if !strings.Contains(string(text), "`"+r.Name+"`") {
			t.Errorf("%s does not name %s, which links to it", page, r.Name)
		}
	}
}

// The rules list the reasons by hand, because each has its own urgency.
func TestEveryReasonHasAnAlert(t *testing.T) {
	for _, reason := range broker.Reasons() {
		selects := regexp.MustCompile(`holdfast_parked_total\{reason=~?"[^"]*\b` + string(reason.InHeader()) + `\b`)
		if !slices.ContainsFunc(All(), func(r Rule) bool { return selects.MatchString(r.Expr) }) {
			t.Errorf("no rule in services.yml selects the reason %s", reason)
		}
	}
}

// TestCombinedFileHasAllRules: somebody whose services use Holdfast loads one file.
func TestCombinedFileHasAllRules(t *testing.T) {
	names := func(rules []Rule) (all []string) {
		for _, r := range rules {
			all = append(all, r.Name)
		}
		return all
	}
	if got, want := names(parse(Rules, false)), names(All()); !slices.Equal(got, want) {
		t.Errorf("the file has %v, and there are %v", got, want)
	}
}

func TestLabelsAreThoseOfTheirOperand(t *testing.T) {
	for name, want := range map[string][]string{
		"holdfast_settled_total":       {"fate", "queue"},
		"holdfast_queue_ready":         {"queue", "role", "vhost"},
		"holdfast_queue_messages":      {"queue", "role", "vhost"},
		"holdfast_parked_total":        {"queue", "reason"},
		"holdfast_outbox_rows":         {"class", "destination", "state"},
		"holdfast_connections_blocked": nil,
	} {
		if got := Labels()[name]; !slices.Equal(got, want) {
			t.Errorf("%s is used with %v, not %v", name, got, want)
		}
	}
}

func TestDashboardIsComplete(t *testing.T) {
	var board struct {
		UID    string
		Title  string
		Panels []struct {
			Title   string
			Type    string
			Targets []struct{ Expr string }
		}
		Templating struct{ List []struct{ Name string } }
	}
	if err := json.Unmarshal(Dashboard, &board); err != nil {
		t.Fatal(err)
	}
	var rows, variables []string
	ours := regexp.MustCompile(`holdfast_|messaging_process_duration_seconds`)
	for _, p := range board.Panels {
		if p.Type == "row" {
			rows = append(rows, p.Title)
			continue
		}
		if len(p.Targets) == 0 {
			t.Errorf("panel %q asks for nothing", p.Title)
		}
		for _, target := range p.Targets {
			if !ours.MatchString(target.Expr) {
				t.Errorf("panel %q asks for %q", p.Title, target.Expr)
			}
		}
	}
	for _, v := range board.Templating.List {
		variables = append(variables, v.Name)
	}
	if want := []string{"Consumers", "Failures", "Parked", "Outbox", "Broker"}; !slices.Equal(rows, want) {
		t.Errorf("the rows are %v, not %v", rows, want)
	}
	if !slices.Contains(variables, "queue") || board.UID == "" || board.Title == "" {
		t.Errorf("uid %q, title %q, variables %v", board.UID, board.Title, variables)
	}
}
