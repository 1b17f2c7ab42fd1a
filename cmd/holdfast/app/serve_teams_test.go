package app

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/operations/webhook"
)

func readServeFile(text string) (c ServeConfig, err error) {
	err = c.Read(&settings.File{Name: "serve.yaml"}, []byte(text))
	return c, err
}

func TestOneSettingGivesATeamEverything(t *testing.T) {
	c, err := readServeFile(`
console:
  proxy: {from: [127.0.0.1], user_header: X-User}
  tokens: [{name: deploy, secret: 0123456789abcdef01234567, role: operator, team: billing}]
teams:
  billing:
    owns: broker:shop queue:billing.*
    operators: [finance]
    webhook: {url: "http://127.0.0.1:1/hook"}
    retention: {closed_days: 3}
    max_size: 1.5 GiB
`)
	if err != nil {
		t.Fatal(err)
	}
	team := failures.Team{
		Name: "billing", Owns: "broker:shop queue:billing.*", KeepClosed: 72 * time.Hour, MaxBytes: 3 << 29, Notifier: webhook.Hook{URL: "http://127.0.0.1:1/hook"},
	}
	operator := console.Permission{Role: console.Operator, Team: "billing"}
	access := c.Console.Access
	got := []any{c.Policy.Teams, access.Teams, access.Grants, access.Tokens[0].Permission}
	want := []any{[]failures.Team{team}, []failures.Team{{Name: team.Name, Owns: team.Owns}}, []console.Grant{{Groups: []string{"finance"}, Permission: operator}}, operator}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestMistakesInTeamsAreReportedOnce(t *testing.T) {
	const token = "\nconsole: {tokens: [{name: a, secret: 0123456789abcdef01234567, role: reader, "
	for text, says := range map[string]string{
		"teams: {hr: {}}":                                                     "must own a filter",
		"teams: {hr: {owns: payroll}}":                                        "must own a filter",
		"teams: {HR: {owns: 'broker:hr'}}":                                    "lower-case",
		"teams: {hr: {owns: 'broker:hr', max_size: 5}}":                       "such as 500MB",
		"teams: {hr: {owns: 'broker:hr', max_size: 0GB}}":                     "above zero",
		"teams: {hr: {owns: 'broker:hr', webhook: {url: s3cret}}}":            "needs a url",
		"teams: {hr: {owns: 'broker:hr', readers: [hr]}}":                     "OpenID Connect",
		"teams: {hr: {owns: 'broker:hr'}}" + token + "team: rh}]}":            "does not exist",
		"teams: {hr: {owns: 'broker:hr'}}" + token + "team: ''}]}":            "non-empty",
		"teams: {a: {owns: 'broker:hr'}}" + token + "team: a, queues: [b]}]}": "not both",
	} {
		_, err := readServeFile(text)
		if err == nil || strings.Count(err.Error(), says) != 1 || strings.Contains(err.Error(), "s3cret") || !strings.HasPrefix(err.Error(), "serve.yaml:") {
			t.Errorf("%s: want %q once, got %v", text, says, err)
		}
	}
}
