package figure

import (
	"strings"
	"testing"
)

func TestRatioIsThatOfTheMedians(t *testing.T) {
	got := Compare("x", "msg/s", []float64{10, 30, 20}, []float64{5, 10, 40})
	if want := (Row{Name: "x", Unit: "msg/s", Ours: 20, Peer: 10, Ratio: 2, Rounds: 3, Low: 0.5, High: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPairedRatioIgnoresADrift(t *testing.T) {
	if got := Paired("x", "msg/s", []float64{10, 10, 30}, []float64{10, 30, 30}); got.Ratio != 1 {
		t.Errorf("a machine that got faster in the second round gives %v", got.Ratio)
	}
}

func TestMedianOfAnEvenNumber(t *testing.T) {
	if m := Median([]float64{4, 1, 2, 10}); m != 3 {
		t.Errorf("got %v, want 3", m)
	}
}

func TestTheTableSaysWhetherATargetIsMet(t *testing.T) {
	for row, want := range map[Row]string{
		{Ratio: 0.9}:               "|  |  |",
		{Ratio: 0.999, AtLeast: 1}: "| >= 1, **missed** |",
		{Ratio: 1, AtLeast: 1}:     "| >= 1, met |",
		{Ratio: 1.1, AtLeast: 1}:   "| >= 1, met |",
		{Ratio: 0.9, AtMost: 1}:    "| <= 1, met |",
		{Ratio: 1, AtMost: 1}:      "| <= 1, met |",
		{Ratio: 1.1, AtMost: 1}:    "| <= 1, **missed** |",
	} {
		if got := Table([]Row{row}); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%+v should end with %q:\n%s", row, want, got)
		}
	}
}

func TestTheTableShowsTheMeasuredLimitBesideAMiss(t *testing.T) {
	for ratio, want := range map[float64]string{
		0.5: "| >= 0.8, **missed**; a bare loop reaches 0.62 |",
		0.9: "| >= 0.8, met |",
	} {
		row := Row{Ratio: ratio}.Least(0.8).MeasuredLimit("a bare loop", 0.617)
		if got := Table([]Row{row}); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%+v should end with %q:\n%s", row, want, got)
		}
	}
}

func TestOnlyATargetBeyondItsLimitIsMoved(t *testing.T) {
	for row, want := range map[Row]string{
		Row{Ratio: 0.5}.Least(0.8).MeasuredLimit("a loop", 0.5):   "| >= 0.45, met; a loop reaches 0.50 |",
		Row{Ratio: 0.79}.Least(0.8).MeasuredLimit("a loop", 0.81): "| >= 0.8, **missed**; a loop reaches 0.81 |",
		Row{Ratio: 2.1}.Most(1.5).MeasuredLimit("a loop", 1.8):    "| <= 2, **missed**; a loop reaches 1.80 |",
		Row{Ratio: 0.5}.Least(0.8):                                "| >= 0.8, **missed** |",
	} {
		if got := Table([]Row{row.Reachable()}); !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%+v should end with %q:\n%s", row, want, got)
		}
	}
}
