package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// These types cover the part of JUnit's XML that all its readers know.
type (
	junitSuites struct {
		XMLName  xml.Name     `xml:"testsuites"`
		Name     string       `xml:"name,attr"`
		Tests    int          `xml:"tests,attr"`
		Failures int          `xml:"failures,attr"`
		Errors   int          `xml:"errors,attr"`
		Skipped  int          `xml:"skipped,attr"`
		Suites   []junitSuite `xml:"testsuite"`
	}
	junitSuite struct {
		Name     string      `xml:"name,attr"`
		Tests    int         `xml:"tests,attr"`
		Failures int         `xml:"failures,attr"`
		Errors   int         `xml:"errors,attr"`
		Skipped  int         `xml:"skipped,attr"`
		Cases    []junitCase `xml:"testcase"`
	}
	junitCase struct {
		Class   string        `xml:"classname,attr"`
		Name    string        `xml:"name,attr"`
		Skipped *junitOutcome `xml:"skipped,omitempty"`
		Error   *junitOutcome `xml:"error,omitempty"`
		Failure *junitOutcome `xml:"failure,omitempty"`
		Out     *junitOutput  `xml:"system-out,omitempty"`
	}
	junitOutcome struct {
		Message string `xml:"message,attr"`
		Type    string `xml:"type,attr,omitempty"`
		Text    string `xml:",chardata"`
	}
	junitOutput struct {
		Text string `xml:",chardata"`
	}
)

// JUnit writes r with one suite for each source of facts, and one test case for each check. A case fails if its check
// has a finding of severity failOn or above. With a failOn of 0, none fails. Lesser findings, and those that a baseline
// accepts, become the case's output. A case is an error if its source did not answer, and skipped if nobody asked for
// that source.
func JUnit(w io.Writer, r doctor.Report, failOn doctor.Severity) error {
	suites := junitSuites{Name: "holdfast doctor"}
	suiteIndex := map[doctor.Source]int{}
	for _, c := range r.Checks {
		i, known := suiteIndex[c.Needs]
		if !known {
			i = len(suites.Suites)
			suiteIndex[c.Needs] = i
			suites.Suites = append(suites.Suites, junitSuite{Name: string(c.Needs)})
		}
		suites.Suites[i].add(newCase(c, r, failOn))
	}
	for _, s := range suites.Suites {
		suites.Tests += s.Tests
		suites.Failures += s.Failures
		suites.Errors += s.Errors
		suites.Skipped += s.Skipped
	}
	if _, err := io.WriteString(w, xml.Header); err != nil {
		return err
	}
	out := xml.NewEncoder(w)
	out.Indent("", "  ")
	if err := out.Encode(suites); err != nil {
		return err
	}
	_, err := io.WriteString(w, "\n")
	return err
}

func (s *junitSuite) add(c junitCase) {
	s.Tests++
	s.Cases = append(s.Cases, c)
	switch {
	case c.Failure != nil:
		s.Failures++
	case c.Error != nil:
		s.Errors++
	case c.Skipped != nil:
		s.Skipped++
	}
}

func newCase(c doctor.Check, r doctor.Report, failOn doctor.Severity) junitCase {
	testCase := junitCase{Class: "holdfast.doctor." + string(c.Needs), Name: c.ID + " " + c.Title}
	switch {
	case r.DidRun(c):
		testCase.addFindings(c, r, failOn)
	case slices.Contains(r.Missed, c.Needs): // somebody asked for the check's source, but it gave nothing
		testCase.Error = &junitOutcome{Message: "the source did not answer", Type: "blind", Text: strings.Join(r.Blind, "\n")}
	default:
		testCase.Skipped = &junitOutcome{Message: "there was nothing to look at"}
	}
	return testCase
}

// addFindings sorts the findings of a check into the case's failure and its output. All failing findings share one
// failure element, since some readers show only the first.
func (c *junitCase) addFindings(check doctor.Check, r doctor.Report, failOn doctor.Severity) {
	var failing, other []string
	worst := doctor.Severity(0)
	for _, f := range r.Findings {
		if f.ID != check.ID {
			continue
		}
		if failOn > 0 && f.Severity >= failOn {
			failing = append(failing, findingText(f))
			worst = max(worst, f.Severity)
		} else {
			other = append(other, f.Severity.String()+": "+findingText(f))
		}
	}
	for _, a := range r.Accepted {
		if a.ID == check.ID {
			other = append(other, "accepted ("+a.By.Reason+"): "+findingText(a.Finding))
		}
	}
	if len(failing) > 0 {
		headline, _, _ := strings.Cut(failing[0], "\n")
		if n := len(failing) - 1; n > 0 {
			headline = fmt.Sprintf("%s (and %d more)", headline, n)
		}
		c.Failure = &junitOutcome{Message: headline, Type: worst.String(), Text: strings.Join(failing, "\n\n")}
	}
	if len(other) > 0 {
		c.Out = &junitOutput{strings.Join(other, "\n\n")}
	}
}
