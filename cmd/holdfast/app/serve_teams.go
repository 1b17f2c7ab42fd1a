package app

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// teamsAndConsole reads the settings "teams" and "console". A team grants roles in the console, and the console's
// grants may name teams. Either setting may come first in the file, so combineAndCheck checks them together.
type teamsAndConsole struct {
	config  *ServeConfig
	grants  []console.Grant // from the teams' readers, operators and admins
	invalid bool            // a team has a mistake, which was reported
	where   string          // the line and the setting that combineAndCheck blames; empty if the file has neither setting
}

func (s *teamsAndConsole) readConsole(v settings.Value) {
	s.config.tokenFiles = map[string]string{}
	readConsole(v, &s.config.Console, s.config.tokenFiles)
	s.where = v.Where() + ": console"
}

func (s *teamsAndConsole) readTeams(v settings.Value) {
	if s.where == "" {
		s.where = v.Where() + ": teams"
	}
	var index teams.Index // only checks each team's name and filter
	v.Each(func(name string, key, v settings.Value) {
		team := s.readTeam(name, v)
		if err := index.Add(name, string(team.Owns)); err != nil {
			key.Fail("cannot be used: %v", err)
			s.invalid = true
		}
		s.config.Policy.Teams = append(s.config.Policy.Teams, team)
	})
}

func (s *teamsAndConsole) readTeam(name string, v settings.Value) failures.Team {
	team := failures.Team{Name: name}
	grantToGroups := func(role console.Role) func(settings.Value) {
		return func(v settings.Value) {
			s.grants = append(s.grants, console.Grant{Groups: readNonEmptyTexts(v), Permission: console.Permission{Role: role, Team: name}})
		}
	}
	v.Fields(settings.Fields{
		"owns":      func(v settings.Value) { team.Owns = failures.Filter(v.Text()) },
		"readers":   grantToGroups(console.Reader),
		"operators": grantToGroups(console.Operator),
		"admins":    grantToGroups(console.Admin),
		"webhook":   func(v settings.Value) { team.Notifier = readWebhook(v) },
		"retention": func(v settings.Value) { readRetention(v, &team.KeepClosed, &team.KeepWaiting) },
		"max_size":  func(v settings.Value) { team.MaxBytes = readSize(v) },
	})
	return team
}

// combineAndCheck adds the teams and their grants to the console's access rules, and returns the mistakes in those
// rules.
func (s *teamsAndConsole) combineAndCheck() (mistakes error) {
	if s.invalid { // readTeams has reported that mistake
		return nil
	}
	access := &s.config.Console.Access
	access.Grants = append(access.Grants, s.grants...)
	access.Teams = nil // the access rules get just each team's name and filter
	for _, team := range s.config.Policy.Teams {
		access.Teams = append(access.Teams, failures.Team{Name: team.Name, Owns: team.Owns})
	}
	if err := access.Check(); err != nil && s.where != "" {
		for mistake := range strings.SplitSeq(err.Error(), "\n") {
			mistakes = errors.Join(mistakes, fmt.Errorf("%s cannot be used: %s", s.where, mistake))
		}
	}
	return mistakes
}

// readRetention reads how long the store keeps messages: closed ones, which were replayed or discarded, and waiting
// ones, which still need a person.
func readRetention(v settings.Value, closed, waiting *time.Duration) {
	days := func(v settings.Value) time.Duration { return time.Duration(v.Number(1, 36500)) * 24 * time.Hour }
	v.Fields(settings.Fields{
		"closed_days":  func(v settings.Value) { *closed = days(v) },
		"waiting_days": func(v settings.Value) { *waiting = days(v) },
	})
}

var (
	sizePattern = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?) ?([KMGT]I?B)$`)
	sizeUnits   = map[string]float64{"KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30, "TIB": 1 << 40}
)

// readSize refuses a bare number: whoever writes 5 does not mean bytes.
func readSize(v settings.Value) (bytes int64) {
	text := v.Text()
	if m := sizePattern.FindStringSubmatch(strings.ToUpper(text)); m != nil {
		amount, _ := strconv.ParseFloat(m[1], 64) // the pattern has checked it
		bytes = int64(amount * sizeUnits[m[2]])
	}
	if bytes == 0 && text != "" {
		v.Fail("must be a size above zero, such as 500MB or 5GiB")
	}
	return bytes
}
