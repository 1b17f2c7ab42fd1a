package figure

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
)

// Out is the variable of the environment that names a file for the rows.
const Out = "BENCH_OUT"

// Report prints the rows and saves them. A process calls it once.
func Report(rows []Row) error {
	fmt.Print("\n", Table(rows))
	return Save(rows)
}

// Save writes the rows as a JSON list to the file that [Out] names, if it names one.
func Save(rows []Row) error {
	file := os.Getenv(Out)
	if file == "" {
		return nil
	}
	content, err := json.MarshalIndent(append([]Row{}, rows...), "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(content, '\n'), 0o644)
}

// Table returns the rows in Markdown, with a table for each run of rows in one group.
func Table(rows []Row) string {
	var t strings.Builder
	for i, r := range rows {
		if i == 0 || r.Group != rows[i-1].Group {
			if i > 0 {
				t.WriteString("\n")
			}
			if r.Group != "" {
				t.WriteString("### " + r.Group + "\n\n")
			}
			t.WriteString("| ours / peer | values | ratio | range (rounds) | target and reason |\n|---|--:|--:|--:|---|\n")
		}
		fmt.Fprintf(&t, "| %s | %s | %s | %s | %s |\n", r.Name, r.values(), r.ratio(), r.spread(), r.remarks())
	}
	return t.String()
}

// ratio has two decimals. It has three if a ratio that misses its target would otherwise look equal to it.
func (r Row) ratio() string {
	if r.Ratio <= 0 {
		return ""
	}
	rounded := r
	rounded.Ratio = math.Round(r.Ratio*100) / 100
	if r.Missed() && !rounded.Missed() {
		return fmt.Sprintf("%.3f", r.Ratio)
	}
	return fmt.Sprintf("%.2f", r.Ratio)
}

func (r Row) spread() string {
	switch {
	case r.Rounds == 1:
		return "one run"
	case r.Rounds > 1 && r.High > 0:
		return fmt.Sprintf("%.2f-%.2f (%d)", r.Low, r.High, r.Rounds)
	}
	return ""
}

func (r Row) remarks() string {
	var limit string
	if r.Reference != "" {
		limit = fmt.Sprintf("%s gets a ratio of %.2f", r.Reference, r.ReferenceRatio)
	}
	remarks := join("; ", r.verdict(), limit)
	return join(". ", remarks, r.Reason)
}

// join leaves out empty texts.
func join(separator string, texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), separator)
}

func (r Row) verdict() string {
	met := "met"
	if r.Missed() {
		met = "**missed**"
	}
	switch {
	case r.AtLeast > 0:
		return fmt.Sprintf(">= %g, %s", r.AtLeast, met)
	case r.AtMost > 0:
		return fmt.Sprintf("<= %g, %s", r.AtMost, met)
	}
	return ""
}

func (r Row) values() string {
	if r.Ours == 0 && r.Peer == 0 {
		return ""
	}
	values := amount(r.Ours)
	if r.Peer != 0 {
		values += " / " + amount(r.Peer)
	}
	return join(" ", values, r.Unit)
}

func amount(v float64) string {
	switch {
	case v == 0:
		return "-"
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	default:
		return fmt.Sprintf("%.3g", v)
	}
}
