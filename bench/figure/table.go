package figure

import (
	"encoding/json"
	"fmt"
	"os"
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

// Table returns the rows in Markdown.
func Table(rows []Row) string {
	var t strings.Builder
	t.WriteString("| ours / peer | ours | peer | ratio | range | rounds | target | met |\n|---|--:|--:|--:|--:|--:|--:|---|\n")
	for _, r := range rows {
		var spread, target, met string
		if r.Rounds > 1 && r.High > 0 {
			spread = fmt.Sprintf("%.2f-%.2f", r.Low, r.High)
		}
		switch {
		case r.AtLeast > 0:
			target, met = fmt.Sprintf(">= %g", r.AtLeast), "yes"
		case r.AtMost > 0:
			target, met = fmt.Sprintf("<= %g", r.AtMost), "yes"
		}
		if r.Missed() {
			met = "**MISSED**"
		}
		fmt.Fprintf(&t, "| %s | %s | %s | %.2f | %s | %d | %s | %s |\n",
			r.Name, amount(r.Ours, r.Unit), amount(r.Peer, r.Unit), r.Ratio, spread, r.Rounds, target, met)
	}
	return t.String()
}

func amount(v float64, unit string) string {
	switch {
	case v == 0:
		return ""
	case v >= 100:
		return fmt.Sprintf("%.0f %s", v, unit)
	default:
		return fmt.Sprintf("%.3g %s", v, unit)
	}
}
